// A device of another site. A device of this site may have the same name, so nothing here comes from the model of the plant.

import { useEffect, useState } from 'preact/hooks';
import { AlertsOfSite } from '../alerts/of-site';
import { path } from '../api';
import { Extras } from '../device/extras';
import { decimal } from '../format';
import { useLoaded } from '../loaded';
import { Ago, Card, Empty, Loading, Name, Problem } from '../parts/basics';
import { Chart } from '../parts/chart';
import { Icon } from '../parts/icon';
import { isCloud } from '../parts/other-sites';
import { QualityMark } from '../parts/quality';
import { RangeBar } from '../parts/range-bar';
import { unitFor } from '../plant/model';
import { showRange, useRange } from '../range';
import { href, route, setParams } from '../router';
import { asCsv, deviceLines, type Lines } from '../series';
import { t } from '../texts';
import type { Reading } from '../types';
import { zone } from '../zone';

const CSV_MAX = 500_000;

interface Props {
  site: string;
  device: string;
}

export function SiteDevicePage({ site, device }: Props) {
  const { data, error } = useLoaded<{ values: Reading[] }>(path(['devices', device, 'values'], { site }), 2000);
  const numbers = data?.values.filter(({ value }) => typeof value === 'number') ?? [];
  const chosen = numbers.find(({ metric }) => metric === route.value.params.get('metric')) ?? numbers[0];
  return (
    <>
      <a class="back" href={href(['devices'], { site })}>
        <Icon name="left" />
        {t.pages.devices}
      </a>
      <div class="title">
        <h1 class="name">{device}</h1>
        <span class="type">{t.sites.at(site)}</span>
      </div>
      <Problem error={error} />
      {!data && !error && <Loading />}
      {data && (
        <div class="columns device">
          <Card title={t.device.values}>
            {data.values.length === 0 && <Empty title={t.device.noValues} />}
            <ul class="rows values">
              {data.values.map((reading) => (
                <Value
                  key={reading.metric}
                  reading={reading}
                  unit={unitFor(device, reading, site)}
                  isChosen={reading === chosen}
                />
              ))}
            </ul>
          </Card>
          <div class="stack">
            {chosen && <Trend key={chosen.metric} site={site} device={device} reading={chosen} />}
            <AlertsOfSite site={site} device={device} />
          </div>
        </div>
      )}
      {data && isCloud() && <Extras device={device} site={site} />}
    </>
  );
}

function Value({ reading, unit, isChosen }: { reading: Reading; unit: string; isChosen: boolean }) {
  const { metric, value, quality, time } = reading;
  const isNumber = typeof value === 'number';
  return (
    <li>
      <button type="button" aria-pressed={isChosen} onClick={() => isNumber && setParams({ metric })}>
        <span class="what">
          <Name text={metric} />
          <QualityMark quality={quality} />
          <small>
            <Ago at={time} />
          </small>
        </span>
        <strong class={`number end ${isNumber ? '' : 'text'}`} data-metric={metric}>
          {isNumber ? decimal(value) : String(value ?? '–')}
        </strong>
        {isNumber && <small class="unit">{unit}</small>}
      </button>
    </li>
  );
}

function Trend({ site, device, reading }: Props & { reading: Reading }) {
  const { metric } = reading;
  const unit = unitFor(device, reading, site);
  const range = useRange('15m');
  const { from, to } = range;
  const [answer, setAnswer] = useState<Lines>();
  const [error, setError] = useState<Error>();
  useEffect(() => {
    const loading = new AbortController();
    deviceLines({ site, device }, metric, from, to, loading.signal).then(
      (lines) => {
        setAnswer(lines);
        setError(undefined);
      },
      (error: Error) => loading.signal.aborted || setError(error),
    );
    return () => loading.abort();
  }, [from, to, zone.value]);
  const all = { site, device_id: device, metric, start: Math.round(from), end: Math.round(to), limit: CSV_MAX };
  const isEmpty = answer?.lines.every(({ points }) => points.length === 0);
  return (
    <Card
      title={unit ? `${metric} (${unit})` : metric}
      actions={
        <a class="button plain" href={asCsv(path(['query'], all), `${site}-${device}-${metric}`)} download>
          <Icon name="download" />
          CSV
        </a>
      }
    >
      <RangeBar range={range} />
      <Problem error={error} />
      {!answer && !error && <Loading />}
      {isEmpty && <Empty title={t.chart.empty}>{t.chart.emptyHelp}</Empty>}
      {answer && !isEmpty && (
        <Chart
          label={t.chart.label(metric, device)}
          lines={answer.lines}
          hasBand={answer.hasBand}
          from={from}
          to={to}
          onRange={showRange}
        />
      )}
    </Card>
  );
}
