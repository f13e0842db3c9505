// The machines of a type, and what a schema on trial finds in their events.

import { count } from '../format';
import { useLoaded } from '../loaded';
import { Card, Name, Problem, Time } from '../parts/basics';
import { Icon } from '../parts/icon';
import { href } from '../router';
import type * as Api from '../schemas';
import type { Entry } from '../setup/entries';
import { t } from '../texts';
import { membersOf } from './types';

export function Members({ type, entries }: { type: string; entries: Entry[] }) {
  const members = membersOf(type, entries);
  const add = (
    <a class="button" href={href(['setup', 'device_types', type, 'add'])}>
      <Icon name="plus" />
      {t.types.add}
    </a>
  );
  return (
    <Card title={`${t.types.members} (${count(members.length)})`} actions={add}>
      {members.length === 0 && <p>{t.types.noMembers}</p>}
      <ul class="members">
        {members.map(({ name, value, problem }) => (
          <li key={name}>
            <a href={href(['setup', 'machines', name])} title={name}>
              {String(value.label ?? name)}
            </a>
            {problem && <small class="bad"> {problem}</small>}
          </li>
        ))}
      </ul>
    </Card>
  );
}

export function TrialCounts({ of, name }: { of: 'type' | 'schema'; name: string }) {
  const { data, error } = useLoaded<Api.SchemaTrials>('/v1/setup/trials', 5000);
  const trials = data?.trials.filter((trial) => trial[of] === name) ?? [];
  if (trials.length === 0) return <Problem error={error} />;
  return trials.map(({ type, schema, since, checked, rejected, reasons }) => (
    <Card key={type} title={t.types.trial}>
      <p>
        {t.types.trialCounts(schema, type, count(rejected), count(checked))}{' '}
        {since !== null && (
          <small>
            {t.types.trialSince} <Time at={since} />
          </small>
        )}
      </p>
      <ul class="rows">
        {reasons.map((one) => (
          <li key={one.reason}>
            <span class="what">
              <Name text={one.example} />
              <small>{one.device}</small>
            </span>
            <span class="number">{count(one.count)}</span>
          </li>
        ))}
      </ul>
    </Card>
  ));
}
