// The metrics that a person watches, with their last hour.

import { path } from '../api';
import { HOUR, MINUTE, now } from '../format';
import { useLoaded } from '../loaded';
import { type Pin, pins } from '../pins';
import { isStale, labelOf, metricLabel, unitFor, written } from '../plant/model';
import { numbers } from '../points';
import { href } from '../router';
import { t } from '../texts';
import { useResult } from '../trend/result';
import type { Points, Reading } from '../types';
import { Ago } from './basics';
import { Curve } from './curve';
import { isCloud, sitesSharing } from './other-sites';
import { QualityMark } from './quality';

const EVERY_MS = 5000;
const POINTS = 120;
const OLD_MS = 5 * MINUTE;

export const Pinned = () =>
  pins.value.length > 0 && (
    <section class="pinned" aria-label={t.pins.title}>
      {pins.value.map((pin) => (
        <Watched key={`${pin.device} ${pin.metric}`} {...pin} />
      ))}
    </section>
  );

function Watched({ device, metric }: Pin) {
  // The request changes once a minute, and brings the hour before it.
  const end = Math.ceil(now.value / MINUTE) * MINUTE;
  const sites = useResult((signal) => sitesSharing(device, signal), [end]).data;
  const isOne = !isCloud() || sites?.length === 0;
  const { data } = useLoaded<{ values: Reading[] }>(isOne ? path(['devices', device, 'values']) : null, EVERY_MS);
  const reading = data?.values.find((reading) => reading.metric === metric);
  const range = { start: end - HOUR, end, points: POINTS, downsample: 'min_max' };
  const past = useLoaded<Points>(isOne ? path(['query'], { device_id: device, metric, ...range }) : null).data;
  const values = past ? numbers(past).flatMap(([, value]) => value ?? []) : [];
  return (
    <a class="card figure" href={href(['devices', device], { metric })}>
      <h2 class="name" title={device}>
        {labelOf(device)}
      </h2>
      <small class="name">{metricLabel(device, metric)}</small>
      <strong class={reading && isStale(device, reading, now.value) ? 'name stale' : 'name'}>
        {reading ? written(device, metric, reading.value) : '–'} <small>{unitFor(device, reading)}</small>
      </strong>
      {sites && sites.length > 0 && <small>{t.sites.shared(device, sites.join(', '))}</small>}
      <QualityMark quality={reading?.quality} />
      {reading && now.value - reading.time > OLD_MS && (
        <small>
          <Ago at={reading.time} />
        </small>
      )}
      <Curve values={values} label={t.chart.label(metric, device)} isRelative />
    </a>
  );
}
