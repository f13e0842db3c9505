// The mean that charts draw. It weights readings by how long they held, unless that would take the node too long.
import { ApiError } from './api';
import type { QueryAnswer } from './schemas';

/** A mean over time reads each reading, about a million in a second. Counts and means of readings come from aggregates. */
const READINGS_MAX = 2_000_000;

export type Mean = 'time_mean' | 'mean';

/** `load` requests the same steps with an aggregate. */
export async function loadMean(
  load: (aggregate: string) => Promise<QueryAnswer>,
): Promise<{ aggregate: Mean; answer: QueryAnswer }> {
  const counted = await load('count');
  const counts = (counted.series ?? [counted]).flatMap(({ points = [] }) => points);
  if (counts.reduce((sum, [, readings]) => sum + Number(readings), 0) <= READINGS_MAX) {
    try {
      return { aggregate: 'time_mean', answer: await load('time_mean') };
    } catch (error) {
      // The node refuses a mean over time of text, and of too many devices.
      if (!(error instanceof ApiError && error.status === 400)) throw error;
    }
  }
  return { aggregate: 'mean', answer: await load('mean') };
}
