// The values that charts draw.
import { get, path } from './api';
import { decimalMark, HOUR } from './format';
import { sitesSharing } from './parts/other-sites';
import { numbers, stepOf, withGaps } from './points';
import { t } from './texts';
import type { Points, Series } from './types';
import { zone } from './zone';

/** Longer ranges are drawn from aggregates. */
export const RAW_MS_MAX = 6 * HOUR;
const POINTS = 1200;
const STEPS = 400;

/** One line, or mean, maximum and minimum of each step. */
export type Lines = {
  lines: Series[];
  hasBand: boolean;
  quality?: Points['quality'];
  corrections?: Points['corrections'];
};

/** The values of a metric of a device. With `wantsBand`, peaks stay visible in every range. */
export async function deviceLines(
  { site, device }: { site?: string; device: string },
  metric: string,
  from: number,
  to: number,
  signal: AbortSignal,
  wantsBand = true,
): Promise<Lines> {
  const sites = site ? [] : await sitesSharing(device, signal);
  if (sites.length > 0) throw new Error(t.sites.shared(device, sites.join(', ')));
  const range = { site, device_id: device, metric, start: Math.round(from), end: Math.round(to) };
  const load = async (how: Record<string, string | number>) =>
    get<Points>(path(['query'], { ...range, ...how }), signal);
  if (to - from <= RAW_MS_MAX) {
    const answer = await load({ points: POINTS, downsample: 'min_max' });
    const lines = [{ name: metric, points: withGaps(numbers(answer)) }];
    if (!answer.truncated) return { lines, hasBand: false, quality: answer.quality, corrections: answer.corrections };
  }
  const step = stepOf(from, to, STEPS);
  const names = wantsBand ? ['mean', 'max', 'min'] : ['mean'];
  const answers = await Promise.all(names.map((aggregate) => load({ aggregate, step })));
  const lines = answers.map((answer, at) => ({ name: names[at] ?? '', points: withGaps(numbers(answer)) }));
  return { lines, hasBand: wantsBand, corrections: answers[0]?.corrections };
}

/** A query as a table, with the time zone and the decimal mark of the console. */
export const asCsv = (url: string, file: string): string =>
  `${url}&${new URLSearchParams({ format: 'csv', tz: zone.value, decimal: decimalMark, file })}`;
