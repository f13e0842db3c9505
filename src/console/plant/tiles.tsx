// What each kind of tile shows.
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import { path } from '../api';
import { HOUR, MINUTE, parseDuration, roughly, SECOND } from '../format';
import { Severe } from '../parts/alert-list';
import { Empty, Loading, Problem } from '../parts/basics';
import { Chart, type Span } from '../parts/chart';
import { href } from '../router';
import { deviceLines, type Lines } from '../series';
import { t } from '../texts';
import type { FoundAlerts } from '../types';
import { Bars, caveat, FigureTable, figureOf, Legend, nameOf } from './figures';
import { nodeNow, readingsOf, useLast, useShared } from './live';
import { isStale, labelOf, machineOf, machinesIn, metricLabel, unitFor, written } from './model';
import { Strip, useTimeline } from './strip';
import type { Report, Tile } from './types';

export const STRIPS_MAX = 24;

/** It does not repeat the name of the `board`. */
export function titleOf(
  { kind, title, device, metric = '', place, figure = 'oee', by = 'shift' }: Tile,
  board: string,
): string {
  const names = {
    ...t.plant.kinds,
    value: t.plant.figures[figure],
    bars: t.plant.by(t.plant.figures[figure], by),
    table: t.plant.thisShift,
  };
  const [of, what] = device ? [device, metricLabel(device, metric)] : [place, names[kind]];
  return title ?? (of && of !== board ? `${labelOf(of)} · ${what}` : what);
}

export function Content({ tile }: { tile: Tile }) {
  const kinds = {
    value: tile.device ? Value : OfReport,
    chart: Curve,
    timeline: Strips,
    bars: OfReport,
    table: OfReport,
    alerts: Alerts,
  };
  const Kind = kinds[tile.kind];
  return <Kind {...tile} />;
}

/** The text gets smaller instead of being cut. */
const Large = (props: { text: string; unit?: string; class?: string; children?: ComponentChildren }) => (
  <div class={`large ${props.class ?? ''}`}>
    <strong style={{ '--letters': String(Math.max(props.text.length + (props.unit?.length ?? 0) / 2 + 0.5, 6)) }}>
      {props.text} <span>{props.unit}</span>
    </strong>
    <small>{props.children}</small>
  </div>
);

function Value({ device = '', metric = '' }: Tile) {
  const reading = readingsOf(device).find((of) => of.metric === metric);
  if (!reading) return <Large text="–">{t.plant.times.no_data}</Large>;
  const [isOld, machine] = [isStale(device, reading, nodeNow.value), machineOf(device)];
  const isFault =
    machine?.state === metric && (machine.states?.[String(reading.value)]?.kind ?? reading.value) === 'fault';
  return (
    <Large
      text={written(device, metric, reading.value)}
      unit={unitFor(device, reading)}
      class={isOld ? 'stale' : isFault ? 'bad' : ''}
    >
      {reading.quality ? t.quality[reading.quality] : isOld && t.ago(roughly(nodeNow.value - reading.time))}
    </Large>
  );
}

function OfReport({ kind, place = '', figure = 'oee', by, range = '7d' }: Tile) {
  const url = path(['plant', 'report'], { place, by, last: kind === 'bars' ? range : '' });
  const { data, error } = useShared<Report>(url, kind === 'bars' ? 5 * MINUTE : 5 * SECOND);
  if (error?.status) return <Problem error={error} />;
  if (!data) return <Loading />;
  if (kind === 'bars') return <Bars periods={data.periods} figure={figure} place={place} />;
  if (kind === 'table') return <FigureTable rows={data.rows} />;
  return <Large text={figureOf(data.rows[0], figure, 0)}>{caveat(data.rows[0]) || nameOf(data)}</Large>;
}

function Curve({ device = '', metric = '', range = '' }: Tile) {
  const { from, to } = useLast(parseDuration(range) ?? HOUR);
  const [found, setFound] = useState<Lines | Error>();
  useEffect(() => {
    const loading = new AbortController();
    deviceLines(device, metric, from, to, loading.signal).then(
      setFound,
      (error) => loading.signal.aborted || setFound(error),
    );
    return () => loading.abort();
  }, [device, metric, from, to]);
  const unit = unitFor(
    device,
    readingsOf(device).find((of) => of.metric === metric),
  );
  const lines = useMemo(
    () => (found && 'lines' in found ? found.lines.map((line) => ({ ...line, unit })) : []),
    [found, unit],
  );
  if (found instanceof Error) return <Problem error={found} />;
  if (!found) return <Loading />;
  if (!lines[0]?.points.length) return <Empty title={t.chart.empty} />;
  return (
    <Chart label={t.chart.label(metric, device)} lines={lines} hasBand={found.hasBand} from={from} to={to} fills />
  );
}

function Strips({ device, metric, place = '', range = '' }: Tile) {
  const span = useLast(parseDuration(range) ?? 8 * HOUR);
  const all = device ? [{ name: device, state: metric }] : machinesIn(place).filter(({ state }) => state);
  if (all.length === 0) return <Empty title={t.plant.noFigures} />;
  return (
    <>
      <div class="strips">
        {all.slice(0, STRIPS_MAX).map(({ name, state = '' }) => (
          <OneStrip key={name} device={name} metric={state} {...span} />
        ))}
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
  const state = isKnown ? data?.states.find(({ value }) => value === String(reading.value)) : undefined;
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

function withLabel(message: string, device: string): string {
  const words = message.split(/([ ,:;])/);
  if (!words.includes(device)) return `${labelOf(device)}: ${message}`;
  return words.map((word) => (word === device ? labelOf(device) : word)).join('');
}

function Alerts({ place, height = 1 }: Tile) {
  const { data, error } = useShared<FoundAlerts>(
    path(['alerts'], { place, state: 'firing', sort: 'urgent', limit: 2 * height - 1 }),
    2 * SECOND,
  );
  if (error) return <Problem error={error} />;
  if (!data) return <Loading />;
  if (data.total === 0) return <Empty title={t.alerts.none} />;
  return (
    <ul class="notices">
      {data.alerts.map(({ id, severity, key, message }) => (
        <li key={id}>
          <Severe severity={severity} />
          <a href={href(['alerts', id])}>{withLabel(message, key)}</a>
        </li>
      ))}
      {data.total > data.alerts.length && <li>{t.plant.more(data.total - data.alerts.length)}</li>}
    </ul>
  );
}
