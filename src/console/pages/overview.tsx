// The plant at a glance: whether it works, what it does, and what needs attention.

import { isReachable, path } from '../api';
import { bytes, compact, count, DAY, fixed, roughly } from '../format';
import { HelpLink } from '../help/link';
import { ofHealth } from '../help/topics';
import { useLoaded } from '../loaded';
import { health, isOverviewRefused, overview, rates } from '../node';
import { AlertList } from '../parts/alert-list';
import { Badge, Card, Empty, Loading, Name } from '../parts/basics';
import { Curve } from '../parts/curve';
import { FirstEvent } from '../parts/first-event';
import { Icon } from '../parts/icon';
import { Losses } from '../parts/losses';
import { NotUnderstood } from '../parts/not-understood';
import { isCloud, useCloudSites } from '../parts/other-sites';
import { Pinned } from '../parts/pinned';
import { Refused, refusedDevices, useRefusals } from '../parts/refused';
import { RemoveNode } from '../parts/remove-node';
import { isAway, Sites } from '../parts/sites';
import { Upgrade } from '../parts/upgrade';
import { href } from '../router';
import type * as Api from '../schemas';
import { isAdministrator } from '../session';
import { t } from '../texts';
import type { Budget, Duty, FoundAlerts, Member, Overview as State } from '../types';

const ALERTS_SHOWN = 5;

export function Overview() {
  const state = overview.value;
  const { data: site, reload } = useLoaded<Api.Members>(state ? '/v1/site/members' : null, 5000);
  const refusals = useRefusals();
  const cloud = useCloudSites(3000);
  const sites = cloud.data?.sites ?? [];
  if (isOverviewRefused.value) {
    return (
      <>
        <Empty title={t.noOverview}>{t.noOverviewHelp}</Empty>
        <Pinned />
        <OpenAlerts />
      </>
    );
  }
  const awaitsSites = isCloud() && !cloud.data && !cloud.error;
  if (!state || awaitsSites) return isReachable.value ? <Loading /> : null;
  const hasPeers = (site?.members.length ?? 0) > 1;
  const hasDevices = state.devices.known > 0 || site?.members.some(({ devices }) => devices > 0);
  // A site may deliver only alarms or results.
  const hasDeliveries = sites.some(({ delivered }) => delivered > 0);
  if (!hasDevices && !hasDeliveries && state.dead_letters + state.unread_topics === 0) {
    return (
      <>
        <Losses />
        <Refused refusals={refusals} />
        <FirstEvent />
        {sites.length > 0 && <Sites />}
        {state.upgrade && <Upgrade />}
        <Nodes data={site} onChange={reload} />
      </>
    );
  }
  const nodes = <Nodes data={site} onChange={reload} />;
  const ofSite = (
    <>
      {state.upgrade && <Upgrade />}
      {state.duties.length > 0 && <Duties duties={state.duties} />}
    </>
  );
  return (
    <>
      <Summary state={state} refused={refusedDevices(refusals)} away={sites.filter(isAway).length} />
      <Losses />
      <Refused refusals={refusals} />
      <Figures state={state} hasPeers={hasPeers} />
      <Pinned />
      <div class="columns">
        <OpenAlerts />
        {isAdministrator() && nodes}
      </div>
      {isAdministrator() ? (
        ofSite
      ) : (
        <details class="of-nodes">
          <summary>{t.plant.ofNodes}</summary>
          <p>{t.health[health()]}</p>
          <Reasons state={state} />
          {nodes}
          {ofSite}
        </details>
      )}
      {isCloud() && <Sites />}
      {state.dead_letters + state.unread_topics > 0 && (
        <NotUnderstood letters={state.dead_letters} topics={state.unread_topics} />
      )}
    </>
  );
}

const Reasons = ({ state }: { state: State }) => (
  <>
    {state.reasons.map((reason) => (
      <p key={reason}>
        {reason} <HelpLink to={ofHealth(reason)} text={t.help.whatToDo} />
      </p>
    ))}
  </>
);

/** One color and one sentence, with the page that helps. Only administrators read here how the node is. */
function Summary({ state, refused, away }: { state: State; refused: number; away: number }) {
  const firing = state.alerts.listed;
  const status = isAdministrator() ? state.status : 'ok';
  const ofNode = status === 'ok' && isReachable.value ? 'ok' : health();
  const tone = ofNode === 'ok' && firing + refused + away > 0 ? 'warning' : ofNode;
  const well = state.status === 'ok' ? t.allWell : t.alerts.none;
  const calm = away > 0 ? t.cloud.someAway(away) : well;
  const withoutAlerts = refused > 0 ? t.refusals.some(refused) : calm;
  const sentence =
    tone === 'off'
      ? t.unreachable
      : status === 'ok'
        ? firing > 0
          ? t.openAlerts(firing)
          : withoutAlerts
        : t.status[status];
  return (
    <div class={`summary ${tone}`} role="status">
      <Icon name={tone} />
      <div>
        <h1>{sentence}</h1>
        {isAdministrator() && <Reasons state={state} />}
        {away > 0 && sentence !== calm && <p>{calm}</p>}
        {firing > 0 && tone === 'warning' && state.status === 'ok' && <p>{t.alertsHelp}</p>}
      </div>
      {firing > 0 && (
        <a class="button" href={href(['alerts'])}>
          {t.showAlerts}
        </a>
      )}
    </div>
  );
}

