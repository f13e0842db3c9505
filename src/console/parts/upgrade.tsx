// An upgrade that can still be taken back, and the button that confirms it.
import { useState } from 'preact/hooks';
import { send } from '../api';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import { Dialog } from './action';
import { Card } from './basics';

export function Upgrade() {
  const { data, reload } = useLoaded<Api.Upgrade>('/v1/site/upgrade', 5000);
  const [isAsking, setAsking] = useState(false);
  if (!data || data.level === data.highest_level) return null;
  const confirm = async () => {
    await send('POST', '/v1/site/upgrade/confirm');
    await reload();
  };
  return (
    <Card title={t.upgrade.title}>
      <p>{data.summary}</p>
      {can('configure') && (
        <div class="buttons">
          <button type="button" disabled={data.obstacles.length > 0} onClick={() => setAsking(true)}>
            {t.upgrade.confirm}
          </button>
        </div>
      )}
      {isAsking && (
        <Dialog
          title={t.upgrade.confirm}
          verb={t.upgrade.verb}
          isDangerous
          help={TOPICS.upgrade}
          action={confirm}
          onClose={() => setAsking(false)}
        >
          <p>{t.upgrade.help(data.earliest_version)}</p>
        </Dialog>
      )}
    </Card>
  );
}
