// The model of the plant: what machines and metrics are called, and how their values are written.
import { computed, effect, signal } from '@preact/signals';
import { type ApiError, needsLogin } from '../api';
import { fixed, MINUTE, parseDuration, scalar, unitOf } from '../format';
import { stateName } from '../languages/keywords';
import { polled } from '../loaded';
import { can } from '../session';
import type { Reading, Scalar } from '../types';
import type { Machine, Place, Plant, Reason } from './types';

const EVERY_MS = 5000;

export const plant = signal<Plant | undefined>(undefined);
export const plantError = signal<ApiError | undefined>(undefined);
export let reloadPlant = async (): Promise<void> => {};

/** The model has the time zone and the units. */
export const awaitsPlant = (): boolean => can('plant') && !plant.value && !plantError.value;

export function watchPlant(): void {
  effect(() => {
    if (!can('plant')) plant.value = undefined;
    if (!can('plant') || needsLogin.value) return;
    const take = (answer: Plant) => {
      if (JSON.stringify(answer) !== JSON.stringify(plant.peek())) plant.value = answer;
    };
    const poll = polled('/v1/plant', EVERY_MS, take, (error) => {
      plantError.value = error;
    });
    reloadPlant = poll.now;
    return poll.stop;
  });
}

const machines = computed(() => new Map(plant.value?.machines.map((machine) => [machine.name, machine])));

export const machineOf = (device: string): Machine | undefined => machines.value.get(device);

export const partOf = (name: string): Place | undefined =>
  machineOf(name) ?? plant.value?.places.find((place) => place.name === name);

export const everyPart = (): Place[] => [...(plant.value?.places ?? []), ...(plant.value?.machines ?? [])];
export const labelOf = (name: string): string => partOf(name)?.label ?? name;

/** The places around a machine or a place, the outermost first. */
export function around(name: string): string[] {
  const { place = '' } = partOf(name) ?? {};
  return partOf(place) ? [...around(place), place] : [];
}

/** An empty `place` is the site. */
export const machinesIn = (place: string): Machine[] =>
  plant.value?.machines.filter(({ name }) => ['', name, ...around(name)].includes(place)) ?? [];

/** All places and machines, each after the one that it is in. */
export const parts = (): [string, string][] =>
  everyPart()
    .map(({ name }): [string, string] => [name, [...around(name), name].map(labelOf).join(' / ')])
    .sort(([, a], [, b]) => a.localeCompare(b, undefined, { numeric: true }));

/** The machine that sets the pace of a place. The lead of an area can be a line. */
export function leadOf(name: string): Machine | undefined {
  const { lead } = partOf(name) ?? {};
  return machineOf(name) ?? (lead && around(lead).includes(name) ? leadOf(lead) : undefined);
}

/** The listed reasons that apply to a machine. */
export function reasonsFor(device: string): Reason[] {
  const own = [device, ...around(device)];
  const applies = ({ places = [] }: Reason) => places.length === 0 || places.some((place) => own.includes(place));
  return plant.value?.reasons?.filter(applies) ?? [];
}

/** The metric that tells whether a machine runs. Without a state, that is its counter if it has a cycle. */
export const courseOf = ({ state, pieces, cycle, cycles }: Machine): string | undefined =>
  state ?? ((cycle ?? cycles) ? pieces : undefined) ?? undefined;

export function isCourse(device: string, metric: string | undefined): boolean {
  const machine = machineOf(device);
  return machine !== undefined && metric !== undefined && courseOf(machine) === metric;
}

/** Whether a metric is the state of its machine, and no measurement with a threshold. */
export function isCoded(device: string, metric: string): boolean {
  const { state, states = {} } = machineOf(device) ?? {};
  return state === metric && !Object.keys(states).some((key) => /^[<>]/.test(key));
}

export const hasProducts = (machine: Machine): boolean =>
  Boolean(machine.product ?? machine.cycles ?? machine.per_stroke_of);

export const metricLabel = (device: string, metric: string): string =>
  machineOf(device)?.metrics?.[metric]?.label ?? metric;

/** The unit of a tag on every page and in exports. The model does not describe a device with a `site`. */
export function unitFor(device: string, tag: Pick<Reading, 'metric' | 'unit'> | undefined, site = ''): string {
  if (!tag) return '';
  const machine = site ? undefined : machineOf(device);
  const ofMeter = machine?.energy === tag.metric ? machine.energy_unit : undefined;
  return unitOf(machine?.metrics?.[tag.metric]?.unit ?? ofMeter ?? tag.unit);
}

export function written(device: string, metric: string, value: Scalar): string {
  const machine = machineOf(device);
  const decimals = machine?.metrics?.[metric]?.decimals;
  const state = machine?.state === metric ? machine.states?.[String(value)]?.label : undefined;
  if (machine?.state === metric && typeof value === 'string') return state ?? stateName(value);
  return state ?? (typeof value === 'number' && decimals !== undefined ? fixed(value, decimals) : scalar(value));
}

export const gapOf = (device: string): number => parseDuration(machineOf(device)?.max_gap ?? '') ?? 5 * MINUTE;

export const isStale = (device: string, reading: Reading, now: number): boolean =>
  reading.quality === 'bad' || now - reading.time > gapOf(device);
