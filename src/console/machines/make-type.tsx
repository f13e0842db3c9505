// Makes a type of one machine, or leads to the type that it has.

import { useState } from 'preact/hooks';
import { send } from '../api';
import { TOPICS } from '../help/topics';
import { Dialog, Field } from '../parts/action';
import { reloadPlant } from '../plant/model';
import { go, href } from '../router';
import type { Entry } from '../setup/entries';
import { nameFor } from '../setup/tidy';
import { t } from '../texts';
import { describesMachines, entriesOf, OF_ONE_DEVICE, proposedName, typeOf } from './types';

export function MakeType({ name, entries, isChanged }: { name: string; entries: Entry[]; isChanged: boolean }) {
  const [typed, setTyped] = useState<string>();
  const find = (kind: string) => entries.find((entry) => entry.kind === kind && entry.name === name)?.value;
  const machine = find('machines');
  const present = typeOf(machine ?? { name }, entriesOf(entries, 'device_types'));
  if (present && describesMachines(present)) {
    return (
      <a class="button end" href={href(['setup', 'device_types', String(present.name)])}>
        {t.types.openType(String(present.name))}
      </a>
    );
  }
  if (!machine && !OF_ONE_DEVICE.includes(String(find('sources')?.kind))) return null;
  const make = async () => {
    const type = nameFor(typed ?? '');
    await send('POST', '/v1/site/machine-types', { machine: name, name: type });
    await reloadPlant();
    go(['setup', 'device_types', type]);
  };
  return (
    <>
      <button
        type="button"
        class="end"
        disabled={isChanged}
        title={isChanged ? t.types.saveFirst : undefined}
        onClick={() => setTyped(String(present?.name ?? proposedName(name)))}
      >
        {t.types.make}
      </button>
      {typed !== undefined && (
        <Dialog
          title={t.types.make}
          verb={t.types.makeVerb}
          help={TOPICS.makeType}
          action={make}
          onClose={() => setTyped(undefined)}
        >
          <p>{t.types.makeHelp(name)}</p>
          <Field label={t.types.typeName}>
            <input required value={typed} spellcheck={false} onInput={(event) => setTyped(event.currentTarget.value)} />
          </Field>
        </Dialog>
      )}
    </>
  );
}
