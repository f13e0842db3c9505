// Alerts: open ones first, the history below, and the chosen one with its chart and what people may do about it.
import { useEffect, useState } from 'preact/hooks';
import { AcknowledgeAll } from '../alerts/acknowledge-all';
import { AlertDetail } from '../alerts/detail';
import { Mutes } from '../alerts/mutes';
import { AlertsOfSite } from '../alerts/of-site';
import { Receivers } from '../alerts/receivers';
import { path } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { AlertList, byUrgency } from '../parts/alert-list';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { SiteChoice } from '../parts/site-choice';
import { route, setParams } from '../router';
import { t } from '../texts';
import type { Alert, FoundAlerts } from '../types';

const OPEN_SHOWN = 500;
const HISTORY_SHOWN = 50;
const HISTORY_MAX = 10_000;
const SEARCH_CHARS_MAX = 200;

const useAlerts = (state: Alert['state'], search: string, limit: number, everyMs: number) =>
  useLoaded<FoundAlerts>(path(['alerts'], { state, search, limit }), everyMs);

/** Says so when a list does not have all alerts that match. */
const Newest = ({ shown, total }: { shown: number; total: number }) =>
  total > shown ? <p>{t.alerts.newest(count(shown), count(total))}</p> : null;

export function Alerts() {
  const site = route.value.params.get('site') ?? '';
  return (
    <>
      <div class="title">
        <h1>{t.pages.alerts}</h1>
        <SiteChoice site={site} onChange={(chosen) => setParams({ site: chosen })} />
      </div>
      {site ? <AlertsOfSite key={site} site={site} /> : <AllAlerts />}
    </>
  );
}

function AllAlerts() {
  const [shown, setShown] = useState(HISTORY_SHOWN);
  const [id, search] = [route.value.path[1], route.value.params.get('search') ?? ''];
  const firing = useAlerts('firing', search, OPEN_SHOWN, 3000);
  const pending = useAlerts('pending', search, OPEN_SHOWN, 3000);
  const resolved = useAlerts('resolved', search, shown, 15_000);
  const open = [...(firing.data?.alerts ?? []), ...(pending.data?.alerts ?? [])].sort(byUrgency);
  const openTotal = (firing.data?.total ?? 0) + (pending.data?.total ?? 0);
  const history = resolved.data?.alerts ?? [];
  const historyTotal = resolved.data?.total ?? 0;
  const listed = [...open, ...history].find((alert) => alert.id === id);
  // A link may open an alert that is older than those in the list.
  const isOld = id !== undefined && !listed && firing.data && resolved.data;
  const old = useLoaded<Alert>(isOld ? path(['alerts', id]) : null, 15_000);
  const chosen = listed ?? (old.isCurrent ? old.data : undefined);
  const reload = () => {
    firing.reload();
    resolved.reload();
    if (isOld) old.reload();
  };
  // An alert that is no longer open is in the history.
  useEffect(() => void resolved.reload(), [openTotal]);
  return (
    <>
      <div class="tools">
        <label class="search">
          <Icon name="search" />
          <input
            type="search"
            placeholder={t.alerts.search}
            aria-label={t.alerts.search}
            value={search}
            maxLength={SEARCH_CHARS_MAX}
            onInput={(event) => setParams({ search: event.currentTarget.value })}
            spellcheck={false}
            autoCapitalize="none"
          />
        </label>
        <AcknowledgeAll waiting={firing.data?.unacknowledged ?? 0} search={search} onChange={reload} />
      </div>
      <Problem error={firing.error} />
      {!firing.data && !firing.error && <Loading />}
      {firing.data && (
        <div class={`split ${id ? 'has-detail' : ''}`}>
          <div>
            <Card title={t.alerts.open}>
              <Newest shown={open.length} total={openTotal} />
              {open.length > 0 ? (
                <AlertList alerts={open} chosen={id} />
              ) : (
                <Empty title={search ? t.alerts.noMatch : t.alerts.none}>{!search && t.alerts.noneHelp}</Empty>
              )}
            </Card>
            <Mutes />
            <Receivers />
            <Card title={t.alerts.history}>
              {!resolved.data && <Loading />}
              {resolved.data && history.length === 0 && (
                <Empty title={search ? t.alerts.noMatch : t.alerts.noHistory} />
              )}
              <AlertList alerts={history} chosen={id} />
              <Newest shown={history.length} total={historyTotal} />
              {historyTotal > history.length && shown < HISTORY_MAX && (
                <button type="button" onClick={() => setShown(Math.min(shown * 4, HISTORY_MAX))}>
                  {t.alerts.older}
                </button>
              )}
            </Card>
          </div>
          {chosen && <AlertDetail key={chosen.id} alert={chosen} onChange={reload} />}
          {id &&
            !chosen &&
            (old.error?.status === 404 ? (
              <Empty title={t.alerts.gone}>{t.alerts.goneHelp}</Empty>
            ) : old.error ? (
              <Problem error={old.error} />
            ) : (
              <Loading />
            ))}
        </div>
      )}
    </>
  );
}
