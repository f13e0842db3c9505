// Finds a dashboard: a saved one, or the one that the site, a place or a machine has by default.
import { t } from '../texts';
import { readingsOf, useValues } from './live';
import { courseOf, isCoded, labelOf, machineOf, machinesIn, partOf, plant } from './model';
import { STRIPS_MAX } from './tiles';
import type { Dashboard, Figure, Tile } from './types';

/** The name of the dashboard of the whole site. */
export const SITE = 'site';
const VALUES_MAX = 12;
const DEVICES_MAX = 200;

export const savedBoard = (name: string): Dashboard | undefined =>
  plant.value?.dashboards.find((board) => board.name === name);

/** Also keeps the values of its devices, or those of a `draft`, up to date. */
export function useBoard(name: string, draft?: Dashboard): Dashboard | undefined {
  const label = partOf(name) || name !== SITE ? labelOf(name) : t.plant.site;
  const found =
    draft ??
    savedBoard(name) ??
    (partOf(name) || name === SITE ? { name, tiles: standard(partOf(name) ? name : '') } : undefined);
  const tiles = found?.tiles ?? [];
  const strips = tiles.flatMap(({ kind, device, place = '' }) =>
    kind === 'timeline' && !device ? machinesIn(place).filter(courseOf).slice(0, STRIPS_MAX) : [],
  );
  const sources = [...tiles, ...tiles.flatMap(({ more = [] }) => more)];
  const devices = [machineOf(name)?.name, ...sources.map(({ device }) => device), ...strips.map(({ name }) => name)];
  useValues([...new Set(devices.flatMap((device) => device ?? []))].slice(0, DEVICES_MAX));
  return found && { label, ...found };
}

function standard(place: string): Tile[] {
  const [machines, own, of] = [machinesIn(place), machineOf(place), place ? { place } : {}];
  const states = machines.filter(courseOf).length;
  const counters = machines.filter(({ pieces }) => pieces).length;
  const cycles = machines.some((machine) => machine.cycle ?? machine.cycles);
  const figures: Figure[] = cycles ? ['oee', 'availability', 'performance', 'pieces'] : [];
  if (!cycles && states) figures.push('availability');
  if (!cycles && counters) figures.push('pieces');
  const named = place
    ? machines.flatMap(({ name, metrics = {} }) => Object.keys(metrics).map((metric) => ({ device: name, metric })))
    : [];
  const numbers = readingsOf(place).filter(({ metric, value }) => typeof value === 'number' && !isCoded(place, metric));
  const values = (named.length > 0 ? named : numbers.map(({ metric }) => ({ device: place, metric }))).slice(
    0,
    VALUES_MAX,
  );
  const tiles = inRows(figures.map((figure) => ({ kind: 'value', figure, ...of })));
  if (states)
    tiles.push({ kind: 'timeline', ...of, width: 12, height: Math.ceil((Math.min(states, STRIPS_MAX) + 3) / 4) });
  tiles.push(...inRows(values.map((value) => ({ kind: 'value', ...value }))));
  if (own && values[0]) tiles.push({ kind: 'chart', ...values[0], width: 12, height: 2 });
  if (figures[0]) tiles.push({ kind: 'bars', figure: figures[0], range: '2d', ...of, width: 6, height: 2 });
  return [...tiles, { kind: 'alerts', ...of, width: figures[0] ? 6 : 12, height: 2 }];
}

/** Four in a row. Those of the last one fill it. */
const inRows = (tiles: Tile[]): Tile[] =>
  tiles.map((tile, at) => ({ ...tile, width: 12 / Math.min(tiles.length - at + (at % 4), 4) }));
