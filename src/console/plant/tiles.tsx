// What each kind of tile shows.
import { useMemo } from 'preact/hooks';
import { path } from '../api';
import { HOUR, MINUTE, parseDuration, roughly, SECOND } from '../format';
import { Empty, Loading, Problem } from '../parts/basics';
import type { Span } from '../parts/chart';
import { href } from '../router';
import { hasOnlyPlaces } from '../session';
import { t } from '../texts';
import { Bars } from './bars';
import { Curve } from './curve';
import { caveat, FigureTable, figureOf, Legend, nameOf } from './figures';
import { nodeNow, readingsOf, useAfterFigures, useLast, useShared } from './live';
import { judgeFigure, marksOf } from './marks';
import { courseOf, isCoded, isStale, labelOf, machinesIn, metricLabel, written } from './model';
import { Notices } from './notices';
import { Strip, TimeAxis, useTimeline } from './strip';
import type { Report, Tile } from './types';
import { Large, Value } from './value';

export const STRIPS_MAX = 24;

/** It does not repeat the name of the `board`. */
export function titleOf(
  { kind, title, device, metric = '', more = [], place, figure = 'oee', by = 'shift' }: Tile,
  board: string,
): string {
  const names = {
    ...t.plant.kinds,
    value: t.plant.figures[figure],
    bars: t.plant.by(t.plant.figures[figure], by),
    table: t.plant.thisShift,
  };
  const sources = device ? [{ device, metric }, ...more] : [];
  const metrics = new Set(sources.map((source) => metricLabel(source.device, source.metric)));
  const what = device ? [...metrics].join(', ') : names[kind];
  const of = more.every((source) => source.device === device) && (device ?? place);
  return title ?? (of && of !== board ? `${labelOf(of)} · ${what}` : what);
}

export function Content({ tile }: { tile: Tile }) {
  const kinds = {
    value: tile.device ? Value : OfReport,
    chart: Curve,
    timeline: Strips,
    bars: OfReport,
    table: OfReport,
    alerts: Notices,
  };
  const Kind = kinds[tile.kind];
  const isDue = useAfterFigures();
  if (!isDue && (tile.kind === 'chart' || tile.kind === 'timeline')) return <Loading />;
  return <Kind {...tile} />;
}

function OfReport(tile: Tile) {
  const { kind, place = '', figure = 'oee', by, range = '7d' } = tile;
  // A wall has no one who knows that its login is limited.
  const isOnWall = location.hash.startsWith('#/wall/');
  const url = path(['plant', 'report'], { place, by, last: kind === 'bars' ? range : '' });
  const { data, error } = useShared<Report>(url, kind === 'bars' ? 5 * MINUTE : 5 * SECOND);
  if (error?.status) return <Problem error={error} />;
  if (!data) return <Loading />;
  if (isOnWall && !place && hasOnlyPlaces()) return <Empty title={t.plant.notOfSite} />;
  if (kind === 'bars') return <Bars report={data} figure={figure} marks={marksOf(tile)} params={{ place }} />;
  if (kind === 'table') return <FigureTable rows={data.rows} />;
  const [row] = data.rows;
  const verdict = judgeFigure(figure, row?.[figure] ?? null, marksOf(tile), !data.is_stored);
  return <Large text={figureOf(row, figure, 0)} verdict={verdict} note={caveat(row) || nameOf(data)} />;
}

const SILENT = '(silent)';

function Strips({ device, metric, place = '', range = '' }: Tile) {
  const span = useLast(parseDuration(range) ?? 8 * HOUR);
  const all = device
    ? [{ name: device, state: metric }]
    : machinesIn(place)
        .filter(courseOf)
        .map((machine) => ({ name: machine.name, state: courseOf(machine) }));
  if (all.length === 0) return <Empty title={t.plant.noFigures} />;
  return (
    <>
      <div class="strips" style={{ '--strips': String(Math.min(all.length, STRIPS_MAX)) }}>
        {all.slice(0, STRIPS_MAX).map(({ name, state = '' }) => (
          <OneStrip key={name} device={name} metric={state} {...span} />
        ))}
        <TimeAxis {...span} />
      </div>
      <footer>
        <small>
          {roughly(span.to - span.from)}
          {all.length > STRIPS_MAX && `, ${t.plant.more(all.length - STRIPS_MAX)}`}
        </small>
        <Legend />
      </footer>
    </>
  );
}

function OneStrip({ device, metric, ...span }: Span & { device: string; metric: string }) {
  const { data, error } = useTimeline(device, metric, span);
  const reading = readingsOf(device).find((of) => of.metric === metric);
  // A state that is sent only on change holds to the end of the strip.
  const isHeld = reading?.quality !== 'bad' && (data?.stays.at(-1)?.[1] ?? 0) >= span.to - MINUTE;
  const isKnown = reading && (isHeld || !isStale(device, reading, nodeNow.value));
  // A threshold, a counter or silence gives a state that is no reading.
  const last = isHeld ? data?.states[data.stays.at(-1)?.[2] ?? -1] : undefined;
  const sent = data?.states.find(({ value }) => value === String(reading?.value));
  const state = isKnown
    ? last?.value === SILENT
      ? last
      : (sent ?? (isCoded(device, metric) ? undefined : last))
    : undefined;
  const strip = useMemo(() => <Strip timeline={data} {...span} label={t.chart.label(metric, device)} />, [data, error]);
  return (
    <>
      <a href={href(['devices', device], { metric })}>{labelOf(device)}</a>
      {error?.status ? <Problem error={error} /> : strip}
      <b class={state?.kind === 'fault' ? 'bad' : ''}>
        {isKnown ? (state?.label ?? written(device, metric, reading.value)) : t.plant.times.no_data}
      </b>
    </>
  );
}
