// What the history of a metric suggests about its kind.

import type * as Api from '../schemas';

export type Suggested = Exclude<Api.MetricKind, 'measurement' | 'state' | 'counter'>;

const CHANGES_MIN = 12;
/** A counter rises so many times for each restart, and a net counter keeps its direction for so many changes. */
const RISES_PER_FALL = 3;
/** What a meter measures. Any other value that goes up and down is a measurement. */
const METERED = /(^|[^a-z])([kmg]?(wh|varh)|m3|m³)($|[^a-z/])/i;

/** Without repeats, and without single readings after which the course continues. */
function levelsOf(values: number[]): number[] {
  const levels = values.filter((value, at) => value !== values[at - 1]);
  return levels.filter((value, at) => {
    const [before = value, after = value] = [levels[at - 1], levels[at + 1]];
    return Math.abs(value - before) <= 10 * Math.abs(after - before) || at === 0 || value !== 0;
  });
}

/** `points` are in order of time, and `words` has the name and the unit of the metric. */
export function suggest(points: [time: number, value: number][], words: string): Suggested | undefined {
  const levels = levelsOf(points.map(([, value]) => value));
  const steps = levels.slice(1).map((to, at) => ({ from: levels[at] ?? to, to }));
  if (steps.length < CHANGES_MIN) return undefined;
  const falls = steps.filter(({ from, to }) => to < from);
  const rises = steps.filter(({ from, to }) => to > from);
  if (falls.length === 0) return 'lifetime_counter';
  const restarts = (some: typeof steps, others: typeof steps, isFar: (step: (typeof steps)[0]) => boolean) =>
    some.length > 1 && others.length >= RISES_PER_FALL * some.length && some.every(isFar);
  if (restarts(falls, rises, ({ from, to }) => to < from / 2)) return 'resetting_counter';
  if (restarts(rises, falls, ({ from, to }) => from < to / 2)) return 'down_counter';
  if (!METERED.test(words)) return undefined;
  const turns = steps.filter(({ from, to }, at) => at > 0 && to > from !== from > (levels[at - 1] ?? from)).length;
  const largest = Math.max(...steps.map(({ from, to }) => Math.abs(to - from)));
  const isLevel = 10 * largest < Math.max(...levels.map(Math.abs));
  if (isLevel) return RISES_PER_FALL * turns <= steps.length ? 'net_counter' : undefined;
  const DAY = 86_400_000;
  const isDaily = points.every(([time], at) => at === 0 || time - (points[at - 1]?.[0] ?? 0) > 0.9 * DAY);
  return isDaily ? 'amount_at_start' : 'amount';
}
