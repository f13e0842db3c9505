// The alerts of another site, or of one of its devices. Only a cloud can open them.

import { path } from '../api';
import { useLoaded } from '../loaded';
import { AlertList, byOpen, Severe } from '../parts/alert-list';
import { Card, Empty, Name, Problem, Time } from '../parts/basics';
import { useFirst } from '../parts/left-out';
import { isCloud } from '../parts/other-sites';
import type * as Api from '../schemas';
import { inCloud } from '../sited';
import { t } from '../texts';
import type { Alert } from '../types';
import { AlertDetail } from './detail';

const LOADED = 1000;
const SHOWN_OF_DEVICE = 5;

/** The node cannot select the alerts of a site by device. `id` is the open alert. */
export function AlertsOfSite({ site, device, id }: { site: string; device?: string; id?: string | undefined }) {
  const { data, error, reload } = useLoaded<Api.Alerts>(path(['alerts'], { site, limit: LOADED }), 10_000);
  const all = data?.alerts.map((alert) => (isCloud() ? inCloud(alert, site) : alert)) ?? [];
  const own = all.filter(({ key }) => device === undefined || key === device).sort(byOpen);
  const { shown, rest } = useFirst(own, device ? SHOWN_OF_DEVICE : LOADED);
  const isCut = all.length === LOADED;
  const chosen = isCloud() ? own.find((alert) => alert.id === id) : undefined;
  const list = (
    <Card title={device ? t.pages.alerts : t.sites.at(site)}>
      <Problem error={error} />
      {data && own.length === 0 && !isCut && <Empty title={device ? t.alerts.neverHere : t.alerts.noHistory} />}
      {isCloud() ? <AlertList alerts={shown} chosen={id} params={{ site }} /> : <Rows alerts={shown} device={device} />}
      {rest}
      {isCut && <p>{t.sites.someAlerts(LOADED)}</p>}
    </Card>
  );
  if (device) return list;
  return (
    <div class={`split ${chosen ? 'has-detail' : ''}`}>
      <div>{list}</div>
      {chosen && <AlertDetail key={chosen.id} alert={chosen} back={{ site }} onChange={reload} />}
      {id && data && !chosen && <Empty title={t.alerts.gone}>{t.alerts.goneHelp}</Empty>}
    </div>
  );
}

const Rows = ({ alerts, device }: { alerts: Alert[]; device: string | undefined }) => (
  <ul class="rows">
    {alerts.map((alert) => (
      <li key={alert.id}>
        <Severe severity={alert.severity} isPast={alert.state === 'resolved'} />
        <Name text={alert.message} />
        <small class="end">
          {!device && `${alert.key} · `}
          <Time at={alert.since} />
        </small>
      </li>
    ))}
  </ul>
);
