// Topics whose payloads seem to have a time that the node does not use.

import { useLoaded } from '../loaded';
import { useAction } from '../parts/action';
import { Card, Name, Problem } from '../parts/basics';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { UntimedTopic } from '../types';
import { change, storedValue } from './entries';

const SHOWN = 20;

export function Untimed({ onChange }: { onChange: () => Promise<void> }) {
  const { data, reload } = useLoaded<Api.UntimedTopics>('/v1/topics/untimed', 5000);
  const { run, isBusy, error } = useAction();
  if (!data?.topics.length) return null;
  const use = ({ topic, entry }: UntimedTopic) =>
    run(async () => {
      const base = await storedValue('topics', topic);
      await change('topics', topic, { ...base, ...entry }, base);
      await Promise.all([reload(), onChange()]);
    });
  return (
    <Card title={t.untimed.title}>
      <p>{t.untimed.help}</p>
      <Problem error={error} />
      <ul class="rows">
        {data.topics.slice(0, SHOWN).map((untimed) => (
          <li key={`${untimed.topic} ${untimed.path}`}>
            <span class="what">
              <Name text={untimed.topic} />
              <small>
                {untimed.path} = {untimed.value}
              </small>
            </span>
            {untimed.entry && (
              <button type="button" disabled={isBusy} onClick={() => use(untimed)}>
                {t.untimed.use}
              </button>
            )}
          </li>
        ))}
      </ul>
    </Card>
  );
}
