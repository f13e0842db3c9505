// Shows which machines a change affects, and asks before it is saved.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Dialog } from '../parts/action';
import type { AffectedMachine } from '../schemas';
import { t } from '../texts';
import { grouped } from './groups';

const GROUPS_SHOWN = 20;
const NAMES_SHOWN = 8;

/** The node lists the patterns of a type like a machine. */
const isPattern = ({ machine }: AffectedMachine) => /\*|, /.test(machine);

function some(names: string[], most: number): string {
  const shown = names.slice(0, most).join(', ');
  return names.length > most ? `${shown} ${t.types.andMore(names.length - most)}` : shown;
}

export function Affected({ affected = [] }: { affected: AffectedMachine[] | undefined }) {
  const machines = affected.filter((one) => !isPattern(one));
  const groups = grouped(machines, 'changes');
  const row = (text: string, names = '') => (
    <li key={text}>
      <span class="what">
        <span class="name">{text}</span>
        <small class="name">{names}</small>
      </span>
    </li>
  );
  if (affected.length === 0) return <p>{t.types.unchanged}</p>;
  return (
    <ul class="rows" aria-label={t.types.affected}>
      {groups
        .slice(0, GROUPS_SHOWN)
        .map(({ machines, words }) =>
          row(`${t.types.count(machines.length)}: ${words.join('; ')}`, some(machines, NAMES_SHOWN)),
        )}
      {groups.length > GROUPS_SHOWN && row(t.types.andMore(groups.length - GROUPS_SHOWN))}
      {affected
        .filter(isPattern)
        .map(({ machine, changes }) => row(`${t.types.matching(machine)}: ${changes.join('; ')}`))}
      {grouped(machines, 'overrides').map(({ machines, words }) =>
        row(t.types.keep(machines.length, words.join(', ')), machines.join(', ')),
      )}
    </ul>
  );
}

interface Props {
  verb: string;
  affected: AffectedMachine[] | undefined;
  /** The tags whose meaning changes. With any, `action` learns whether that covers the past. */
  undated?: string[] | undefined;
  action: (coversPast: boolean | undefined) => Promise<unknown>;
  onClose: () => void;
  children?: ComponentChildren;
}

export function ConfirmChange({ verb, affected, undated = [], action, onClose, children }: Props) {
  const [coversPast, setCoversPast] = useState<boolean>();
  const option = (covers: boolean, text: string) => (
    <label class="check">
      <input type="radio" name="past" required checked={coversPast === covers} onChange={() => setCoversPast(covers)} />
      {text}
    </label>
  );
  return (
    <Dialog title={t.types.affected} verb={verb} action={() => action(coversPast)} onClose={onClose}>
      <Affected affected={affected} />
      {children}
      {undated.length > 0 && (
        <fieldset class="field whole">
          <legend>{t.types.past(undated.join(', ').replace(/`([^`]*)`/g, '“$1”'))}</legend>
          <div class="buttons">
            {option(true, t.types.always)}
            {option(false, t.types.fromNow)}
          </div>
        </fieldset>
      )}
    </Dialog>
  );
}
