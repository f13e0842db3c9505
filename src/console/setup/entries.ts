// The entries of the site's configuration, and the keys that their forms show first.

import { get, path, send } from '../api';
import { reloadPlant } from '../plant/model';
import type * as Api from '../schemas';
import { session } from '../session';
import type { JsonObject, Narrowed } from '../types';

export type Entry = Narrowed<Api.Entry, { value: JsonObject }>;

export const GROUPS = {
  in: ['sources', 'topics', 'formats', 'device_types', 'schemas'],
  plant: ['places', 'machines', 'computed', 'streams', 'shifts', 'holidays', 'reasons'],
  out: ['receivers', 'reports', 'sinks'],
  people: ['users', 'roles', 'blocked'],
};

/** Their edits hold from a date, so that earlier shifts keep their figures. */
export const DATED = ['places', 'machines', 'shifts', 'holidays', 'reasons'];

/** By kind, or by the key of a list. Required keys and those with a value are shown too. */
export const FIRST: Record<string, string> = {
  sources: 'name url listen unit_id rack slot every security login folders registers variables tags topics',
  registers: 'name address table type order scale unit',
  variables: 'name address type scale unit',
  tags: 'name address count scale unit',
  topics: 'preset pattern device metric',
  formats: 'name message',
  schema_registry: 'url login',
  device_types: 'name devices schema trial',
  schemas: 'name version metrics',
  metrics: 'label type unit decimals min max target low high',
  states: 'label kind',
  places: 'name label kind place lead main_meter from',
  machines:
    'name label place type parameters state pieces scrap energy energy_unit cycle target short_stop max_gap product order from cycles metrics states attributes contacts',
  location: 'latitude longitude',
  near: 'latitude longitude meters',
  dashboard: 'kind title device metric place figure width height',
  rules: 'name when for severity message',
  computed: 'name devices expr unit',
  streams: 'name from join where set into since',
  shifts: 'name label hours breaks places dates from days',
  holidays: 'name first last places',
  reasons: 'name label kind places',
  receivers: 'name url format token server port tls user password from to language min_severity places',
  reports: 'name receiver every place after decimal_comma',
  sinks: 'name target topic table region login classes plant',
  login: 'user password',
  users: 'name role places publish subscribe',
  roles: 'name like places routes publish subscribe',
};

export const nameOf = ({ name, pattern, preset }: JsonObject, kind: string): string =>
  String((kind === 'topics' ? (pattern ?? preset) : name) ?? '');

/** What an edit of this entry begins with. It is empty if the node that responds has no such entry. */
export function baseOf(entries: Entry[], kind: string, name: string): JsonObject {
  const isHere = ({ from, nodes }: Entry) => from === 'site' || nodes.includes(session.value?.node?.name ?? '');
  return entries.find((entry) => entry.kind === kind && entry.name === name && isHere(entry))?.value ?? {};
}

export async function storedValue(kind: string, name: string): Promise<JsonObject> {
  const { entries } = await get<{ entries: Entry[] }>(path(['site', 'config', kind]));
  return baseOf(entries, kind, name);
}

interface Options {
  isTrial?: boolean;
  coversPast?: boolean | undefined;
  /** That of the user when it was loaded. */
  secretVersion?: string | null | undefined;
}

/**
 * `null` removes the entry. `base` is the entry as it was loaded, and empty for a new one. The node keeps what other users have
 * changed since then, or refuses. Without a base, the value replaces any other.
 */
export async function change(
  kind: string,
  name: string,
  value: object | null,
  base: JsonObject | undefined,
  { isTrial = false, coversPast, secretVersion }: Options = {},
): Promise<Api.Applied> {
  const changes = [{ kind, name, value, base, secret_version: secretVersion }];
  const applied = await send<Api.Applied>('POST', '/v1/site/config', {
    changes,
    dry_run: isTrial,
    covers_past: coversPast,
  });
  if (!isTrial) await reloadPlant();
  return applied;
}
