// The values that charts draw.
import { get, path } from './api';
import { HOUR, timeZone } from './format';
import { numbers, stepOf, withGaps } from './points';
import type { Points, Series } from './types';

/** Longer ranges are drawn from aggregates. */
const RAW_MS_MAX = 6 * HOUR;
const POINTS = 1200;
const STEPS = 400;

/** One line, or mean, maximum and minimum of each step. */
export type Lines = { lines: Series[]; hasBand: boolean; quality?: Points['quality'] };

/** The values of a metric of a device. Peaks stay visible in every range. */
export async function deviceLines(
  device: string,
  metric: string,
  from: number,
  to: number,
  signal?: AbortSignal,
): Promise<Lines> {
  const range = { device_id: device, metric, start: Math.round(from), end: Math.round(to) };
  const load = async (how: Record<string, string | number>) =>
    get<Points>(path(['query'], { ...range, ...how }), signal);
  if (to - from <= RAW_MS_MAX) {
    const answer = await load({ points: POINTS, downsample: 'min_max' });
    const lines = [{ name: metric, points: withGaps(numbers(answer)) }];
    if (!answer.truncated) return { lines, hasBand: false, quality: answer.quality };
  }
  const step = stepOf(from, to, STEPS);
  const names = ['mean', 'max', 'min'];
  const answers = await Promise.all(names.map((aggregate) => load({ aggregate, step })));
  const lines = answers.map((answer, at) => ({ name: names[at] ?? '', points: withGaps(numbers(answer)) }));
  return { lines, hasBand: true };
}

/** All values of a short range, and means of a long one. Text has no mean: `limit` loads its first values. */
export function valuesPath(device: string, metric: string, from: number, to: number, limit?: number): string {
  const how =
    limit || to - from <= RAW_MS_MAX
      ? { limit: limit ?? 500_000 }
      : { aggregate: 'mean', step: stepOf(from, to, 10_000) };
  return path(['query'], { device_id: device, metric, start: Math.round(from), end: Math.round(to), ...how });
}

/** The same values as a table, with times in the time zone of the browser. */
export const asCsv = (url: string): string => `${url}&format=csv&tz=${encodeURIComponent(timeZone)}`;
