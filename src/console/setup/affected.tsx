// Shows what a change set does, and asks before it is made.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Dialog, useAction } from '../parts/action';
import { Loading, Problem } from '../parts/basics';
import type { AffectedMachine, Applied } from '../schemas';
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

function Affected({ affected = [] }: { affected: AffectedMachine[] | undefined }) {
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

/** Each entry that changes, in words. */
function entriesIn({ added, removed, edits = [] }: Applied): string[] {
  return [
    ...edits.map(({ entry, changes }) => `${entry}: ${changes.join('; ')}`),
    ...(added.length > 0 ? [t.types.adds(some(added, NAMES_SHOWN))] : []),
    ...(removed.length > 0 ? [t.types.removes(some(removed, NAMES_SHOWN))] : []),
  ];
}

/** The questions come first. */
export function Outcome({ applied }: { applied: Applied }) {
  const { consequences = [], affected = [] } = applied;
  const told = [...consequences].sort((one, other) => Number(other.is_question) - Number(one.is_question));
  const entries = entriesIn(applied);
  return (
    <>
      {told.length > 0 && (
        <ul class="rows" aria-label={t.types.consequences} lang="en">
          {told.slice(0, GROUPS_SHOWN).map(({ message, is_question }) => (
            <li key={message}>
              <span class="what">{is_question ? <strong>{message}</strong> : message}</span>
            </li>
          ))}
          {told.length > GROUPS_SHOWN && <li>{t.types.andMore(told.length - GROUPS_SHOWN)}</li>}
        </ul>
      )}
      {(affected.length > 0 || told.length === 0) && <Affected affected={affected} />}
      {entries.length > 0 && (
        <details open={affected.length === 0}>
          <summary>{t.types.entries}</summary>
          {entries.slice(0, GROUPS_SHOWN).map((text) => (
            <p key={text} class="name">
              {text}
            </p>
          ))}
          {entries.length > GROUPS_SHOWN && <p>{t.types.andMore(entries.length - GROUPS_SHOWN)}</p>}
        </details>
      )}
    </>
  );
}

interface PreviewedProps {
  title: string;
  verb: string;
  isDangerous?: boolean;
  /** Tries or makes the change set. */
  post: (isTrial: boolean) => Promise<Applied>;
  onMade: () => unknown;
  onClose: () => void;
  children?: ComponentChildren;
}

/** A dialog that shows what its change set would do, or why it would be refused. */
export function Previewed({ post, onMade, children, ...dialog }: PreviewedProps) {
  const [applied, setApplied] = useState<Applied>();
  const trial = useAction();
  useEffect(() => void trial.run(async () => setApplied(await post(true))), []);
  return (
    <Dialog {...dialog} isWaiting={!applied} action={() => post(false).then(onMade)}>
      {children}
      <Problem error={trial.error} />
      {applied ? <Outcome applied={applied} /> : !trial.error && <Loading />}
    </Dialog>
  );
}

interface Props {
  verb: string;
  /** With tags whose meaning changes, `action` learns whether that covers the past. */
  applied: Applied;
  action: (coversPast: boolean | undefined) => Promise<unknown>;
  onClose: () => void;
  children?: ComponentChildren;
}

export function ConfirmChange({ verb, applied, action, onClose, children }: Props) {
  const { undated = [] } = applied;
  const [coversPast, setCoversPast] = useState<boolean>();
  const option = (covers: boolean, text: string) => (
    <label class="check">
      <input type="radio" name="past" required checked={coversPast === covers} onChange={() => setCoversPast(covers)} />
      {text}
    </label>
  );
  return (
    <Dialog title={t.types.affected} verb={verb} action={() => action(coversPast)} onClose={onClose}>
      <Outcome applied={applied} />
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
