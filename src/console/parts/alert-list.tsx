// Alerts in a list: what, where, how bad, since when.

import { messageOf, statusOf } from '../alerts/words';
import { decimal, shortTime } from '../format';
import { labelOf } from '../plant/model';
import { href } from '../router';
import { t } from '../texts';
import type { Alert, Severity } from '../types';
import { Badge, Lasting, Name, Time } from './basics';
import { Icon } from './icon';

/** The severity. A past one has its icon, but no color. */
export const Severe = ({ severity, isPast }: { severity: Severity; isPast?: boolean }) => (
  <Badge tone={isPast ? 'off' : severity} icon={severity}>
    <span>{t.severity[severity]}</span>
  </Badge>
);

/** The actions that a cloud has accepted, and that the alert's site has not carried out yet. */
export const Waiting = ({ alert }: { alert: Alert }) => (
  <>
    {[...new Set(alert.waiting?.map(({ action }) => action))].map((action) => (
      <span key={action} class="badge warning waiting">
        <Icon name="cloud" />
        {t.alerts.waiting[action]}
      </span>
    ))}
  </>
);

/** Open alerts come first, then the new ones. */
export const byOpen = (a: Alert, b: Alert): number =>
  Number(a.state === 'resolved') - Number(b.state === 'resolved') || b.since - a.since;

interface ListProps {
  alerts: Alert[];
  chosen?: string | null | undefined;
  /** The parameters of the page that a link keeps. */
  params?: Record<string, string>;
}

export const AlertList = ({ alerts, chosen, params }: ListProps) => (
  <ul class="rows alerts">
    {alerts.map((alert) => (
      <li key={alert.id} class={alert.id === chosen ? 'chosen' : ''} data-status={statusOf(alert)}>
        <a href={href(['alerts', alert.id], params)}>
          <Severe severity={alert.severity} isPast={alert.state === 'resolved' || alert.status === 'shelved'} />
          <span class="what">
            <Name text={messageOf(alert)} />
            <small>{detailsOf(alert).filter(Boolean).join(' · ')}</small>
            <Waiting alert={alert} />
          </span>
          {alert.metric && (
            <span class="end">
              <span class="number">{decimal(alert.peak)}</span>
              <small>{t.alerts.peak}</small>
            </span>
          )}
          <span class="end when">
            <span>
              <Lasting from={alert.since} to={alert.resolved} />
            </span>
            <small>
              <Time at={alert.since} />
            </small>
          </span>
        </a>
      </li>
    ))}
  </ul>
);

function detailsOf(alert: Alert): (string | null | undefined)[] {
  const { site, key, rule, shelf, acknowledged_by } = alert;
  const status = statusOf(alert);
  const head = [site, site ? key : labelOf(key), rule, t.alerts.statuses[status]];
  if (shelf) return [...head, t.mutes.until(shortTime(shelf.until), shelf.by), shelf.note];
  if (status === 'out_of_service') return [...head, alert.resolved_by, alert.note];
  return [...head, acknowledged_by && t.alerts.acknowledgedBy(acknowledged_by)];
}