function Figures({ state, hasPeers }: { state: State; hasPeers: boolean }) {
  const rate = rates.value.at(-1);
  const { known, connected } = state.devices;
  return (
    <div class="figures">
      <div class="card figure wide">
        <h2>
          {t.eventsPerSecond}
          {hasPeers && t.nodes.here}
        </h2>
        <strong>{rate === undefined ? '–' : compact(Math.round(rate))}</strong>
        <Curve values={rates.value} label={t.eventsPerSecond} />
      </div>
      <a class="card figure" href={href(['devices'])}>
        <h2>
          {t.pages.devices}
          {hasPeers && t.nodes.here}
        </h2>
        <strong>{count(known)}</strong>
        {/* The devices of sites are connected there. */}
        {(!isCloud() || connected > 0) && <small>{t.connectedNow(count(connected))}</small>}
      </a>
      <a class="card figure" href={href(['alerts'])}>
        <h2>{t.pages.alerts}</h2>
        <strong>{count(state.alerts.listed)}</strong>
        <small>{t.pendingToo(state.alerts.pending)}</small>
      </a>
      <Disk state={state} />
    </div>
  );
}

/** How long the node keeps new events within its limits of size and age, and how far back each resolution reaches. */
function Disk({ state }: { state: State }) {
  const budget = useLoaded<Budget>('/v1/budget', 30_000).data;
  const { used_bytes, quota_bytes } = state.disk;
  const all = budget ? [...budget.resolutions, ...budget.aggregates] : [];
  const days = all[0]?.days;
  return (
    <div class="card figure">
      <h2>{t.disk.title}</h2>
      <strong>{days ? roughly(days * DAY) : '–'}</strong>
      <small>{t.disk.used(bytes(used_bytes), bytes(quota_bytes))}</small>
      {all.map(
        ({ resolution, since, days }, at) =>
          since !== null && (
            <small key={at}>
              {t.disk.reach(resolution, roughly(Date.now() - since))}
              {at > 0 && days ? t.disk.kept(roughly(days * DAY)) : ''}
            </small>
          ),
      )}
    </div>
  );
}

function OpenAlerts() {
  const url = path(['alerts'], {
    status: 'unacknowledged,acknowledged',
    about: isAdministrator() ? '' : 'plant',
    sort: 'urgent',
    limit: ALERTS_SHOWN,
  });
  const { data } = useLoaded<FoundAlerts>(url, 5000);
  const alerts = data?.alerts ?? [];
  return (
    <Card title={t.alerts.open} actions={<a href={href(['alerts'])}>{t.all}</a>}>
      {!data ? <Loading /> : alerts.length > 0 ? <AlertList alerts={alerts} /> : <Empty title={t.alerts.none} />}
      {data && data.total > alerts.length && <p>{t.plant.lists.some(count(alerts.length), count(data.total))}</p>}
    </Card>
  );
}

/** The nodes of the site, and the clouds to which this one delivers. */
function Nodes({ data, onChange }: { data: Api.Members | undefined; onChange: () => Promise<void> }) {
  const uplinks = useLoaded<Api.Uplinks>('/v1/uplinks', 5000).data?.uplinks ?? [];

  if (!data || data.members.length + uplinks.length < 2) return null;
  return (
    <Card title={t.nodes.title(data.site)}>
      <ul class="rows">
        {data.members.map((member) => (
          <li key={member.name + member.address}>
            <Badge tone={member.state === 'up' ? 'ok' : member.state === 'down' ? 'critical' : 'warning'}>
              {t.nodes[member.state]}
            </Badge>
            <Name text={member.name} />
            <small class="end">{connection(member)}</small>
            <small class="number">{t.nodes.devices(count(member.devices))}</small>
            {member.state === 'down' && <RemoveNode member={member} onChange={onChange} />}
          </li>
        ))}
        {uplinks.map((uplink) => (
          <li key={uplink.cloud}>
            <Badge tone={uplink.connected ? 'ok' : 'warning'}>{uplink.connected ? t.nodes.up : t.nodes.away}</Badge>
            <Name text={t.nodes.cloud(uplink.cloud)} />
            <small class="name end" title={uplink.why}>
              {t.nodes.left(count(uplink.left.raw + uplink.left.results), uplink.eta_s && roughly(uplink.eta_s * 1000))}
            </small>
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Which node does what for the site. Duties that no node does come first. */
function Duties({ duties }: { duties: Duty[] }) {
  const sorted = [...duties].sort((a, b) => Number(a.holder !== null) - Number(b.holder !== null));
  return (
    <Card title={t.duties.title}>
      <ul class="rows">
        {sorted.map(({ kind, name, holder, candidates }) => {
          const others = candidates.filter((node) => node !== holder);
          return (
            <li key={`${kind} ${name}`}>
              <Badge tone={holder ? 'ok' : 'warning'}>{t.duties.kinds[kind] ?? kind}</Badge>
              <Name text={name} />
              <small class="name end" title={others.length > 0 ? t.duties.others(others.join(', ')) : undefined}>
                {holder ?? t.duties.noHolder}
              </small>
            </li>
          );
        })}
      </ul>
    </Card>
  );
}

function connection(member: Member): string {
  if (member.self) return t.nodes.self;
  if (!member.linked) return t.nodes.notLinked;
  return typeof member.rtt_ms === 'number' ? t.nodes.rtt(fixed(member.rtt_ms, 1)) : t.nodes.linked;
}
