// All devices: search by a part of the name, filter by type, open with the keyboard.

import { useEffect, useRef, useState } from 'preact/hooks';
import { path } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { overview } from '../node';
import { Ago, Empty, Loading, Name, Problem } from '../parts/basics';
import { DeviceState } from '../parts/device-state';
import { Icon } from '../parts/icon';
import { SiteChoice } from '../parts/site-choice';
import { useDeviceTypes } from '../parts/types';
import { around, labelOf, plant } from '../plant/model';
import { go, href, route, setParams } from '../router';
import { t } from '../texts';
import type { Devices as Answer, Device } from '../types';

const FIRST = 100;
const MOST = 10_000;
const TYPING_MS = 150;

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
    limit > FIRST ? 30_000 : 5000,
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
        {!site && types.length > 0 && (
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
          {rows.map(({ device, site }, at) =>
            site ? (
              <RowOfSite key={`${site}/${device.device_id}`} device={device} site={site} isChosen={at === chosen} />
            ) : (
              <Row key={device.device_id} device={device} isChosen={at === chosen} />
            ),
          )}
        </ul>
      )}
      {devices.length === limit && limit < MOST && (
        <Sentinel key={limit} onVisible={() => setLimit(Math.min(limit * 2, MOST))} />
      )}
      {devices.length >= MOST && <Empty title={t.devices.tooMany}>{t.devices.refine}</Empty>}
    </>
  );
}

/** Devices of several sites that have one name get a row each. `site` is empty where the name is enough. */
function rowsOf(devices: Device[], chosen: string): { device: Device; site: string }[] {
  return devices.flatMap((device, at) => {
    const sites = device.sites ?? [];
    const hasNamesake = [devices[at - 1], devices[at + 1]].some((other) => other?.device_id === device.device_id);
    const needsSite = sites.length > 1 || (sites.length === 1 && hasNamesake);
    return (needsSite ? sites : [chosen]).map((site) => ({ device, site }));
  });
}

const RowOfSite = ({ device, site, isChosen }: { device: Device; site: string; isChosen: boolean }) => (
  <li class={isChosen ? 'chosen' : ''}>
    <a href={href(['devices', device.device_id], { site })}>
      <Name text={device.device_id} />
      <small class="end">{t.sites.at(site)}</small>
    </a>
  </li>
);

const Row = ({ device, isChosen }: { device: Device; isChosen: boolean }) => (
  <li class={isChosen ? 'chosen' : ''}>
    <a href={href(['devices', device.device_id])}>
      <DeviceState device={device} />
      <Name text={labelOf(device.device_id)} />
      <small class="type">
        {[
          labelOf(device.device_id) !== device.device_id && device.device_id,
          device.type,
          ...around(device.device_id).map(labelOf),
          device.registry?.place,
        ]
          .filter(Boolean)
          .join(' · ')}
      </small>
      <small class="end">
        <Ago at={device.accepted === 0 ? null : device.last_seen} />
      </small>
    </a>
  </li>
);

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
    <div ref={element}>
      <Loading />
    </div>
  );
}
