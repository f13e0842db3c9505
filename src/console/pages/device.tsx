// One device: what it measures now and measured before, its alerts, its state, and what people may do with it.
import { Fragment } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { path, send } from '../api';
import { CorrectionList } from '../corrections/list';
import { DeviceChart } from '../device/chart';
import { Guesses, notesOf, useDescription } from '../device/description';
import { Extras } from '../device/extras';
import { LiveDevice } from '../device/live';
import { Values } from '../device/values';
import { count, duration } from '../format';
import { useLimits } from '../limits';
import { useLoaded } from '../loaded';
import { Dialog } from '../parts/action';
import { AlertList, byOpen } from '../parts/alert-list';
import { Badge, Card, Empty, Loading, Problem, Time } from '../parts/basics';
import { DeviceState, isRejected, LastEvent } from '../parts/device-state';
import { Icon } from '../parts/icon';
import { DeadLetters } from '../parts/not-understood';
import { isCloud, sitesSharing } from '../parts/other-sites';
import { around, labelOf, machineOf } from '../plant/model';
import { go, href, route } from '../router';
import type { DeviceDescription } from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import { trendOf } from '../trend/link';
import { useResult } from '../trend/result';
import type { Device, FoundAlerts } from '../types';

const ALERTS_SHOWN = 5;
/** The chart marks these. */
const ALERTS_LOADED = 500;
const SKEW_MS = 60_000;

/** A cloud asks for the site if several have a device of this name. */
export function DevicePage({ device }: { device: string }) {
  const { data: sites, error } = useResult((signal) => sitesSharing(device, signal), []);
  if (!isCloud() || sites?.length === 0) return <OneDevice device={device} />;
  if (!sites) return error ? <Problem error={error} /> : <Loading />;
  const params = Object.fromEntries(route.value.params);
  return (
    <>
      <h1 class="name">{device}</h1>
      <Card title={t.sites.shared(device, sites.join(', '))}>
        <div class="buttons">
          {sites.map((site) => (
            <a key={site} class="button" href={href(['devices', device], { ...params, site })}>
              {device} {t.sites.at(site)}
            </a>
          ))}
        </div>
      </Card>
    </>
  );
}

function OneDevice({ device }: { device: string }) {
  const { data, error, reload } = useLoaded<Device>(path(['devices', device]), 5000);
  const found = useLoaded<FoundAlerts>(path(['alerts'], { device, sort: 'urgent', limit: ALERTS_LOADED }), 10_000).data;
  const described = useDescription(device);
  const own = useMemo(() => [...(found?.alerts ?? [])].sort(byOpen), [found]);
  const live = useMemo(() => new LiveDevice(device), []);
  useEffect(() => live.start(), []);
  const names = live.names.value ?? [];
  const metric =
    route.value.params.get('metric') ?? names.find((name) => typeof live.reading(name)?.peek().value === 'number');
  const limits = useLimits(metric ?? '', { type: data?.type, device });
  const back = (
    <a class="back" href={href(['devices'])}>
      <Icon name="left" />
      {t.pages.devices}
    </a>
  );
  if (error?.status === 404) {
    return (
      <>
        {back}
        <Empty title={t.device.missing(device)}>{t.device.missingHelp}</Empty>
      </>
    );
  }
  return (
    <>
      {back}
      <div class="title">
        <h1 class="name" title={device}>
          {labelOf(device)}
        </h1>
        {data && <DeviceState device={data} isStale={live.isStale.value} />}
        {data?.sites && <span class="type">{t.sites.at(data.sites.join(', '))}</span>}
        {data?.type && <span class="type">{data.type}</span>}
        {machineOf(device) && <a href={href(['plant', device])}>{t.plant.dashboard}</a>}
        <a href={trendOf(device)}>{t.device.trend}</a>
        {data && can('quarantine') && (
          <div class="buttons end">
            {can('configure') && (
              <a class="button" href={href(['setup', 'machines', device])}>
                {t.plant.describe}
              </a>
            )}
            {!data.connected && <Delete device={device} />}
            <Quarantine device={data} onChange={reload} />
          </div>
        )}
      </div>
      <Problem error={error} />
      {data && isRejected(data) && can('overview') && <DeadLetters total={data.rejected ?? 0} device={device} />}
      <div class="columns device">
        <div class="stack">
          <Values live={live} metric={metric} />
          <Card title={t.device.state} class="facts">
            {data ? <Facts device={data} description={described.data?.description ?? {}} /> : <Loading />}
            {data && <Guesses described={described} />}
          </Card>
        </div>
        <div class="stack">
          {live.names.value && metric && (
            <DeviceChart key={metric} device={device} metric={metric} live={live} alerts={own} limits={limits} />
          )}
          <CorrectionList device={device} title={t.corrections.title} isOptional />
          {found && own.length > 0 && (
            <Card title={t.pages.alerts}>
              <AlertList alerts={own.slice(0, ALERTS_SHOWN)} />
              {found.total > ALERTS_SHOWN && <p>{t.plant.lists.some(count(ALERTS_SHOWN), count(found.total))}</p>}
            </Card>
          )}
        </div>
      </div>
      <Extras device={device} live={live} />
    </>
  );
}

