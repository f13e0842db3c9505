// Removes a node that will not return. The site first says what would be lost with it.
import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { TOPICS } from '../help/topics';
import type { Member, Removal } from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import { Dialog, useAction } from './action';
import { Problem } from './basics';

const lossesOf = ({ loses = [], may_lose_more }: Removal): string[] => [
  ...loses.map(({ message }) => message),
  ...(may_lose_more ? [t.nodes.mayLose] : []),
];

export function RemoveNode({ member, onChange }: { member: Member; onChange: () => Promise<void> }) {
  const [losses, setLosses] = useState<string[]>();
  const { run, isBusy, error } = useAction();
  if (!can('configure')) return null;
  const url = path(['site', 'members', member.origin]);
  const look = async () => {
    const found = lossesOf(await send<Removal>('DELETE', `${url}?dry_run=true`));
    setLosses(found);
    return found;
  };
  const remove = async () => {
    // Another node may have failed while the dialog was open.
    if ((await look()).length > (losses?.length ?? 0)) throw new Error(t.nodes.changed);
    await send('DELETE', url);
    await onChange();
  };
  return (
    <>
      <button type="button" class="danger" disabled={isBusy} onClick={() => run(look)}>
        {t.nodes.remove}
      </button>
      <Problem error={error} />
      {losses && (
        <Dialog
          title={t.nodes.removeTitle(member.name)}
          verb={t.nodes.remove}
          isDangerous
          help={TOPICS.replace}
          action={remove}
          onClose={() => setLosses(undefined)}
        >
          <p>
            {t.nodes.removeHelp} {losses.length === 0 && t.nodes.losesNothing}
          </p>
          {losses.map((loss) => (
            <p key={loss} class="bad">
              {loss}
            </p>
          ))}
          {losses.length > 0 && (
            <label key={losses.length} class="check">
              <input type="checkbox" required />
              {t.nodes.accept}
            </label>
          )}
        </Dialog>
      )}
    </>
  );
}
