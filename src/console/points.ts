// The values of a chart, before they are drawn.
import type { Points } from './types';

/** The pauses before and after one that decide whether it is unusual. */
const NEIGHBORS = 5;
const TIMES_LONGER = 8;
const DAY_MS = 86_400_000;

/** In seconds. Nodes store aggregates for multiples of the first two. */
const ROUND_STEPS = [3600, 300, 60];

/**
 * The parameters of a query for round steps, of which about `count` cover the range. Steps of more than half a day become days of
 * `zone`. Shorter ones have no zone, so that the node can take them from its aggregates.
 */
export function stepsOf(from: number, to: number, count: number, zone: string) {
  const leastMs = Math.max(1000, (to - from) / count);
  if (leastMs > DAY_MS / 2) return { step: `${Math.round(leastMs / DAY_MS)}d`, tz: zone, origin: '00:00' };
  const least = leastMs / 1000;
  const unit = ROUND_STEPS.find((unit) => least > unit / 2) ?? 1;
  return { step: `${Math.ceil(least / unit) * unit}s` };
}

/** The points of a line. Text is not drawn, and a bad reading interrupts the line. */
export function numbers({ points, quality }: Points): [number, number | null][] {
  const bad = new Set(quality?.bad);
  return points.flatMap(([time, value], at): [number, number | null][] =>
    typeof value === 'number' || typeof value === 'boolean' ? [[time, bad.has(at) ? null : Number(value)]] : [],
  );
}

/** Removes the last steps of a mean over time if they only repeat an old reading, as for a device that has stopped sending. */
export function untilLastReading(answer: Points): Points {
  const { points, known } = answer;
  if (!known) return answer;
  const length = known.reduce((length, share, at) => (share > 0 ? at + 1 : length), 0);
  return { ...answer, points: points.slice(0, length) };
}

/** The pause that only a part of the others exceeds. */
function quantile(pauses: number[], part: number): number {
  return [...pauses].sort((a, b) => a - b)[Math.floor(pauses.length * part)] ?? 0;
}

/**
 * Interrupts the line where values are missing: for much longer than usual, and long enough to see it. What is usual may change
 * when a device begins to send more often, so the neighbors count as well as the whole line.
 */
export function withGaps(points: [number, number | null][]): [number, number | null][] {
  const pauses = points.slice(1).map(([time], at) => time - (points[at]?.[0] ?? time));
  const usual = quantile(pauses, 0.75);
  const visible = ((points.at(-1)?.[0] ?? 0) - (points[0]?.[0] ?? 0)) / 50;
  if (usual === 0) return points;
  return points.flatMap((point, at): [number, number | null][] => {
    const pause = pauses[at] ?? 0;
    if (pause <= Math.max(TIMES_LONGER * usual, visible)) return [point];
    const before = quantile(pauses.slice(Math.max(at - NEIGHBORS, 0), at), 0.5);
    const after = quantile(pauses.slice(at + 1, at + 1 + NEIGHBORS), 0.5);
    return pause > TIMES_LONGER * Math.max(before, after) ? [point, [point[0] + usual, null]] : [point];
  });
}

/** A number of a chart, without digits that are too small to see in it. `span` is what the chart covers. */
export const rounded = (value: number, span: number): number =>
  span > 0 ? Number(value.toFixed(Math.min(Math.max(2 - Math.floor(Math.log10(span)), 0), 12))) : value;

/** In seconds. */
const TICK_STEPS = [1, 5, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200];

/** At most about `count` times that are round on the local clock, which is `offsetAt` milliseconds ahead of UTC. */
export function ticksOf(from: number, to: number, count: number, offsetAt: (ms: number) => number) {
  const least = (to - from) / Math.max(count, 1);
  const step =
    TICK_STEPS.map((step) => step * 1000).find((step) => step >= least) ?? Math.ceil(least / DAY_MS) * DAY_MS;
  const times = new Set<number>();
  for (let local = Math.ceil((from + offsetAt(from)) / step) * step; local <= to + offsetAt(to); local += step) {
    times.add(local - offsetAt(local - offsetAt(local)));
  }
  return { step, times: [...times].filter((ms) => ms >= from && ms <= to) };
}
