// Renames an entry, with its history and in all entries that name it.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { Dialog, Field } from '../parts/action';
import { reloadPlant } from '../plant/model';
import { go } from '../router';
import type * as Api from '../schemas';
import { t } from '../texts';
import { Previewed } from './affected';

const KINDS = ['machines', 'places', 'device_types', 'roles', 'formats'];

export function Rename({ kind, name, isChanged }: { kind: string; name: string; isChanged: boolean }) {
  const [typed, setTyped] = useState<string>();
  const [to, setTo] = useState<string>();
  if (!KINDS.includes(kind)) return null;
  const post = (isTrial: boolean) =>
    send<Api.Applied>('POST', path(['site', 'config', kind, name, 'rename']), { to, dry_run: isTrial });
  return (
    <>
      <button
        type="button"
        disabled={isChanged}
        title={isChanged ? t.types.saveFirst : undefined}
        onClick={() => setTyped(name)}
      >
        {t.types.rename}
      </button>
      {typed !== undefined && (
        <Dialog
          title={`${t.types.rename}: ${name}`}
          verb={t.setup.preview}
          action={async () => setTo(typed.trim())}
          onClose={() => setTyped(undefined)}
        >
          <Field label={t.types.newName}>
            <input required value={typed} spellcheck={false} onInput={(event) => setTyped(event.currentTarget.value)} />
          </Field>
        </Dialog>
      )}
      {to !== undefined && (
        <Previewed
          title={`${name} → ${to}`}
          verb={t.types.rename}
          post={post}
          onMade={() => reloadPlant().then(() => go(['setup', kind]))}
          onClose={() => setTo(undefined)}
        />
      )}
    </>
  );
}
