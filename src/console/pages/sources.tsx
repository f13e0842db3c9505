// When each source last stored something, and which of its items fail.

import { HelpLink } from '../help/link';
import { ofForm } from '../help/topics';
import { useLoaded } from '../loaded';
import { Ago, Badge, Card, Empty, Loading, Name, Problem, Time } from '../parts/basics';
import { href } from '../router';
import type * as Api from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import type { Source } from '../types';

const TONES = { connecting: 'off', up: 'ok', partial: 'warning', down: 'critical' } as const;

export function Sources() {
  const { data, error } = useLoaded<Api.Sources>('/v1/sources', 2000);
  return (
    <>
      <div class="title">
        <h1>{t.pages.sources}</h1>
        {can('configure') && (
          <a class="button end" href={href(['setup', 'sources'])}>
            {t.pages.setup}
          </a>
        )}
      </div>
      <Problem error={error} />
      {!data && !error && <Loading />}
      {data?.sources.length === 0 && <Empty title={t.sources.none} />}
      {data?.sources.map((source) => (
        <OneSource key={`${source.node}/${source.name}`} source={source} />
      ))}
    </>
  );
}

export const OneSource = ({ source }: { source: Source }) => (
  <Card title={`${source.name} (${source.kind})`} actions={<HelpLink to={ofForm('sources', source.kind)} />}>
    <ul class="rows wrapping">
      <li>
        <Badge tone={TONES[source.state]}>{t.sources.states[source.state]}</Badge>
        <Name text={source.node} />
        <small class="end">
          {t.sources.stored} {source.last_stored_at === null ? t.sources.never : <Ago at={source.last_stored_at} />}
        </small>
        {source.last_error_at !== null && (
          <p>
            {t.sinks.lastError} <Time at={source.last_error_at} />: {source.last_error}
          </p>
        )}
      </li>
      {source.unreachable?.map(({ node, reason }) => (
        <li key={node}>
          <Badge tone="warning">{t.sources.unreachable(node)}</Badge>
          <p>{reason}</p>
        </li>
      ))}
      {source.failing.map(({ item, reason, since }) => (
        <li key={item}>
          <Name text={item} />
          <small class="end">
            <Time at={since} />
          </small>
          <p>{reason}</p>
        </li>
      ))}
    </ul>
  </Card>
);
