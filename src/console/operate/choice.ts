// Decides which stop the buttons of the reasons are about.
import type { Stop } from '../plant/types';

/** A choice that the operator has left alone for this long ends. */
const HOLDS_MS = 60_000;
/** The nodes of a site have slightly different clocks. */
const PRESENT_MS = 1000;

/** A stop that the operator has touched or explained. */
export interface Pin {
  device: string;
  /** A time within the stop. */
  within: number;
  /** When the operator did it, by the node's clock. */
  at: number;
}

export const pinOf = ({ device_id, end }: Stop, at: number): Pin => ({ device: device_id, within: end - 1, at });

/** `end` is that of the report. */
export const isPresent = (stop: Stop, end: number): boolean => stop.end >= end - PRESENT_MS;

/** The stops that end after `start`: present ones first, then the newest. A present stop may not stay short. */
export function recent(stops: Stop[], start: number, end: number): Stop[] {
  const rank = (stop: Stop) => Number(isPresent(stop, end));
  return stops
    .filter((stop) => stop.end > start && (!stop.is_short || isPresent(stop, end)))
    .sort((a, b) => rank(b) - rank(a) || b.start - a.start);
}

/**
 * The first stop without a reason, unless one is pinned. An explained stop stays chosen, so a second touch changes its reason
 * and does not explain another stop. A stop that begins later replaces it.
 */
export function chosenOf(stops: Stop[], pin: Pin | undefined, now: number): Stop | undefined {
  const first = stops.find(({ reason }) => !reason);
  if (!pin || now - pin.at > HOLDS_MS) return first;
  const pinned = stops.find(
    (stop) => stop.device_id === pin.device && stop.start <= pin.within && pin.within < stop.end,
  );
  if (!pinned || (pinned.reason && first && first.start > pin.at)) return first;
  return pinned;
}
