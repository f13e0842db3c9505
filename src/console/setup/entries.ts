// The entries of the site's configuration, and the keys that their forms show first.

import { send } from '../api';
import { reloadPlant } from '../plant/model';
import type * as Api from '../schemas';
import type { JsonObject, Narrowed } from '../types';

export type Entry = Narrowed<Api.Entry, { value: JsonObject }>;

export const GROUPS = {
  in: ['sources', 'topics', 'device_types', 'schemas'],
  plant: ['places', 'machines', 'computed', 'shifts', 'holidays', 'reasons'],
  out: ['receivers', 'reports', 'sinks'],
  people: ['users', 'roles', 'blocked'],
};

/** Their edits hold from a date, so that earlier shifts keep their figures. */
export const DATED = ['places', 'machines', 'shifts', 'holidays', 'reasons'];

/** By kind, or by the key of a list. Required keys and those with a value are shown too. */
export const FIRST: Record<string, string> = {
  sources: 'name url listen unit_id rack slot every security login folders registers variables topics',
  registers: 'name address table type order scale unit',
  variables: 'name address type scale unit',
  topics: 'preset pattern device metric',
  device_types: 'name devices schema',
  schemas: 'name version metrics',
  metrics: 'label type unit decimals min max target low high',
  states: 'label kind',
  places: 'name label kind place lead from',
  machines: 'name label place state pieces scrap cycle target short_stop max_gap product from cycles metrics states',
  computed: 'name devices expr unit',
  shifts: 'name label hours breaks places dates from days',
  holidays: 'name first last places',
  reasons: 'name label kind places',
  receivers: 'name url format token server port tls user password from to min_severity places',
  reports: 'name receiver every place after decimal_comma',
  sinks: 'name target topic table region login classes plant',
  login: 'user password',
  users: 'name role places publish subscribe',
  roles: 'name like places routes publish subscribe',
};

export const nameOf = ({ name, pattern, preset }: JsonObject, kind: string): string =>
  String((kind === 'topics' ? (pattern ?? preset) : name) ?? '');

/** `null` removes the entry. */
export async function change(kind: string, name: string, value: object | null, isTrial = false): Promise<void> {
  await send('POST', '/v1/site/config', { changes: [{ kind, name, value }], dry_run: isTrial });
  await reloadPlant();
}
