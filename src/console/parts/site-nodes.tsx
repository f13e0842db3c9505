// The nodes of a site as its cloud sees them: their health, and their diagnostics.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { can } from '../session';
import { t } from '../texts';
import type { AnyOf, SiteReport } from '../types';
import { useAction } from './action';
import { Problem } from './basics';

const KINDS = ['doctor', 'logs', 'support'] as const;
type Kind = (typeof KINDS)[number];

interface Request {
  id: string;
  kind: Kind;
  node: string;
}

type Answer = AnyOf<Api.Diagnostics>;

export function SiteNodes({ site, report, isAway }: { site: string; report: SiteReport; isAway: boolean }) {
  const [request, setRequest] = useState<Request>();
  const { run, isBusy, error } = useAction();
  const mayDiagnose = can('diagnose') && report.permits.includes('diagnostics');
  const ask = (kind: Kind, node: string) =>
    run(async () => {
      const { id } = await send<{ id: string }>('POST', path(['cloud', 'sites', site, 'diagnostics']), { kind, node });
      setRequest({ id, kind, node });
    });
  return (
    <>
      <table>
        <thead>
          <tr>
            <th>{t.cloud.node}</th>
            <th>{t.cloud.version}</th>
            <th>{t.cloud.health}</th>
            <th>{t.cloud.reasons}</th>
            {mayDiagnose && <td />}
          </tr>
        </thead>
        <tbody>
          {Object.entries(report.members).map(([name, state]) => {
            const node = report.nodes?.[name];
            const health = state === 'up' ? (node?.health ?? state) : state;
            return (
              <tr key={name}>
                <th scope="row">{name}</th>
                <td>{node?.version ?? (report.nodes ? '–' : report.version)}</td>
                <td>{isAway ? t.cloud.healthUnknown : health}</td>
                <td>
                  {Object.entries(node?.reasons ?? {}).map(([rule, text]) => (
                    <p key={rule}>{text || rule}</p>
                  ))}
                </td>
                {mayDiagnose && (
                  <td>
                    {KINDS.map((kind) => (
                      <button type="button" class="plain" key={kind} disabled={isBusy} onClick={() => ask(kind, name)}>
                        {t.cloud.diagnostics[kind]}
                      </button>
                    ))}
                  </td>
                )}
              </tr>
            );
          })}
        </tbody>
      </table>
      <p>
        {t.cloud.permits} {report.permits.join(', ') || '–'}. {report.unmet ? t.cloud.unmet(report.unmet) : ''}
      </p>
      <Problem error={error} />
      {request && <Diagnostics key={request.id} site={site} request={request} />}
    </>
  );
}

function Diagnostics({ site, request }: { site: string; request: Request }) {
  const [last, setLast] = useState<Answer>();
  const url = path(['cloud', 'sites', site, 'diagnostics', request.id]);
  const { data, error } = useLoaded<Answer>(last ? null : url, 1000);
  if (!last && data && data.status !== 'queued' && data.status !== 'sent') setLast(data);
  if (!last) return error ? <Problem error={error} /> : <p role="status">{t.cloud.asking(request.node)}</p>;
  if (last.content === undefined) return <Problem error={new Error(last.error ?? t.cloud.noAnswer)} />;
  if (request.kind === 'support') {
    const file = `millpond-support-${site}-${request.node}.tar.gz`;
    return (
      <a class="button" download={file} href={`data:application/gzip;base64,${last.content}`}>
        {t.cloud.saveSupport}
      </a>
    );
  }
  const bytes = Uint8Array.from(atob(last.content), (byte) => byte.charCodeAt(0));
  return <pre class="diagnostics">{new TextDecoder().decode(bytes)}</pre>;
}
