// The last change sets of the site, and the deleted entries of a kind. Each has its way back.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { useLoaded } from '../loaded';
import { Card, Name, Problem, Time } from '../parts/basics';
import { useFirst } from '../parts/left-out';
import { reloadPlant } from '../plant/model';
import type * as Api from '../schemas';
import { t } from '../texts';
import { Previewed } from './affected';
import { undo } from './history';

const SHOWN = 5;
const EDITS_SHOWN = 3;

function inWords({ edits }: Api.PastChangeSet): string {
  const words = edits.slice(0, EDITS_SHOWN).map(({ entry, changes }) => `${entry}: ${changes.join('; ')}`);
  return [...words, ...(edits.length > EDITS_SHOWN ? [t.types.andMore(edits.length - EDITS_SHOWN)] : [])].join(' · ');
}

export function LastChanges({ onChange }: { onChange: () => unknown }) {
  const { data, error, reload } = useLoaded<Api.ChangeSets>('/v1/site/changes');
  const [chosen, setChosen] = useState<Api.PastChangeSet>();
  const { shown, rest } = useFirst(data?.change_sets ?? [], SHOWN);
  if (shown.length === 0 && !error) return null;
  return (
    <Card title={t.types.lastChanges}>
      <Problem error={error} />
      <ul class="rows history">
        {shown.map((set) => (
          <li key={set.id}>
            <span class="what">
              <span class="name" lang="en">
                {inWords(set)}
              </span>
              <small>
                {set.login} · <Time at={set.time} />
              </small>
            </span>
            <button type="button" onClick={() => setChosen(set)}>
              {t.types.undo}
            </button>
          </li>
        ))}
      </ul>
      {rest}
      {chosen && (
        <Previewed
          title={t.types.undo}
          verb={t.types.undo}
          post={(isTrial) => undo(chosen.id, isTrial)}
          onMade={() => Promise.all([reload(), reloadPlant(), onChange()])}
          onClose={() => setChosen(undefined)}
        />
      )}
    </Card>
  );
}

export function Deleted({ kind, onChange }: { kind: string; onChange: () => unknown }) {
  const { data, error, reload } = useLoaded<Api.DeletedEntries>(path(['site', 'deleted'], { kind }));
  const [chosen, setChosen] = useState<Api.DeletedEntry>();
  const { shown, rest } = useFirst(data?.entries ?? [], SHOWN);
  if (shown.length === 0 && !error) return null;
  const restore = ({ name, id }: Api.DeletedEntry, isTrial: boolean) =>
    send<Api.Applied>('POST', path(['site', 'config', kind, name, 'restore']), {
      id,
      before: true,
      seen: id,
      dry_run: isTrial,
    });
  return (
    <Card title={t.types.deleted}>
      <Problem error={error} />
      <ul class="rows history">
        {shown.map((entry) => (
          <li key={entry.name}>
            <span class="what">
              <Name text={entry.name} />
              <small>
                {entry.login} · <Time at={entry.time} />
              </small>
            </span>
            <button type="button" onClick={() => setChosen(entry)}>
              {t.types.restore}
            </button>
          </li>
        ))}
      </ul>
      {rest}
      {chosen && (
        <Previewed
          title={`${t.types.restore}: ${chosen.name}`}
          verb={t.types.restore}
          post={(isTrial) => restore(chosen, isTrial)}
          onMade={() => Promise.all([reload(), reloadPlant(), onChange()])}
          onClose={() => setChosen(undefined)}
        />
      )}
    </Card>
  );
}
