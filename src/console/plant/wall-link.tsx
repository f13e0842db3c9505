// Makes the link for a screen on the wall: a viewer with a token, who sees no more than needed.
import { useState } from 'preact/hooks';
import { send } from '../api';
import { lastingOrigin } from '../failover';
import { Dialog } from '../parts/action';
import { Card, Copyable } from '../parts/basics';
import { href } from '../router';
import { change } from '../setup/entries';
import { t } from '../texts';
import { partOf } from './model';
import type { Dashboard } from './types';

export function WallLink({ board, onCancel }: { board: Dashboard; onCancel: () => void }) {
  const [made, setMade] = useState<{ name: string; token: string }>();
  let isMade = false;
  const create = async () => {
    const { token, token_hash } = await send<{ token: string; token_hash: string }>('POST', '/v1/setup/secrets');
    const further = board.tiles.flatMap(({ more = [] }) => more.map(({ device }) => device));
    const shown = [...board.tiles.map(({ device, place }) => device ?? place ?? ''), ...further];
    const places = partOf(board.name) && !shown.includes('') ? { places: [...new Set([board.name, ...shown])] } : {};
    const name = `wall-${token_hash.slice(0, 6)}`;
    await change('users', name, { role: 'viewer', token_hash, subscribe: [], ...places });
    isMade = true;
    setMade({ name, token });
  };
  if (!made)
    return (
      <Dialog title={t.plant.link} verb={t.plant.createLink} action={create} onClose={() => isMade || onCancel()} />
    );
  return (
    <Card title={t.plant.link}>
      <p>
        {t.plant.linkHelp} {made.name}
      </p>
      <Copyable text={`${lastingOrigin()}/${href(['wall', board.name], { key: made.token })}`} />
    </Card>
  );
}
