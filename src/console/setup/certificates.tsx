// What the site and an OPC UA server must trust of each other.

import { useState } from 'preact/hooks';
import { send } from '../api';
import { useAction } from '../parts/action';
import { Badge, Card, Loading, Name, Problem } from '../parts/basics';
import type { Certificates as Exchange, ServerCertificate as Server } from '../schemas';
import { t } from '../texts';
import type { JsonObject } from '../types';
import { change } from './entries';

export function Certificates({ source }: { source: JsonObject }) {
  const [found, setFound] = useState<Exchange>();
  const { run, isBusy, error } = useAction();
  const look = async () => setFound(await send<Exchange>('POST', '/v1/setup/certificates', { source }));
  const toggle = async ({ name, fingerprint, trusted }: Server) => {
    await change('trusted_servers', fingerprint, trusted ? null : { label: name }, undefined);
    await look();
  };
  const server = found?.server;
  return (
    <Card title={t.setup.certificates}>
      <p>{t.setup.certificatesHelp}</p>
      <button type="button" disabled={isBusy || !source.url} onClick={() => run(look)}>
        {t.setup.showCertificates}
      </button>
      <Problem error={error} />
      {isBusy && <Loading />}
      {found?.problem && <p class="bad">{found.problem}</p>}
      {found && (
        <ul class="rows wrapping">
          {server && (
            <li>
              <Badge tone={server.trusted ? 'ok' : 'warning'}>
                {server.trusted ? t.setup.trusted : t.setup.untrusted}
              </Badge>
              <Name text={server.name} />
              <button type="button" class="end" disabled={isBusy} onClick={() => run(() => toggle(server))}>
                {server.trusted ? t.setup.distrust : t.setup.trust}
              </button>
              <p>{t.setup.thumbprint(server.thumbprint)}</p>
            </li>
          )}
          <li>
            {t.setup.ownCertificate}
            <a class="button end" download="millpond.der" href={`data:application/pkix-cert;base64,${found.own}`}>
              {t.setup.download}
            </a>
            <p>{t.setup.thumbprint(found.own_thumbprint)}</p>
          </li>
        </ul>
      )}
    </Card>
  );
}
