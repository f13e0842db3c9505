// Acknowledged data that the nodes have discarded, until a person has seen it.

import { send } from '../api';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import { useAction } from './action';
import { Ago, Card, Name, Problem } from './basics';

export function Losses() {
  const { data, reload } = useLoaded<Api.DataLosses>(can('losses') ? '/v1/losses' : null, 5000);
  const { run, isBusy, error } = useAction();
  const losses = data?.losses ?? [];
  if (losses.length === 0) return null;
  const acknowledge = async () => {
    const rising = [...losses].sort((a, b) => a.revision - b.revision);
    const revisions = Object.fromEntries(rising.map(({ node, revision }) => [node, revision]));
    await send('POST', '/v1/losses/acknowledge', { revisions });
    await reload();
  };
  return (
    <Card title={t.losses.title}>
      <p>
        {t.losses.help} <HelpLink to={TOPICS.losses} text={t.help.whatToDo} />
      </p>
      <Problem error={error} />
      <ul class="rows">
        {losses.map(({ node, revision, message, last }) => (
          <li key={`${node} ${revision}`}>
            <span class="what">
              <Name text={message} />
              <small>
                {node} · <Ago at={last} />
              </small>
            </span>
          </li>
        ))}
      </ul>
      <div class="buttons">
        <button type="button" disabled={isBusy} onClick={() => run(acknowledge)}>
          {t.losses.acknowledge}
        </button>
      </div>
    </Card>
  );
}
