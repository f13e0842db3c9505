// Records of the audit trail, newest first. Each one opens to its request and its values before and after.

import { useState } from 'preact/hooks';
import { type Params, path } from '../api';
import { fullTime } from '../format';
import { useLoaded } from '../loaded';
import { Badge, Empty, Loading, Problem, Time, type Tone } from '../parts/basics';
import { LeftOut } from '../parts/left-out';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { AuditRecord, Json } from '../types';
import { sentenceOf } from './sentence';

const SHOWN = 50;
const TONES: Record<AuditRecord['outcome'], Tone> = {
  done: 'ok',
  refused: 'warning',
  failed: 'critical',
  unknown: 'off',
};

/** Pages through the records that match `filter`. Another filter begins with the newest again. */
export function Records({ filter }: { filter: Params }) {
  const key = JSON.stringify(filter);
  const [paged, setPaged] = useState({ key, cursors: [] as string[] });
  const cursors = paged.key === key ? paged.cursors : [];
  const url = path(['audit'], { ...filter, before: cursors.at(-1), limit: SHOWN });
  const { data, error } = useLoaded<Api.AuditPage>(url);
  if (error) return <Problem error={error} />;
  if (!data) return <Loading />;
  const { records, next } = data;
  return (
    <>
      {records.length === 0 && <Empty title={t.audit.none} />}
      <div class="audit">
        {records.map((record) => (
          <Row key={record.id} record={record} />
        ))}
      </div>
      {(next || cursors.length > 0) && (
        <div class="on-paper">
          <LeftOut shown={records.length} />
        </div>
      )}
      <div class="buttons">
        {cursors.length > 0 && (
          <button type="button" onClick={() => setPaged({ key, cursors: cursors.slice(0, -1) })}>
            {t.audit.newer}
          </button>
        )}
        {next && (
          <button type="button" onClick={() => setPaged({ key, cursors: [...cursors, next] })}>
            {t.audit.older}
          </button>
        )}
      </div>
    </>
  );
}

function Row({ record }: { record: AuditRecord }) {
  const { time, site, node, login, address, via, operation, object, outcome, reason, count, since } = record;
  return (
    <details>
      <summary>
        <Time at={time} />
        <span>
          <span class="name" lang="en">
            {sentenceOf(login || 'Someone', record)}
          </span>
          <small class="name">{address || via}</small>
        </span>

        <Badge tone={TONES[outcome]}>{t.audit.outcome(t.audit.outcomes[outcome], count)}</Badge>
      </summary>
      <p>
        {t.audit.where(fullTime(time), site ? `${site}/${node}` : node, via || (record.kind ?? ''))}
        {since !== undefined && t.audit.since(fullTime(since))}
      </p>
      <p>
        <code>{operation}</code> {object}
      </p>
      {reason && <p lang="en">{reason}</p>}
      <div class="compared">
        <Value title={t.audit.before} value={record.before} />
        <Value title={t.audit.after} value={record.after} />
        {record.request !== record.after && <Value title={t.audit.request} value={record.request} />}
      </div>
    </details>
  );
}

function Value({ title, value }: { title: string; value: Json | undefined }) {
  if (value === null || value === undefined) return null;
  return (
    <figure>
      <figcaption>{title}</figcaption>
      <pre class="code">{typeof value === 'string' ? value : JSON.stringify(value, null, 2)}</pre>
    </figure>
  );
}
