// The values that charts draw.
import { getUnnoted, type Params, path } from './api';
import { decimalMark, HOUR } from './format';
import { loadMean } from './mean';
import { sitesSharing } from './parts/other-sites';
import { numbers, stepsOf, untilLastReading, withGaps } from './points';
import type { QueryAnswer } from './schemas';
import { t } from './texts';
import type { Points, Series } from './types';
import { noteWarnings } from './warnings';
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

interface Options {
  /** Peaks then stay visible in every range. */
  wantsBand?: boolean;
  /** Tells apart the charts of one metric on a page, so that the warnings of one do not replace those of another. */
  chart?: string;
}

/** The values of a metric of a device. */
export async function deviceLines(
  { site, device }: { site?: string; device: string },
  metric: string,
  from: number,
  to: number,
  signal: AbortSignal,
  { wantsBand = true, chart = '' }: Options = {},
): Promise<Lines> {
  const sites = site ? [] : await sitesSharing(device, signal);
  if (sites.length > 0) throw new Error(t.sites.shared(device, sites.join(', ')));
  const range = { site, device_id: device, metric, start: Math.round(from), end: Math.round(to) };
  const load = (how: Params) => getUnnoted<QueryAnswer>(path(['query'], { ...range, ...how }), signal);
  const note = (answers: QueryAnswer[]) =>
    noteWarnings(`${chart}:${path(['query'], range)}`, { warnings: answers.flatMap(({ warnings = [] }) => warnings) });
  if (to - from <= RAW_MS_MAX) {
    const answer = await load({ points: POINTS, downsample: 'min_max' });
    if (!answer.truncated) {
      note([answer]);
      const lines = [{ name: metric, points: withGaps(numbers(answer as Points)) }];
      return { lines, hasBand: false, quality: answer.quality, corrections: answer.corrections };
    }
  }
  const steps = stepsOf(from, to, STEPS, zone.value);
  const edges = wantsBand ? ['max', 'min'] : [];
  const all = await Promise.all([
    loadMean((aggregate) => load({ aggregate, ...steps })),
    ...edges.map(async (aggregate) => ({ aggregate, answer: await load({ aggregate, ...steps }) })),
  ]);
  note(all.map(({ answer }) => answer));
  const lines = all.map(({ aggregate, answer }) => ({
    name: aggregate,
    points: withGaps(numbers(untilLastReading(answer as Points))),
  }));
  return { lines, hasBand: wantsBand, corrections: all[0].answer.corrections };
}

/** A query as a table, with the time zone and the decimal mark of the console. */
export function asCsv(url: string, file: string): string {
  const params = Object.fromEntries(new URLSearchParams(url.split('?')[1]));
  return path(['query'], { ...params, format: 'csv', tz: zone.value, decimal: decimalMark, file });
}
