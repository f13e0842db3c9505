// The tile with a chart: one or several metrics, and the target and the limits of the first.
import { useEffect, useMemo, useState } from 'preact/hooks';
import { HOUR, parseDuration } from '../format';
import { Empty, Loading, Problem } from '../parts/basics';
import { Chart } from '../parts/chart';
import { deviceLines, type Lines } from '../series';
import { t } from '../texts';
import { MarkLegend } from './figures';
import { readingsOf, useLast } from './live';
import { marksOf } from './marks';
import { labelOf, metricLabel, unitFor, written } from './model';
import type { Source, Tile } from './types';

const unitOf = ({ device, metric }: Source): string =>
  unitFor(
    device,
    readingsOf(device).find((of) => of.metric === metric),
  );

export function Curve(tile: Tile) {
  const { device = '', metric = '', more = [], range = '' } = tile;
  const sources = [{ device, metric }, ...more];
  const isAlone = more.length === 0;
  const { from, to } = useLast(parseDuration(range) ?? HOUR);
  const [found, setFound] = useState<Lines[] | Error>();
  useEffect(() => {
    const loading = new AbortController();
    const options = { wantsBand: isAlone, chart: range };
    const all = sources.map((of) => deviceLines({ device: of.device }, of.metric, from, to, loading.signal, options));
    Promise.all(all).then(setFound, (error) => loading.signal.aborted || setFound(error));
    return () => loading.abort();
  }, [from, to]);
  const units = sources.map(unitOf);
  const isOneDevice = more.every((of) => of.device === device);
  const rightUnit = [...new Set(units)][1];
  const names = sources.map((of, at) => {
    const name = metricLabel(of.device, of.metric);
    const scale = [units[at], units[at] === rightUnit && t.plant.rightAxis].filter(Boolean).join(', ');
    return [!isOneDevice && labelOf(of.device), name, scale && `(${scale})`].filter(Boolean).join(' ');
  });
  const lines = useMemo(
    () =>
      Array.isArray(found)
        ? found.flatMap((of, at) => of.lines.map((line) => ({ ...line, unit: units[at] ?? '' })))
        : [],
    [found, units.join()],
  );
  const marks = marksOf(tile);
  const limits = useMemo(() => [marks.low ?? [], marks.high ?? []].flat(), [marks.low, marks.high]);
  if (found instanceof Error) return <Problem error={found} />;
  if (!found) return <Loading />;
  if (lines.every(({ points }) => points.length === 0)) return <Empty title={t.chart.empty} />;
  return (
    <>
      <Chart
        label={t.chart.label(metric, device)}
        lines={lines}
        hasBand={found[0]?.hasBand ?? false}
        limits={limits}
        target={marks.target}
        from={from}
        to={to}
        fills
      />
      <MarkLegend marks={marks} write={(mark) => `${written(device, metric, mark)} ${units[0]}`.trim()}>
        {!isAlone &&
          names.map((name, at) => (
            <li key={at} class="share">
              <i style={{ backgroundColor: `var(--series-${at + 1})` }} />
              {name}
            </li>
          ))}
      </MarkLegend>
    </>
  );
}
