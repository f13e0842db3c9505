// All devices: search by a part of the name, filter by type, open with the keyboard.

import { useEffect, useRef, useState } from 'preact/hooks';
import { type Params, path } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { overview } from '../node';
import { Empty, Loading, Name, Problem } from '../parts/basics';
import { DeviceState, LastEvent } from '../parts/device-state';
import { Icon } from '../parts/icon';
import { LeftOut } from '../parts/left-out';
import { SiteChoice } from '../parts/site-choice';
import { useDeviceTypes } from '../parts/types';
import { useShared } from '../plant/live';
import { around, labelOf, plant } from '../plant/model';
import { go, href, route, setParams } from '../router';
import { atEachSite } from '../sited';
import { t } from '../texts';
import type { Devices as Answer, Device } from '../types';

const FIRST = 100;
const MOST = 10_000;
const TYPING_MS = 150;
const SLOW_MS = 30_000;

export function Devices() {
  const { params } = route.value;
  const [search, type] = [params.get('search') ?? '', params.get('type') ?? ''];
  const place = params.get('place') ?? '';
  const site = params.get('site') ?? '';
  const [limit, setLimit] = useState(FIRST);
  const [chosen, setChosen] = useState(-1);
  const [isOpening, setOpening] = useState(false);
  const { data, error, isCurrent } = useLoaded<Answer>(
    path(['devices'], { site, search, type, place, limit, sources: 'true' }),
    limit > FIRST ? SLOW_MS : 5000,
  );
  const devices = data?.devices ?? [];
  const rows = rowsOf(devices, site);
  // The overview counts only the devices of this node.
  const isOfPeers = devices.some(({ home }) => home && home !== overview.value?.name);
  // A list that is not cut has all matches, and without a search all devices match.
  const all = site || search || type || place || isOfPeers ? undefined : overview.value?.devices.known;
  const matches = data && (devices.length < limit ? rows.length : all);
  const types = useDeviceTypes(devices);
  const list = useRef<HTMLUListElement>(null);

  const change = (name: string, value: string) => {
    setParams({ [name]: value });
    setLimit(FIRST);
    setChosen(-1);
  };
  const move = (step: number) => {
    const next = Math.min(Math.max(chosen + step, 0), rows.length - 1);
    setChosen(next);
    list.current?.children[next]?.scrollIntoView({ block: 'nearest' });
  };
  // Enter opens the match of what is in the field, also before the answer to it has arrived.
  useEffect(() => {
    const row = rows[Math.max(chosen, 0)];
    if (!isOpening || !isCurrent) return;
    setOpening(false);
    if (row) go(['devices', row.device.device_id], { site: row.site });
  }, [isOpening, isCurrent]);
  return (
    <>
      <h1>{t.pages.devices}</h1>
      <div class="tools">
        <SearchField
          text={search}
          onSearch={(text) => change('search', text)}
          onMove={move}
          onOpen={() => setOpening(true)}
        />
        <SiteChoice
          site={site}
          onChange={(chosen) => {
            setParams({ type: '', place: '' });
            change('site', chosen);
          }}
        />
        {types.length > 0 && (
          <select
            aria-label={t.devices.type}
            value={type}
            onChange={(event) => change('type', event.currentTarget.value)}
          >
            <option value="">{t.devices.allTypes}</option>
            {types.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
        {!site && Boolean(plant.value?.places.length) && (
          <select
            aria-label={t.device.place}
            value={place}
            onChange={(event) => change('place', event.currentTarget.value)}
          >
            <option value="">{t.devices.allPlaces}</option>
            {plant.value?.places.map(({ name }) => (
              <option key={name} value={name}>
                {labelOf(name)}
              </option>
            ))}
          </select>
        )}
        {matches !== undefined && <output class="end">{t.devices.matches(count(matches))}</output>}
      </div>
      <Problem error={error} />
      {!data && !error && <Loading />}
      {data && devices.length === 0 && (
        <Empty title={t.devices.none}>{search || type || place ? t.devices.noMatch : ''}</Empty>
      )}
      {devices.length > 0 && (
        <ul class="card rows devices" ref={list}>
          {rows.map(({ device, site }, at) => (
            <li key={`${site}/${device.device_id}`} class={at === chosen ? 'chosen' : ''}>
              {(device.sites?.length ?? 0) > 1 ? (
                <Namesake name={device.device_id} site={site} filter={{ search, type, limit }} />
              ) : (
                <Row device={device} site={site} />
              )}
            </li>
          ))}
        </ul>
      )}
      {devices.length === limit && limit < MOST && (
        <>
          <LeftOut shown={rows.length} />
          <Sentinel key={limit} onVisible={() => setLimit(Math.min(limit * 2, MOST))} />
        </>
      )}
      {devices.length >= MOST && <Empty title={t.devices.tooMany}>{t.devices.refine}</Empty>}
    </>
  );
}

/** Devices of several sites that have one name get a row each. `site` is empty where the name is enough. */
function rowsOf(devices: Device[], chosen: string): { device: Device; site: string }[] {
  return devices.flatMap((device, at) => {
    const sites = atEachSite(device, chosen).map(({ site }) => site);
    const hasNamesake = [devices[at - 1], devices[at + 1]].some((other) => other?.device_id === device.device_id);
    const needsSite = sites.length > 1 || hasNamesake;
    return (needsSite ? sites : [chosen]).map((site) => ({ device, site }));
  });
}

/** The row of a name that several sites have combines their devices, so each takes its facts from the list of its site. */
function Namesake({ name, site, filter }: { name: string; site: string; filter: Params }) {
  const { data } = useShared<Answer>(path(['devices'], { ...filter, site }), SLOW_MS);
  const own = data?.devices.find(({ device_id }) => device_id === name);
  return <Row device={{ ...own, device_id: name, sites: [site] }} site={site} />;
}

/** The model of the plant does not describe a device with a `site`. */
function Row({ device, site }: { device: Device; site: string }) {
  const name = device.device_id;
  const label = site ? name : labelOf(name);
  const shownSite = site || device.sites?.[0];
  const places = site ? [] : around(name).map(labelOf);
  const facts = [shownSite && t.sites.at(shownSite), label !== name && name, device.type, ...places];
  return (
    <a href={href(['devices', name], { site })}>
      <DeviceState device={device} />
      <Name text={label} />
      <small class="type">{[...facts, device.registry?.place].filter(Boolean).join(' · ')}</small>
      <small class="end">
        <LastEvent device={device} />
      </small>
    </a>
  );
}

interface SearchProps {
  text: string;
  onSearch: (text: string) => void;
  onMove: (step: number) => void;
  onOpen: () => void;
}

/** Searches when typing pauses. The arrow keys choose a device, and Enter opens it. */
function SearchField({ text, onSearch, onMove, onOpen }: SearchProps) {
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  const field = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (matchMedia('(pointer: fine)').matches) field.current?.focus();
    return () => clearTimeout(timer.current);
  }, []);
  const search = () => {
    const wanted = field.current?.value.trim() ?? '';
    if (wanted !== text) onSearch(wanted);
  };
  const input = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(search, TYPING_MS);
  };
  const press = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) {
      event.preventDefault();
      onMove(step);
    } else if (event.key === 'Enter') {
      clearTimeout(timer.current);
      search();
      onOpen();
    }
  };
  return (
    <label class="search">
      <Icon name="search" />
      <input
        ref={field}
        type="search"
        placeholder={t.devices.search}
        aria-label={t.devices.search}
        defaultValue={text}
        onInput={input}
        onKeyDown={press}
        spellcheck={false}
        autoCapitalize="none"
      />
    </label>
  );
}

/** Asks for more rows when the end of the list is near. */
function Sentinel({ onVisible }: { onVisible: () => void }) {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const observer = new IntersectionObserver(
      (entries) => entries.some((entry) => entry.isIntersecting) && onVisible(),
      {
        rootMargin: '600px',
      },
    );
    if (element.current) observer.observe(element.current);
    return () => observer.disconnect();
  }, []);
  return (
    <div ref={element} class="on-screen">
      <Loading />
    </div>
  );
}
