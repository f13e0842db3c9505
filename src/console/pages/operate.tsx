// The page of the operator at a line or a machine, for a tablet and gloves.
import { useEffect, useState } from 'preact/hooks';
import { isReachable, path } from '../api';
import { now, SECOND, time } from '../format';
import { useLoaded } from '../loaded';
import { Output } from '../operate/output';
import { lines, rememberLine, usualLine } from '../operate/places';
import { MachineState, Said, type State, signOf, summaryOf } from '../operate/states';
import { Stops } from '../operate/stops';
import { Empty, Loading, Problem } from '../parts/basics';
import { heardAt, useValues, valuesError } from '../plant/live';
import { courseOf, labelOf, leadOf, machinesIn, partOf, plant, plantError } from '../plant/model';
import type { Report } from '../plant/types';
import { href, route } from '../router';
import { can } from '../session';
import { t } from '../texts';

const SILENCE_MAX = 10 * SECOND;
const EVERY_MS = 10 * SECOND;
/** The page of a larger area shows the states of its first machines. */
const MACHINES_MAX = 24;

export function Operate({ name }: { name: string | undefined }) {
  if (!can('plant')) return <Empty title={t.noPage} />;
  if (!plant.value) return plantError.value ? <Problem error={plantError.value} /> : <Loading />;
  const place = name ?? (route.value.params.has('choose') ? undefined : usualLine());
  if (place === undefined) return <Lines />;
  return partOf(place) ? <Line key={place} place={place} /> : <Empty title={t.noPage} />;
}

const Lines = () => (
  <>
    <h1>{t.operate.choose}</h1>
    {lines().length === 0 && <Empty title={t.plant.noFigures} />}
    <div class="options">
      {lines().map((name) => (
        <a key={name} class="button" href={href(['operate', name])}>
          {labelOf(name)}
        </a>
      ))}
    </div>
  </>
);

function Line({ place }: { place: string }) {
  const lead = leadOf(place)?.name;
  const machines = machinesIn(place).sort((a, b) => Number(b.name === lead) - Number(a.name === lead));
  const withState = machines.filter(courseOf);
  const shown = withState.slice(0, MACHINES_MAX);
  const [states, setStates] = useState(new Map<string, State>());
  const day = useLoaded<Report>(path(['plant', 'report'], { place, last: '24h' }), EVERY_MS);
  const shift = useLoaded<Report>(path(['plant', 'report'], { place }), EVERY_MS);
  useValues(shown.map(({ name }) => name));
  useEffect(() => void day.reload(), [shown.map(signOf).join()]);
  useEffect(() => {
    heardAt.value = Date.now();
    rememberLine(place);
  }, []);
  const reload = async () => {
    await Promise.all([day.reload(), shift.reload()]);
  };
  const isLost = !isReachable.value || now.value - heardAt.value > SILENCE_MAX;
  const all = shown.map(({ name }) => states.get(name));
  const state = shown.length === 1 || shown[0]?.name === lead ? all[0] : summaryOf(all);
  const error = day.error ?? shift.error ?? valuesError.value;
  return (
    <div class={`operate ${isLost ? 'is-lost' : ''}`}>
      <header class="title">
        <h1 class="name">{labelOf(place)}</h1>
        {isLost ? (
          <b class="state" data-kind="fault" role="alert">
            {t.plant.lost(time(heardAt.value))}
          </b>
        ) : (
          shown.length > 0 && (
            <b class="state" data-kind={state?.kind}>
              <Said state={state} />
            </b>
          )
        )}
        <div class="buttons end">
          {lines().some((name) => name !== place) && (
            <a class="button" href={href(['operate'], { choose: '1' })}>
              {t.operate.otherLine}
            </a>
          )}
          <a class="button" href={href(['reports'], { place })}>
            {t.operate.report}
          </a>
        </div>
      </header>
      <ul class="states" aria-label={t.operate.machines} hidden={shown.length < 2}>
        {shown.map((machine) => (
          <MachineState
            key={machine.name}
            machine={machine}
            onState={(state) => setStates((states) => new Map(states).set(machine.name, state))}
          />
        ))}
        {withState.length > shown.length && <li>{t.plant.more(withState.length - shown.length)}</li>}
      </ul>
      <Problem error={error} />
      <div class="work">
        {day.data ? <Stops place={place} report={day.data} onChange={reload} /> : !error && <Loading />}
        {shift.data && <Output machines={machines} report={shift.data} onChange={reload} />}
      </div>
    </div>
  );
}
