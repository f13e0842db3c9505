// A text metric over time, such as the state of a machine: when it had which value, and for how long.
import { dateTime, duration, time } from '../format';
import { useLoaded } from '../loaded';
import { Empty, Loading, Name, Problem } from '../parts/basics';
import { periodsOf } from '../points';
import type { Range } from '../range';
import { valuesPath } from '../series';
import { t } from '../texts';
import type { Points } from '../types';

const VALUES_MAX = 50_000;
const COLORS = 8;
const CHANGES_SHOWN = 8;

export function States({ device, metric, range: { from, to } }: { device: string; metric: string; range: Range }) {
  const url = valuesPath(device, metric, from, to, VALUES_MAX);
  const { data, error } = useLoaded<Points>(`${url}&previous=true`);
  if (!data) return error ? <Problem error={error} /> : <Loading />;
  const end = data.truncated ? (data.points.at(-1)?.[0] ?? to) : to;
  const bad = new Set(data.quality?.bad);
  // The first state may have begun before the range.
  const states = data.points.map(([time, value], at): [number, unknown] => [
    Math.max(time, from),
    bad.has(at) ? t.quality.bad : value,
  ]);
  const periods = periodsOf(states, end);
  if (periods.length === 0) return <Empty title={t.chart.empty}>{t.chart.emptyHelp}</Empty>;
  const totals = new Map<string, number>();
  for (const { value, from, to } of periods) totals.set(value, (totals.get(value) ?? 0) + to - from);
  const values = [...totals].sort(([, a], [, b]) => b - a);
  const color = (value: string) => `color-${(values.findIndex(([one]) => one === value) % COLORS) + 1}`;
  const part = (ms: number) => `${((ms * 100) / (to - from)).toFixed(3)}%`;
  return (
    <>
      <div class="strip" role="img" aria-label={t.chart.label(metric, device)}>
        {periods.map((period) => (
          <span
            key={period.from}
            class={color(period.value)}
            style={{ left: part(period.from - from), width: part(period.to - period.from) }}
            title={`${period.value}, ${dateTime(period.from)}, ${duration(period.to - period.from)}`}
          />
        ))}
      </div>
      <div class="strip-ends">
        <small>{dateTime(from)}</small>
        <small>{dateTime(to)}</small>
      </div>
      {data.quality?.uncertain && <p>{t.chart.hasUncertain}</p>}
      {data.truncated && <p>{t.chart.tooManyStates}</p>}
      <ul class="badges">
        {values.slice(0, COLORS).map(([value, ms]) => (
          <li key={value} class="share">
            <i class={color(value)} />
            <Name text={value} /> <small>{duration(ms)}</small>
          </li>
        ))}
      </ul>
      <ul class="rows">
        {periods
          .slice(-CHANGES_SHOWN)
          .reverse()
          .map((period) => (
            <li key={period.from}>
              <span class="number">{time(period.from)}</span>
              <Name text={period.value} />
              <small class="number end">{duration(period.to - period.from)}</small>
            </li>
          ))}
      </ul>
    </>
  );
}
