// What an alarm says, in the language of the page.
import { decimal } from '../format';
import { metricLabel } from '../plant/model';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { Alert } from '../types';

/** The node words default messages in English. A rule's own message stays as it was written. */
export function messageOf({ cause, key, metric, message }: Alert): string {
  if (!cause || document.documentElement.lang.startsWith('en')) return message;
  if (cause.type === 'silence') return t.alerts.silent;
  if (cause.type === 'state') return t.plant.times[cause.is];
  return t.alerts[cause.type](metricLabel(key, metric), decimal(cause.limit));
}

export const isWaiting = ({ waiting }: Alert, action: Api.WaitingInstruction['action']): boolean =>
  waiting?.some((instruction) => instruction.action === action) ?? false;

/** Not every response has the status of an alert. */
export function statusOf({ status, state, acknowledged_by }: Alert): Api.AlertStatus {
  if (status) return status;
  if (state === 'firing') return acknowledged_by ? 'acknowledged' : 'unacknowledged';
  return state === 'pending' ? 'pending' : 'ended';
}
