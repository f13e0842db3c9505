// The present state of a line and of its machines.
import { useEffect, useMemo } from 'preact/hooks';
import { DAY, duration, MINUTE, SECOND } from '../format';
import { Problem } from '../parts/basics';
import { Icon, type IconName } from '../parts/icon';
import { nodeNow, nodeTime, readingsOf } from '../plant/live';
import { courseOf, isCoded, labelOf } from '../plant/model';
import { useTimeline } from '../plant/strip';
import type { Machine, StateKind } from '../plant/types';
import { t } from '../texts';

const ICONS: Partial<Record<StateKind, IconName>> = { running: 'play', fault: 'critical', no_data: 'off' };
const UNKNOWN: State = { kind: 'no_data', label: t.plant.times.no_data };

export interface State {
  kind: StateKind;
  label: string;
  since?: number;
}

/** It changes when the machine reports another state. A measurement or a counter would change it all the time. */
export function signOf({ name, state }: Machine): string {
  const reading = readingsOf(name).find(({ metric }) => metric === state && isCoded(name, metric));
  return JSON.stringify([reading?.value, reading?.quality]);
}

function textOf({ label, since }: State): string {
  if (since === undefined) return label;
  const length = Math.max(nodeNow.value - since, SECOND);
  return t.operate.lasting(label, length >= DAY - MINUTE ? t.operate.overADay : duration(length));
}

/** Loads the state when it changes, and twice a minute in case the machine has fallen silent. */
export function MachineState({ machine, onState }: { machine: Machine; onState: (state: State) => void }) {
  const tick = Math.floor(nodeNow.value / (30 * SECOND));
  const isRead = readingsOf(machine.name).length > 0;
  const to = useMemo(() => nodeTime() + SECOND, [signOf(machine), isRead, tick]);
  const { data, error, isCurrent } = useTimeline(machine.name, courseOf(machine) ?? '', { from: to - DAY, to });
  const last = useMemo((): State | undefined => {
    if (!data) return undefined;
    const [since = 0, end = 0, at = -1] = data.stays.at(-1) ?? [];
    const state = data.states[at];
    if (!state || end < to - 5 * SECOND) return UNKNOWN;
    // The start of a thinned stay is not exact.
    return { kind: state.kind ?? 'idle', label: state.label, ...(!data.thinned && { since }) };
  }, [data]);
  const state = error && !isCurrent ? UNKNOWN : last;
  useEffect(() => state && onState(state), [state]);
  return (
    <li class="state" data-kind={state?.kind}>
      <strong class="name">{labelOf(machine.name)}</strong>
      {error?.status ? <Problem error={error} /> : <Said state={state} />}
    </li>
  );
}

export const Said = ({ state }: { state: State | undefined }) => (
  <span class="number">
    {state && <Icon name={ICONS[state.kind] ?? 'pause'} />}
    {state ? textOf(state) : '…'}
  </span>
);

/** Of a line without a lead machine. */
export function summaryOf(states: (State | undefined)[]): State | undefined {
  const known = states.filter((state) => state !== undefined);
  if (known.length < states.length) return undefined;
  const stopped = known.filter(({ kind }) => kind !== 'running' && kind !== 'no_data');
  const unknown = known.filter(({ kind }) => kind === 'no_data');
  const worst = stopped.find(({ kind }) => kind === 'fault') ?? stopped[0];
  if (worst) return { kind: worst.kind, label: t.operate.stopped(stopped.length, known.length) };
  if (unknown.length > 0) return { kind: 'no_data', label: t.operate.unknown(unknown.length, known.length) };
  return { kind: 'running', label: t.operate.allRunning };
}
