// The figures of a report, as a table and as bars.
import type { ComponentChildren } from 'preact';
import { CorrectDoubt } from '../corrections/doubt';
import { day, decimal, duration, percent, SECOND } from '../format';
import { href } from '../router';
import { t } from '../texts';
import type { Figure, Figures, Period } from './types';

const FIGURES = Object.keys(t.plant.figures) as Figure[];
const TIMES = Object.keys(t.plant.times) as (keyof typeof t.plant.times)[];

export const isCount = (figure: Figure): boolean => figure === 'pieces' || figure === 'scrap';

export function figureOf(row: Figures | undefined, figure: Figure, digits = 1): string {
  const value = row?.[figure] ?? null;
  if (value === null) return '–';
  return (row?.approximate ? '≈\u00a0' : '') + (isCount(figure) ? decimal(value) : percent(value, digits));
}

/** The label of a period, with its date as the browser writes it. */
export const nameOf = ({ label }: Period): string =>
  label.replace(/^\d+-\d+-\d+/, (date) => day(Date.parse(`${date}T12:00`)));

/** Less than a hundredth of the time changes no figure much. */
export const lacking = (row: Figures | undefined): string =>
  row && row.no_data_s * 100 > TIMES.reduce((sum, kind) => sum + row[`${kind}_s`], 0)
    ? t.plant.without(duration(row.no_data_s * SECOND))
    : '';

/** What the reader of a row's figures must know. */
export const caveat = (row: Figures | undefined): string => lacking(row) || (row?.approximate ?? '');

export const Approximations = ({ rows }: { rows: Figures[] }) => (
  <>
    {rows
      .filter((row) => row.is_machine && row.approximate)
      .map((row) => (
        <div key={row.name} class="type">
          ≈ {row.label}: {row.approximate}. <CorrectDoubt row={row} />
        </div>
      ))}
  </>
);

export const Legend = () => (
  <ul class="badges legend">
    {TIMES.map((kind) => (
      <li key={kind} class="share">
        <i class={kind} />
        {t.plant.times[kind]}
      </li>
    ))}
  </ul>
);

type Column = [title: string, cell: (row: Figures) => ComponentChildren];

const Table = ({ rows, columns }: { rows: Figures[]; columns: Column[] }) => (
  <div class="scrolls">
    <table class="figure-table">
      <thead>
        <tr>
          <td />
          {columns.map(([title]) => (
            <th key={title} class="number">
              {title}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr key={row.name} class={row.is_machine ? '' : 'sum'} title={row.approximate}>
            <th scope="row">
              <a href={href(['plant', row.name])}>{row.label}</a>
            </th>
            {columns.map(([title, cell]) => (
              <td key={title} class="number" data-title={title}>
                {cell(row)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  </div>
);

const timeOf = (row: Figures, kind: (typeof TIMES)[number]) =>
  row[`${kind}_s`] < 1 ? '–' : duration(row[`${kind}_s`] * SECOND);

const shares = (row: Figures) => (
  <div class="shares">
    {TIMES.map((kind) => (
      <span
        key={kind}
        class={kind}
        style={{ flexGrow: String(row[`${kind}_s`]) }}
        title={`${t.plant.times[kind]} ${timeOf(row, kind)}`}
      />
    ))}
  </div>
);

export const FigureTable = ({ rows }: { rows: Figures[] }) => (
  <Table
    rows={rows}
    columns={[
      ...FIGURES.map((figure): Column => [t.plant.figures[figure], (row) => figureOf(row, figure)]),
      [t.time, shares],
    ]}
  />
);

export const TimeTable = ({ rows }: { rows: Figures[] }) => (
  <Table rows={rows} columns={TIMES.map((kind) => [t.plant.times[kind], (row) => timeOf(row, kind)])} />
);

/** They begin at 0. What does not fit scrolls, with the newest in view. A bar with much time without data is hatched. */
export function Bars({ periods, figure, place }: { periods: Period[]; figure: Figure; place: string }) {
  const top = periods.reduce((top, { rows }) => Math.max(top, rows[0]?.[figure] ?? 0), 1);
  return (
    <div class="bars">
      {[...periods].reverse().map((period) => {
        const [row] = period.rows;
        return (
          <a
            key={period.start}
            title={caveat(row)}
            href={href(['reports'], { place, from: String(period.start), to: String(period.end) })}
          >
            <div>
              <span
                class={lacking(row) ? 'no_data' : 'running'}
                style={{ height: `${((row?.[figure] ?? 0) * 100) / top}%` }}
              >
                <b class="number">{figureOf(row, figure, 0)}</b>
              </span>
            </div>
            <small>{nameOf({ ...period, label: period.label.replace(' ', '\n') })}</small>
          </a>
        );
      })}
    </div>
  );
}
