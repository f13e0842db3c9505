// Who gets notifications, whether they arrive, and a test.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { useAction } from '../parts/action';
import { Ago, Badge, Card, Empty, Name, Problem, type Tone } from '../parts/basics';
import type * as Api from '../schemas';
import { can, isLimited } from '../session';
import { t } from '../texts';
import type { NotificationTest, Receiver } from '../types';

export function Receivers() {
  const { data, reload } = useLoaded<Api.Receivers>(isLimited() ? null : '/v1/notifications', 15_000);
  if (!data) return null;
  return (
    <Card title={t.receivers.title}>
      {data.receivers.length === 0 ? (
        <Empty title={t.receivers.none}>{t.receivers.noneHelp}</Empty>
      ) : (
        <ul class="rows">
          {data.receivers.map((receiver) => (
            <Row key={`${receiver.name} ${receiver.to}`} receiver={receiver} onTest={reload} />
          ))}
        </ul>
      )}
    </Card>
  );
}

function stateOf({ delivered_at, failed_at }: Receiver): [Tone, string] {
  if ((failed_at ?? 0) > (delivered_at ?? 0)) return ['critical', t.receivers.fails];
  return delivered_at ? ['ok', t.receivers.works] : ['off', t.receivers.unused];
}

function Row({ receiver, onTest }: { receiver: Receiver; onTest: () => void }) {
  const { name, to, waiting, delivered_at, error } = receiver;
  const [tests, setTests] = useState<NotificationTest[]>([]);
  const { run, isBusy, error: refused } = useAction();
  const [tone, state] = stateOf(receiver);
  const test = () =>
    run(async () => {
      const answer = await send<Api.Tests>('POST', path(['notifications', name, 'test']));
      setTests(answer.tests.filter((test) => test.to === to));
      onTest();
    });
  return (
    <li>
      <Badge tone={tone}>{state}</Badge>
      <span class="what">
        <Name text={to} />
        <small>
          {name}
          {waiting > 0 && ` · ${t.receivers.waiting(count(waiting))}`}
          {delivered_at && (
            <>
              {' · '}
              <Ago at={delivered_at} />
            </>
          )}
        </small>
        {tone === 'critical' && tests.length === 0 && <p>{error}</p>}
        {tests.map(({ delivered, answer, hint }) => (
          <p key={answer} role="status" class={delivered ? 'good' : 'bad'}>
            {delivered ? t.receivers.arrived(answer) : [answer, hint].filter(Boolean).join('. ')}
          </p>
        ))}
        <Problem error={refused} />
      </span>
      {can('acknowledge') && (
        <button type="button" class="end" disabled={isBusy} onClick={() => void test()}>
          {t.receivers.test}
        </button>
      )}
    </li>
  );
}
