// The present states of the machines of a line. They take little room until they are opened, so the reasons stay in view.
import { useRef, useState } from 'preact/hooks';
import { byUrgency, isStopped } from '../plant/attention';
import { useSize } from '../plant/size';
import { StateCard } from '../plant/state-card';
import type { MachineState } from '../plant/types';
import { isPrinting } from '../printing';
import { t } from '../texts';

const CARD_PX_MIN = 220;
/** A screen of this height has room for a second row of stopped machines. */
const TALL_PX = 1000;

export function States({ states }: { states: MachineState[] }) {
  const [hasAll, setAll] = useState(false);
  const list = useRef<HTMLUListElement>(null);
  const columns = Math.max(Math.floor(useSize(list).width / CARD_PX_MIN), 2);
  const stopped = states.filter(isStopped).length;
  const needsRow = stopped >= columns && states.length > columns && innerHeight >= TALL_PX;
  const slots = needsRow ? 2 * columns : columns;
  const fits = states.length <= slots;
  const shown = byUrgency(states).slice(0, fits || hasAll || isPrinting.value ? undefined : slots - 1);
  return (
    <ul
      ref={list}
      class="states"
      aria-label={t.operate.machines}
      hidden={states.length < 2}
      style={{ '--columns': String(Math.min(columns, states.length)) }}
    >
      {shown.map((state) => (
        <StateCard key={state.device_id} state={state} />
      ))}
      {!fits && (
        <li>
          <button type="button" aria-expanded={hasAll} onClick={() => setAll(!hasAll)}>
            {stopped > shown.length && <b>{t.operate.moreStopped(stopped - shown.length)}</b>}
            {hasAll ? t.operate.fewer : t.operate.showMachines(states.length)}
          </button>
        </li>
      )}
    </ul>
  );
}
