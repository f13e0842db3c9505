// Loads the curves and the bands of a trend. A row that fails or is empty leaves a note, and the others are drawn.
import { get, getUnnoted, path } from '../api';
import { DAY, parseDuration, SECOND, unitOf } from '../format';
import { loadMean } from '../mean';
import type { Line } from '../parts/chart';
import { isCloud } from '../parts/other-sites';
import { labelOf, machineOf, metricLabel } from '../plant/model';
import type { Report, Source, Timeline } from '../plant/types';
import { numbers, stepsOf, withGaps } from '../points';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { Points } from '../types';
import { noteWarnings } from '../warnings';
import { zone } from '../zone';
import { AS_STATES, type Comparison, type Row, type Span, scopeOf } from './address';
import { daysBack, moved, shiftBack } from './earlier';
import { onlyDeviceOf, type Resolved } from './senders';

const STEPS = 300;
const CURVES_MAX = 40;
const BANDS_MAX = 12;
/** The node's name for the series of the devices that have no type. */
const WITHOUT_TYPE = '(no type)';
/** The previous shift is searched in so many days. The second search covers a shutdown. */
const SHIFT_SEARCH_DAYS = [2, 21];

export interface Curve extends Line {
  /** A curve of several devices has none, nor has that of a name that several sites share. */
  source: Source | undefined;
  earlier: Line['points'] | undefined;
}

export interface Band extends Source {
  name: string;
  timeline: Timeline;
  earlier: Timeline | undefined;
}

interface Part {
  curves: Curve[];
  bands: Band[];
  notes: string[];
  errors: Error[];
  isCorrected: boolean;
  /** A curve has the mean of readings, because that over time would have taken too long. */
  isUnweighted: boolean;
}

export interface Drawing extends Part {
  /** How much earlier the compared time is, or 0. */
  backMs: number;
}

export interface Wanted {
  resolved: Resolved[];
  range: Span;
  /** Unset for the mean over time wherever that is fast. */
  aggregate: string | undefined;
  /** For the tags whose devices are not known. */
  units: Map<string, string> | undefined;
  comparison: Comparison | undefined;
  /** The time whose shift or day is compared. */
  anchor: number;
}

type Context = Wanted & { backMs: number; signal: AbortSignal };

const NOTHING: Part = { curves: [], bands: [], notes: [], errors: [], isCorrected: false, isUnweighted: false };
const failed = (error: Error): Part => ({ ...NOTHING, errors: [error] });

export async function loadDrawing(wanted: Wanted, signal: AbortSignal): Promise<Drawing> {
  const parts: Part[] = [];
  const back = await backOf(wanted, signal).catch((error: Error) => error);
  if (back instanceof Error) parts.push(failed(back));
  if (back === undefined) parts.push({ ...NOTHING, notes: [t.trend.noShift] });
  const context = { ...wanted, backMs: typeof back === 'number' ? back : 0, signal };
  const states = wanted.resolved.flatMap(({ row, senders }) =>
    senders.filter(({ isState }) => isState).map(({ device }) => ({ device, metric: row.metric })),
  );
  const loading = [
    ...wanted.resolved.map((resolved) => loadCurves(resolved, context)),
    ...states.slice(0, BANDS_MAX).map((source) => loadBand(source, context)),
  ];
  parts.push(...(await Promise.all(loading.map((part) => part.catch(failed)))));
  const curves = parts.flatMap((part) => part.curves);
  const notes = parts.flatMap((part) => part.notes);
  for (const { row, senders, isCut } of wanted.resolved) {
    if (isCut && senders.some(({ isState }) => isState)) notes.push(t.trend.truncated(groupName(row, '')));
  }
  if (curves.length > CURVES_MAX) notes.push(t.explore.tooMany(CURVES_MAX, curves.length));
  if (states.length > BANDS_MAX) notes.push(t.trend.tooManyBands(BANDS_MAX, states.length));
  return {
    curves: curves.slice(0, CURVES_MAX),
    bands: parts.flatMap((part) => part.bands),
    notes: [...new Set(notes)],
    errors: parts.flatMap((part) => part.errors),
    isCorrected: parts.some((part) => part.isCorrected),
    isUnweighted: parts.some((part) => part.isUnweighted),
    backMs: context.backMs,
  };
}

/** The node knows the calendar of a machine, with its holidays and its edits. */
async function backOf({ comparison, anchor, resolved }: Wanted, signal: AbortSignal): Promise<number | undefined> {
  if (!comparison) return 0;
  if (comparison !== 'shift') return daysBack(anchor, comparison === 'day' ? 1 : 7, zone.value);
  const place = resolved.flatMap(({ senders }) => senders).find(({ device }) => machineOf(device))?.device;
  const end = Math.round(anchor) + 1;
  for (const days of SHIFT_SEARCH_DAYS) {
    const start = end - days * DAY;
    const { periods } = await get<Report>(path(['plant', 'report'], { place, start, end, by: 'shift' }), signal);
    const starts = periods.map((period) => period.start).filter((time) => time > start);
    const back = shiftBack(anchor, starts);
    if (back !== undefined) return back;
  }
  return undefined;
}

const limitsOf = ({ from, to }: Span, backMs = 0) => ({
  start: Math.round(from - backMs),
  end: Math.round(to - backMs),
});

const stepsIn = ({ from, to }: Span) => stepsOf(from, to, STEPS, zone.value);

export function queryOf(row: Row, range: Span, aggregate: string, backMs = 0): string {
  const { kind, name } = scopeOf(row.of);
  const by = onlyDeviceOf(row) || row.by === AS_STATES ? 'device' : row.by;
  const steps = stepsIn(range);
  return path(['query'], { [kind]: name, metric: row.metric, by, aggregate, ...steps, ...limitsOf(range, backMs) });
}

