// The chart of one metric of a device. New values appear in it as they arrive.

import { useEffect, useMemo, useState } from 'preact/hooks';
import { path } from '../api';
import { CorrectionDialog, type Subject } from '../corrections/dialog';
import { Applied } from '../corrections/list';
import { revision } from '../corrections/types';
import { now } from '../format';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Chart } from '../parts/chart';
import { Icon } from '../parts/icon';
import { RangeBar } from '../parts/range-bar';
import { isPinned, PINS_MAX, pins, togglePin } from '../pins';
import { isCoded, metricLabel, unitFor } from '../plant/model';
import { type Range, showRange, useRange } from '../range';
import { href } from '../router';
import { asCsv, deviceLines, type Lines } from '../series';
import { can } from '../session';
import { t } from '../texts';
import type { Alert } from '../types';
import { zone } from '../zone';
import { KindSuggestion } from './kind';
import type { LiveDevice } from './live';
import { States } from './states';

const TAIL_MAX = 5000;
const CSV_MAX = 500_000;

interface Props {
  device: string;
  metric: string;
  live: LiveDevice;
  alerts: Alert[];
  limits: number[];
}

export function DeviceChart(props: Props) {
  const { device, metric, live } = props;
  const range = useRange('15m');
  const reading = live.reading(metric)?.peek();
  const isShown = isPinned({ device, metric });
  const isFull = !isShown && pins.value.length >= PINS_MAX;
  const pin = isShown ? t.pins.unpin : t.pins.pin;
  const isText = ['string', 'boolean'].includes(typeof reading?.value) || isCoded(device, metric);
  const unit = unitFor(device, reading);
  const all = { device_id: device, metric, start: Math.round(range.from), end: Math.round(range.to), limit: CSV_MAX };
  const [isMarking, setMarking] = useState(false);
  const [subject, setSubject] = useState<Subject>();
  const correct = (from: number, to: number) => {
    setMarking(false);
    setSubject({ device, metric, start: Math.floor(from), end: Math.ceil(to) });
  };
  return (
    <Card
      title={`${metricLabel(device, metric)}${unit && ` (${unit})`}`}
      actions={
        <>
          {can('correct') && (
            <button
              type="button"
              class="plain"
              aria-pressed={isMarking}
              onClick={() => (isText ? correct(range.from, range.to) : setMarking(!isMarking))}
            >
              {t.corrections.correct}
            </button>
          )}
          <button
            type="button"
            class="plain"
            aria-pressed={isShown}
            aria-label={pin}
            title={isFull ? t.plant.lists.pins(PINS_MAX) : pin}
            disabled={isFull}
            onClick={() => togglePin({ device, metric })}
          >
            <Icon name="pin" />
          </button>
          <a class="button plain" href={asCsv(path(['query'], all), `${device}-${metric}`)} download title={t.download}>
            <Icon name="download" />
            CSV
          </a>
          <a
            class="button plain"
            title={t.chart.exportHelp}
            href={href(['export'], { devices: device, metrics: metric })}
          >
            {t.pages.export}
          </a>
        </>
      }
    >
      <RangeBar range={range} />
      {!isText && reading && can('configure') && (
        <KindSuggestion key={metric} device={device} metric={metric} unit={unit} />
      )}
      {isMarking && (
        <p role="status">
          {t.corrections.mark}{' '}
          <button type="button" class="link" onClick={() => correct(range.from, range.to)}>
            {t.corrections.whole}
          </button>
        </p>
      )}
      {isText ? (
        <States device={device} metric={metric} range={range} />
      ) : (
        <Numbers {...props} range={range} onRange={isMarking ? correct : showRange} />
      )}
      {subject && <CorrectionDialog subject={subject} onClose={() => setSubject(undefined)} />}
    </Card>
  );
}

function Numbers({
  device,
  metric,
  live,
  alerts,
  limits,
  range,
  onRange,
}: Props & { range: Range; onRange: (from: number, to: number) => void }) {
  const { from, to } = range;
  const [answer, setAnswer] = useState<Lines>();
  const [error, setError] = useState<Error>();
  const [tail, setTail] = useState<[number, number | null][]>([]);

  useEffect(() => {
    const loading = new AbortController();
    deviceLines({ device }, metric, from, to, loading.signal).then(
      (lines) => {
        setAnswer(lines);
        setError(undefined);
      },
      (error: Error) => loading.signal.aborted || setError(error),
    );
    return () => loading.abort();
  }, [device, metric, from, to, revision.value, zone.value]);

  useEffect(() => {
    setTail([]);
    return live.listen((events) => {
      const values = events.flatMap(({ time, metrics, quality }) =>
        metrics.flatMap(([name, value]): [number, number | null][] =>
          name === metric && typeof value === 'number' ? [[time, quality === 'bad' ? null : value]] : [],
        ),
      );
      if (values.length > 0) setTail((tail) => [...tail, ...values].slice(-TAIL_MAX));
    });
  }, [metric]);

  const unit = unitFor(device, live.reading(metric)?.peek());
  const lines = useMemo(() => {
    const [first, ...others] = (answer?.lines ?? []).map((line) => ({ ...line, unit }));
    if (!first) return [];
    if (answer?.hasBand || !range.live) return [first, ...others];
    const last = first.points.at(-1)?.[0] ?? 0;
    const newer = tail.filter(([time]) => time > last).sort(([a], [b]) => a - b);
    return [{ ...first, points: [...first.points, ...newer] }];
  }, [answer, tail, range.live, unit]);

  const spans = useMemo(
    () =>
      alerts
        .filter((alert) => alert.metric === metric)
        .map(({ since, resolved }) => ({ from: since, to: resolved ?? Date.now() })),
    [alerts, metric],
  );
  // A range that ends now moves with the clock between two requests.
  const shift = range.live ? Math.max(now.value - to, 0) : 0;
  const isEmpty = answer !== undefined && lines.every(({ points }) => points.length === 0);
  return (
    <>
      <Problem error={error} />
      {!answer && !error && <Loading />}
      {isEmpty && <Empty title={t.chart.empty}>{t.chart.emptyHelp}</Empty>}
      {answer && !isEmpty && (
        <Chart
          label={t.chart.label(metric, device)}
          lines={lines}
          hasBand={answer.hasBand}
          from={from + shift}
          to={to + shift}
          onRange={onRange}
          spans={spans}
          limits={limits}
        />
      )}
      <Applied marks={answer?.corrections} device={device} />
      {answer?.quality?.bad && <p class="bad">{t.chart.hasBad}</p>}
      {answer?.quality?.uncertain && <p>{t.chart.hasUncertain}</p>}
    </>
  );
}
