// The edits of an entry or a definition in words, and the way back to an earlier version.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { fullTime } from '../format';
import { useLoaded } from '../loaded';
import { Card, Problem, Time } from '../parts/basics';
import { LeftOut } from '../parts/left-out';
import { reloadPlant } from '../plant/model';
import type * as Api from '../schemas';
import { t } from '../texts';
import { Previewed } from './affected';

/** The node lists at most this many. The audit trail has the others. */
const EDITS_MAX = 100;

interface Props {
  kind: string;
  name: string;
  /** Without the entry, an empty history is not shown. */
  exists: boolean;
  onRestored: () => Promise<void>;
}

interface Wanted {
  edit: Api.PastEdit;
  before: boolean;
  /** It takes back the whole change set of the edit. */
  isUndo?: boolean;
}

export const undo = (id: string, isTrial: boolean) =>
  send<Api.Applied>('POST', path(['site', 'changes', id, 'undo']), { dry_run: isTrial });

export function History({ kind, name, exists, onRestored }: Props) {
  const entry = ['site', 'config', kind, name];
  const { data, error, reload } = useLoaded<Api.EntryHistory>(path([...entry, 'history']));
  const [pending, setPending] = useState<Wanted>();
  const edits = data?.edits ?? [];
  if (!exists && edits.length === 0) return null;
  const post = ({ edit, before, isUndo }: Wanted, isTrial: boolean) =>
    isUndo
      ? undo(edit.change_set, isTrial)
      : send<Api.Applied>('POST', path([...entry, 'restore']), {
          id: edit.id,
          before,
          seen: edits[0]?.id,
          dry_run: isTrial,
        });
  const button = (text: string, wanted: Wanted) => (
    <button type="button" onClick={() => setPending(wanted)}>
      {text}
    </button>
  );
  const way = (edit: Api.PastEdit, isNewest: boolean) => {
    const words = edit.changes.join();
    if (words === 'removed') return button(t.types.restore, { edit, before: true });
    if (!isNewest) return button(t.types.restore, { edit, before: false });
    return !/^(added$|renamed it)/.test(words) && button(t.types.undo, { edit, before: true, isUndo: true });
  };
  return (
    <Card title={t.audit.history}>
      <Problem error={error} />
      {data && edits.length === 0 && <p>{t.types.noEdits}</p>}
      <ul class="rows history" aria-label={t.audit.history}>
        {edits.map((edit, at) => (
          <li key={edit.id}>
            <span class="what">
              <span
                class="name"
                lang="en"
              >{`${edit.login || 'Someone'} ${edit.changes.join('; ').replace(/^(added|removed)$/, '$1 it')}`}</span>
              <small>
                <Time at={edit.time} />
              </small>
            </span>
            {way(edit, at === 0)}
          </li>
        ))}
      </ul>
      {edits.length >= EDITS_MAX && <LeftOut shown={edits.length} />}
      {pending && (
        <Previewed
          title={`${t.types.restore}: ${name}`}
          verb={t.types.restore}
          post={(isTrial) => post(pending, isTrial)}
          onMade={() => Promise.all([reload(), reloadPlant(), onRestored()])}
          onClose={() => setPending(undefined)}
        >
          <p>
            {(pending.before ? t.types.restoreBefore : t.types.restoreAfter)(name, fullTime(pending.edit.time))}{' '}
            {t.types.restoreHelp}
          </p>
        </Previewed>
      )}
    </Card>
  );
}
