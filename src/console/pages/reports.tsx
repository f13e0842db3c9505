// The figures of lines and machines in any range, and the reasons of their stops.
import { path } from '../api';
import { Applied } from '../corrections/list';
import { count, decimalMark, MINUTE, SECOND, timeZone } from '../format';
import { useLoaded } from '../loaded';
import { Choice, Field } from '../parts/action';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { Approximations, Bars, FigureTable, nameOf, TimeTable } from '../plant/figures';
import { parts, plant } from '../plant/model';
import { Ranking, Stops } from '../plant/stops';
import type { Figure, Report } from '../plant/types';
import { route, setParams } from '../router';
import { t } from '../texts';

/** As a field of the type `datetime-local` has it. */
const local = (ms: number) => new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE).toISOString().slice(0, 16);

export function Reports() {
  const { place = '', last = '', from, to, by = 'shift', figure = 'oee' } = Object.fromEntries(route.value.params);
  const asked = { place, last, by: last || from ? by : '', start: from, end: to };
  const { data, error, isCurrent, reload } = useLoaded<Report>(
    path(['plant', 'report'], asked),
    last || from ? 0 : 10 * SECOND,
  );
  const range = { from: Number(from) || data?.start, to: Number(to) || data?.end };
  const pick = (key: string, ms: number) =>
    ms > 0 && setParams({ last: '', from: String(range.from ?? ''), to: String(range.to ?? ''), [key]: String(ms) });
  const zone = plant.value?.time_zone ?? 'UTC';
  const ranked = data?.reasons.map((of) => ({
    ...of,
    name: of.is_given ? of.reason : t.plant.unexplained(of.reason),
    note: `${count(of.stops)} × ·`,
  }));
  const states = Object.entries(data?.rows[0]?.states ?? {}).map(([name, seconds]) => ({ name, seconds }));
  return (
    <>
      <h1>{t.pages.reports}</h1>
      <div class="inline">
        <Field label={t.plant.fields.place}>
          <select value={place} onChange={(event) => setParams({ place: event.currentTarget.value })}>
            {[['', t.plant.site], ...parts()].map(([name, label]) => (
              <option key={name} value={name}>
                {label}
              </option>
            ))}
          </select>
        </Field>
        <Choice
          label={t.range.label}
          value={from ? 'own' : last}
          options={Object.entries(t.plant.ranges)}
          onChange={(last) => setParams({ last, from: '', to: '' })}
        />
        {(['from', 'to'] as const).map((key) => (
          <Field key={key} class="date" label={t.plant[key]}>
            <input
              type="datetime-local"
              value={range[key] ? local(range[key]) : ''}
              onChange={(event) => pick(key, Date.parse(event.currentTarget.value))}
            />
          </Field>
        ))}
        <a
          class="button"
          download
          href={path(['plant', 'report.csv'], { ...asked, decimal: decimalMark, certainty: 'true' })}
        >
          <Icon name="download" />
          CSV
        </a>
      </div>
      {plant.value && zone !== timeZone && <p class="type">{t.plant.zone(zone)}</p>}
      <Problem error={error} />
      {!data || !isCurrent ? (
        !error && <Loading />
      ) : !data.rows.some((row) => row.is_machine) ? (
        <Empty title={t.plant.noFigures} />
      ) : (
        <>
          <Card title={nameOf(data) || t.plant.machines}>
            <FigureTable rows={data.rows} />
            <Approximations rows={data.rows} />
            <Applied marks={data.corrections} />
          </Card>
          <Card title={t.plant.timeInStates}>
            <TimeTable rows={data.rows} />
          </Card>
          {(last || from) && (
            <section class="card periods">
              <header>
                <Choice
                  label={t.plant.fields.figure}
                  value={figure}
                  options={Object.entries(t.plant.figures)}
                  onChange={(figure) => setParams({ figure })}
                />
                <Choice
                  label={t.plant.fields.by}
                  value={by}
                  options={Object.entries(t.plant.every)}
                  onChange={(by) => setParams({ by })}
                />
              </header>
              <Bars periods={data.periods} figure={figure as Figure} place={place} />
            </section>
          )}
          <div class="columns">
            <div class="stack">
              <Ranking title={t.plant.ranking} rows={ranked ?? []} />
              <Ranking title={t.plant.states} rows={states.sort((a, b) => b.seconds - a.seconds)} />
            </div>
            <Stops report={data} onChange={reload} />
          </div>
        </>
      )}
    </>
  );
}
