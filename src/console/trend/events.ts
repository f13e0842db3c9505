// Loads the alarms and the orders of the devices of a trend.
import { get, path } from '../api';
import { machineOf } from '../plant/model';
import type { Order, Orders } from '../production/types';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { Alert } from '../types';
import type { Span } from './address';
import { overlaps } from './layout';

/** Each device takes three requests. */
const DEVICES_MAX = 8;
const ALARMS_MAX = 200;

export interface Events {
  /** The oldest comes first. */
  alarms: Alert[];
  orders: Order[];
  notes: string[];
}

export const spanOfAlarm = ({ since, resolved }: Alert): Span => ({ from: since, to: resolved ?? Date.now() });
export const spanOfOrder = ({ start, end }: Order): Span => ({ from: start, to: end });

export async function loadEvents(devices: string[], range: Span, signal: AbortSignal): Promise<Events> {
  const all = await Promise.all(devices.slice(0, DEVICES_MAX).map((device) => eventsOf(device, range, signal)));
  const notes = all.flatMap((events) => events.notes);
  if (devices.length > DEVICES_MAX) notes.push(t.trend.tooManyMachines(DEVICES_MAX, devices.length));
  return {
    alarms: all.flatMap(({ alarms }) => alarms).sort((a, b) => a.since - b.since),
    orders: all.flatMap(({ orders }) => orders),
    notes: [...new Set(notes)],
  };
}

async function eventsOf(device: string, range: Span, signal: AbortSignal): Promise<Events> {
  const limits = { start: Math.round(range.from), end: Math.round(range.to) };
  const filter = { device, about: 'plant', limit: ALARMS_MAX };
  // The journal has the alarms that began in the range, and the list those that were already active.
  const [journal, list, produced] = await Promise.all([
    get<Api.AlertJournal>(path(['alerts', 'journal'], { ...filter, ...limits }), signal),
    get<Api.Alerts>(path(['alerts'], filter), signal),
    machineOf(device) && get<Orders>(path(['plant', 'orders'], { place: device, ...limits }), signal),
  ]);
  // The list has the newest first. If it ends within the range, the alarms from before are missing.
  const lacksOlder = (list.total ?? 0) > list.alerts.length && (list.alerts.at(-1)?.since ?? 0) >= limits.start;
  const isCut = lacksOlder || journal.total > journal.alerts.length;
  const older = list.alerts.filter(({ since, state }) => since < limits.start && state !== 'pending');
  return {
    alarms: [...older, ...journal.alerts].filter((alarm) => overlaps(spanOfAlarm(alarm), range)),
    orders: produced?.orders.filter((order) => overlaps(spanOfOrder(order), range)) ?? [],
    notes: isCut ? [t.trend.tooManyAlarms(ALARMS_MAX)] : [],
  };
}