function Facts({ device, description }: { device: Device; description: DeviceDescription }) {
  // Imported events are old, but that says nothing about the clock: the newest event decides.
  const delay = (device.last_seen ?? 0) - (device.last_time ?? 0);
  const skew = [device.clock_skew_ms ?? 0, delay].reduce((a, b) => (Math.abs(a) < Math.abs(b) ? a : b));
  const since = device.connected ? device.connected_at : device.disconnected_at;
  const { device_id: name } = device;
  const notes = [
    [t.device.name, labelOf(name) !== name && name],
    [t.device.place, around(name).map(labelOf).join(' / ')],
    ...notesOf(description),
    ...Object.entries(device.registry ?? {}).map(([key, value]) => [
      t.setup.word(key),
      typeof value === 'string' && value,
    ]),
  ];
  return (
    <dl>
      {notes.map(
        ([key, text], at) =>
          text && (
            <Fragment key={at}>
              <dt>{key}</dt>
              <dd>{text}</dd>
            </Fragment>
          ),
      )}
      {device.quarantine_reason && (
        <>
          <dt>{t.device.quarantined}</dt>
          <dd>{device.quarantine_reason}</dd>
        </>
      )}
      <dt>{t.device.lastEvent}</dt>
      <dd>
        <LastEvent device={device} />
      </dd>
      {since && (
        <>
          <dt>{device.connected ? t.device.connectedSince : t.device.disconnectedSince}</dt>
          <dd>
            <Time at={since} />
          </dd>
        </>
      )}
      <dt>{t.device.clock}</dt>
      <dd>
        {isRejected(device) || !device.last_time ? (
          t.device.clockUnknown
        ) : device.has_clock === false ? (
          <Badge tone="info">{t.device.noClock}</Badge>
        ) : Math.abs(skew) > SKEW_MS ? (
          <Badge tone="warning">{skew > 0 ? t.device.behind(duration(skew)) : t.device.ahead(duration(-skew))}</Badge>
        ) : (
          t.device.clockRight
        )}
      </dd>
      <dt>{t.device.events}</dt>
      <dd>
        {t.device.counts(count(device.accepted ?? 0), count(device.rejected ?? 0), count(device.duplicates ?? 0))}
      </dd>
      {device.home && (
        <>
          <dt>{t.device.home}</dt>
          <dd>{device.home}</dd>
        </>
      )}
      {device.first_seen && (
        <>
          <dt>{t.device.firstSeen}</dt>
          <dd>
            <Time at={device.first_seen} />
          </dd>
        </>
      )}
    </dl>
  );
}

/** For devices that are no longer there. */
function Delete({ device }: { device: string }) {
  const [isOpen, setOpen] = useState(false);
  const run = async () => {
    await send('DELETE', path(['devices', device]));
    go(['devices']);
  };
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        {t.device.delete}
      </button>
      {isOpen && (
        <Dialog
          title={`${t.device.delete}: ${device}`}
          verb={t.device.delete}
          isDangerous
          action={run}
          onClose={() => setOpen(false)}
        >
          <p>{t.device.deleteHelp}</p>
        </Dialog>
      )}
    </>
  );
}

function Quarantine({ device, onChange }: { device: Device; onChange: () => void }) {
  const [isOpen, setOpen] = useState(false);
  const [verb, action] = device.quarantined ? [t.device.release, 'release'] : [t.device.quarantine, 'quarantine'];
  const run = async () => {
    await send('POST', path(['devices', device.device_id, action]));
    onChange();
  };
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        {verb}
      </button>
      {isOpen && (
        <Dialog
          title={`${verb}: ${device.device_id}`}
          verb={verb}
          isDangerous={!device.quarantined}
          action={run}
          onClose={() => setOpen(false)}
        >
          <p>{device.quarantined ? t.device.releaseHelp : t.device.quarantineHelp}</p>
        </Dialog>
      )}
    </>
  );
}