/** The warnings about the earlier time must not replace those of the same request about the present one. */
async function getEarlier<T>(url: string, { backMs, signal }: Context): Promise<T | undefined> {
  if (backMs === 0) return undefined;
  const body = await getUnnoted<T>(url, signal);
  noteWarnings(`earlier:${url}`, body);
  return body;
}

const tagName = ({ device, metric }: Source): string => `${labelOf(device)} · ${metricLabel(device, metric)}`;

async function loadBand(source: Source, context: Context): Promise<Part> {
  const { device, metric } = source;
  const url = (backMs: number) => path(['devices', device, 'timeline'], { metric, ...limitsOf(context.range, backMs) });
  const [timeline, earlier] = await Promise.all([
    get<Timeline>(url(0), context.signal),
    getEarlier<Timeline>(url(context.backMs), context),
  ]);
  return {
    ...NOTHING,
    bands: [{ ...source, name: tagName(source), timeline, earlier }],
    notes: timeline.thinned || earlier?.thinned ? [t.plant.thinned] : [],
    isCorrected: Boolean(timeline.corrections?.length),
  };
}

async function loadCurves(resolved: Resolved, context: Context): Promise<Part> {
  const { range, backMs } = context;
  const measured = resolved.senders.filter(({ isState }) => !isState);
  const hasStates = measured.length < resolved.senders.length;
  if (hasStates && measured.length === 0) return NOTHING;
  // The codes of a state must not enter the mean of the other devices.
  const row = hasStates ? { ...resolved.row, of: measured.map(({ device }) => device).join() } : resolved.row;
  if (row.by === AS_STATES) return { ...NOTHING, notes: [t.trend.noValues(groupName(row, ''))] };
  const { aggregate, answer: present } = await loadPresent(row, resolved.isCut, context);
  const earlier = await getEarlier<Api.QueryAnswer>(queryOf(row, range, aggregate, backMs), context);
  const only = onlyDeviceOf(row);
  const presentLines = linesOf(present, only);
  const earlierLines = linesOf(earlier, only);
  const names = [...new Set([...presentLines.keys(), ...earlierLines.keys()])];
  const stepMs = parseDuration(stepsIn(range).step) ?? SECOND;
  const notes = present.truncated || earlier?.truncated ? [t.trend.truncated(groupName(row, ''))] : [];
  if (names.length === 0) notes.push(t.trend.noValues(groupName(row, '')));
  const isUnweighted = names.length > 0 && aggregate === 'mean' && !context.aggregate;
  if (isUnweighted) notes.push(t.trend.unweighted(groupName(row, '')));
  const curves = names.map((series): Curve => {
    const isOfDevice = only !== undefined || row.by === 'device';
    const tag = isOfDevice ? { device: series, metric: row.metric } : undefined;
    // A cloud names a device `site/name` if several sites have the name. Dashboards and pins have no sites.
    const isNamesake = isCloud() && series.includes('/') && !measured.some(({ device }) => device === series);
    const source = isNamesake ? undefined : tag;
    const namesSeries = names.length > 1 || (row.of === '*' && series !== WITHOUT_TYPE);
    const name = tag ? tagName(tag) : groupName(row, namesSeries ? series : '');
    const senders = measured.filter(({ site, device }) =>
      isOfDevice ? [device, `${site}/${device}`].includes(series) : row.by !== 'site' || site === series,
    );
    const units = [...new Set(senders.map(({ unit }) => unit))];
    const hasUnit = units.length <= 1 && aggregate !== 'count';
    const unit = hasUnit ? (units[0] ?? unitOf(context.units?.get(row.metric))) : '';
    const before = earlierLines.get(series);
    if (units.length > 1) notes.push(t.trend.mixedUnits(name));
    if (!presentLines.has(series)) notes.push(t.trend.noValues(name));
    if (earlier && !before) notes.push(t.trend.noEarlier(name));
    const { known } = present.series?.find((one) => one.name === series) ?? present;
    if (aggregate === 'time_mean' && known?.includes(0)) notes.push(t.trend.held(name));
    const points = presentLines.get(series) ?? [];
    return { name, unit, source, points, earlier: before && moved(before, backMs, stepMs) };
  });
  return { ...NOTHING, curves, notes, isUnweighted, isCorrected: Boolean(present.corrections?.length) };
}

/** A mean over time takes the node a millisecond for each selected device, also for those without the tag. */
async function loadPresent(row: Row, hasManyDevices: boolean, context: Context) {
  const load = (aggregate: string) => get<Api.QueryAnswer>(queryOf(row, context.range, aggregate), context.signal);
  const aggregate = context.aggregate ?? (hasManyDevices ? 'mean' : undefined);
  return aggregate ? { aggregate, answer: await load(aggregate) } : loadMean(load);
}

/** The series that have numbers, by name. */
function linesOf(response: Api.QueryAnswer | undefined, only: string | undefined): Map<string, Line['points']> {
  const lines = new Map<string, Line['points']>();
  for (const { name = only ?? '', points = [] } of response?.series ?? [{ points: response?.points ?? [] }]) {
    const drawn = withGaps(numbers({ points } as Points));
    if (drawn.length > 0) lines.set(name, drawn);
  }
  return lines;
}

/** `series` is the device type or the site of a curve. */
function groupName(row: Row, series: string): string {
  const only = onlyDeviceOf(row);
  if (only) return tagName({ device: only, metric: row.metric });
  const own = row.by === 'none' ? '' : series;
  const scope = row.of === '*' ? '' : labelOf(scopeOf(row.of).name);
  const devices = [scope, own].filter(Boolean).join(' · ') || t.explore.allDevices;
  return `${devices} · ${row.metric}`;
}
