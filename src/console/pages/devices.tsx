// All devices: search by a part of the name, filter by type, open with the keyboard.

import { useEffect, useRef, useState } from 'preact/hooks';
import { path } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { overview } from '../node';
import { Ago, Empty, Loading, Name, Problem } from '../parts/basics';
import { DeviceState } from '../parts/device-state';
import { Icon } from '../parts/icon';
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
  const [limit, setLimit] = useState(FIRST);
  const [chosen, setChosen] = useState(-1);
  const [isOpening, setOpening] = useState(false);
  const { data, error, isCurrent } = useLoaded<Answer>(
    path(['devices'], { search, type, place, limit, sources: 'true' }),
    limit > FIRST ? 30_000 : 5000,
  );
  const devices = data?.devices ?? [];
  // The overview counts only the devices of this node.
  const isOfPeers = devices.some(({ home }) => home && home !== overview.value?.name);
  // A list that is not cut has all matches, and without a search all devices match.
  const all = search || type || place || isOfPeers ? undefined : overview.value?.devices.known;
  const matches = data && (devices.length < limit ? devices.length : all);
  const types = useDeviceTypes(devices);
  const list = useRef<HTMLUListElement>(null);

  const change = (name: string, value: string) => {
    setParams({ [name]: value });
    setLimit(FIRST);
    setChosen(-1);
  };
  const move = (step: number) => {
    const next = Math.min(Math.max(chosen + step, 0), devices.length - 1);
    setChosen(next);
    list.current?.children[next]?.scrollIntoView({ block: 'nearest' });
  };
  // Enter opens the match of what is in the field, also before the answer to it has arrived.
  useEffect(() => {
    const device = devices[Math.max(chosen, 0)];
    if (!isOpening || !isCurrent) return;
    setOpening(false);
    if (device) go(['devices', device.device_id]);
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
        {Boolean(plant.value?.places.length) && (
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
          {devices.map((device, at) => (
            <Row key={device.device_id} device={device} isChosen={at === chosen} />
          ))}
        </ul>
      )}
      {devices.length === limit && limit < MOST && (
        <Sentinel key={limit} onVisible={() => setLimit(Math.min(limit * 2, MOST))} />
      )}
      {devices.length >= MOST && <Empty title={t.devices.tooMany}>{t.devices.refine}</Empty>}
    </>
  );
}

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
