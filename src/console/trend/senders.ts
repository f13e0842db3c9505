// Finds the devices behind a row of a trend, and what their tag is.
import { get, path } from '../api';
import { findDevice, isCloud } from '../parts/other-sites';
import { courseOf, machineOf, machinesIn, unitFor } from '../plant/model';
import type * as Api from '../schemas';
import { can, isLimited } from '../session';
import { atEachSite, type Sited } from '../sited';
import type { Device, Devices, Reading } from '../types';
import { AS_STATES, isNamedIn, type Row, scopeOf } from './address';
import { isState, usefulTags } from './tags';

/** A request for values names at most so many. */
const DEVICES_MAX = 200;
/** Each description is a request. The further devices of a row count like its first. */
const DESCRIBED_MAX = 8;
/** In a cloud, the values of each device are a request. The further devices of a row have the common unit of their tag. */
const OF_SITES_MAX = 40;

/** A device that has the tag of a row. */
export interface Sender extends Sited {
  unit: string;
  isState: boolean;
}

export interface Resolved {
  row: Row;
  senders: Sender[];
  /** All tags of the devices of the row. */
  tags: string[];
  /** The row may have further devices, which were not looked at. */
  isCut: boolean;
}

/** The device of a row that names exactly one. */
export function onlyDeviceOf({ of }: Pick<Row, 'of'>): string | undefined {
  const { kind, name } = scopeOf(of);
  if (kind === 'place') return machineOf(name)?.name;
  return kind === 'device_id' && !/[,*]/.test(name) ? name : undefined;
}

export const rowOf = (device: string, metric: string, by = 'device'): Row => ({
  metric,
  of: machineOf(device) ? `place:${device}` : device,
  by,
});

/** The useful tags of a machine or another device, and its state. */
export async function rowsOfMachine(device: string, first = ''): Promise<Row[]> {
  const machine = machineOf(device);
  const values = (await valuesOf([device])).get(device) ?? [];
  const rows = usefulTags(machine, values, first).map((metric) => rowOf(device, metric));
  const course = machine ? courseOf(machine) : values.find(({ value }) => typeof value !== 'number')?.metric;
  if (!course) return rows;
  const value = values.find(({ metric }) => metric === course)?.value;
  if (!isState(course, value, machine)) return [...rows, rowOf(device, course, AS_STATES)];
  return [...rows.filter(({ metric }) => metric !== course), rowOf(device, course)];
}

/** Rows of the same devices share their requests. */
export async function resolve(rows: Row[], signal: AbortSignal): Promise<Resolved[]> {
  const listOf = once((of) => devicesOf(of, signal));
  if (isCloud()) return resolveInCloud(rows, listOf, signal);
  const valuesIn = once(async (of) => {
    const { devices } = await listOf(of);
    return valuesOf(
      devices.map(({ device_id }) => device_id),
      signal,
    );
  });
  const describe = once((device) => get<Api.DescribedDevice>(path(['devices', device, 'description']), signal));
  const resolveRow = async (row: Row): Promise<Resolved> => {
    const { metric } = row;
    const values = await valuesIn(row.of);
    const readingOf = (device: string) => values.get(device)?.find((reading) => reading.metric === metric);
    const devices = [...values.keys()].filter((device) => readingOf(device) || machineOf(device)?.state === metric);
    const numeric = devices.filter((device) => typeof readingOf(device)?.value === 'number');
    const described = isLimited() ? [] : await Promise.all(numeric.slice(0, DESCRIBED_MAX).map(describe));
    const senders = devices.map((device): Sender => {
      const reading = readingOf(device);
      const { description } = described.find(({ device_id }) => device_id === device) ?? described[0] ?? {};
      const kind = description?.metrics?.[metric]?.kind;
      const isBand = row.by === AS_STATES || isState(metric, reading?.value, machineOf(device), kind);
      return { site: '', device, unit: unitFor(device, reading), isState: isBand };
    });
    const tags = [...values.values()].flat().map((reading) => reading.metric);
    return { row, senders, tags: [...new Set(tags)].sort(), isCut: (await listOf(row.of)).isCut };
  };
  return Promise.all(rows.map(resolveRow));
}

/** A cloud draws no bands, so it needs only the units. */
function resolveInCloud(rows: Row[], listOf: (of: string) => Promise<Listed>, signal: AbortSignal) {
  const readingsAt = async ({ site, device }: Sited) => {
    const latest = await findDevice<{ values: Reading[] }>(path(['devices', device, 'values'], { site }), signal);
    return { site, device, values: latest?.values ?? [] };
  };
  const withSites = async (device: Device) =>
    atEachSite(
      device.sites ? device : ((await findDevice<Device>(path(['devices', device.device_id]), signal)) ?? device),
    );
  const valuesIn = once(async (of) => {
    const { devices } = await listOf(of);
    const sited = await Promise.all(devices.slice(0, OF_SITES_MAX).map(withSites));
    return Promise.all(sited.flat().slice(0, OF_SITES_MAX).map(readingsAt));
  });
  const resolveRow = async (row: Row): Promise<Resolved> => {
    const senders = (await valuesIn(row.of)).flatMap(({ site, device, values }): Sender[] => {
      const reading = values.find(({ metric }) => metric === row.metric);
      return reading ? [{ site, device, unit: unitFor(device, reading, site), isState: false }] : [];
    });
    return { row, senders, tags: [], isCut: (await listOf(row.of)).isCut };
  };
  return Promise.all(rows.map(resolveRow));
}

function once<T>(load: (key: string) => Promise<T>): (key: string) => Promise<T> {
  const started = new Map<string, Promise<T>>();
  return (key) => {
    const loading = started.get(key) ?? load(key);
    started.set(key, loading);
    return loading;
  };
}

interface Listed {
  devices: Device[];
  isCut: boolean;
}

const named = (names: string[]): Listed => ({
  devices: names.map((device_id) => ({ device_id })),
  isCut: names.length > DEVICES_MAX,
});

async function devicesOf(of: string, signal: AbortSignal): Promise<Listed> {
  const { kind, name } = scopeOf(of);
  if (kind === 'place') return named(machinesIn(name).map((machine) => machine.name));
  const names = name.split(',').map((one) => one.trim());
  if (kind === 'device_id' && !name.includes('*')) return named(names.filter(Boolean));
  const filter = kind === 'type' ? { type: name } : { search: names.length === 1 ? name.split('*')[0] : '' };
  const { devices } = await get<Devices>(path(['devices'], { ...filter, limit: DEVICES_MAX }), signal);
  const isCut = devices.length >= DEVICES_MAX;
  if (kind === 'type') return { devices, isCut };
  const machines = named(machinesIn('').map((machine) => machine.name)).devices;
  const all = new Map([...machines, ...devices].map((device) => [device.device_id, device]));
  const matching = [...all.values()].filter(({ device_id }) => isNamedIn(name, device_id));
  return { devices: matching, isCut: isCut || matching.length > DEVICES_MAX };
}

export const knowsStates = (): boolean => !isCloud() && can('plant');

async function valuesOf(devices: string[], signal?: AbortSignal): Promise<Map<string, Reading[]>> {
  if (devices.length === 0 || !knowsStates()) return new Map();
  const query = new URLSearchParams(devices.slice(0, DEVICES_MAX).map((device) => ['device', device]));
  type Values = { devices: { device_id: string; values: Reading[] }[] };
  const response = await get<Values>(`/v1/plant/values?${query}`, signal);
  return new Map(response.devices.map(({ device_id, values }) => [device_id, values]));
}
