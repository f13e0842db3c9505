// The sites that deliver to a cloud node.

import { useState } from 'preact/hooks';
import { path } from '../api';
import { count, time } from '../format';
import { useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { CloudSite } from '../types';
import { Badge, Card, Empty, Loading, Name, Problem, type Tone } from './basics';
import { SiteNodes } from './site-nodes';

/** A longer list gets a search field. */
const UNFILTERED_MAX = 8;

export function Sites() {
  const sites = useLoaded<Api.Sites>('/v1/cloud/sites', 3000);
  const [search, setSearch] = useState('');
  const fits = (of: CloudSite) =>
    [of.site, of.tenant, of.region, of.place].join(' ').toLowerCase().includes(search.trim().toLowerCase());
  return (
    <Card title={t.cloud.sites}>
      <Problem error={sites.error} />
      {!sites.data && !sites.error && <Loading />}
      {sites.data?.sites.length === 0 && <Empty title={t.cloud.noSites}>{t.cloud.noSitesHelp}</Empty>}
      {sites.data && sites.data.sites.length > UNFILTERED_MAX && (
        <input
          type="search"
          aria-label={t.cloud.search}
          placeholder={t.cloud.search}
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      )}
      {sites.data?.sites.filter(fits).map((site) => (
        <Site key={`${site.tenant}/${site.site}`} site={site} />
      ))}
    </Card>
  );
}

/** The last report of such a site says nothing about its present health. */
export const isAway = (site: CloudSite): boolean => site.connected === 0;

function stateOf(site: CloudSite): [Tone, string] {
  if (site.missing > 0) return ['critical', t.cloud.incomplete];
  if (isAway(site)) return ['off', t.cloud.away];
  if (site.report?.health === 'failing') return ['critical', t.cloud.failing];
  if (site.report?.health === 'degraded') return ['warning', t.cloud.unwell];
  return ['ok', t.cloud.connected];
}

function Site({ site }: { site: CloudSite }) {
  const [isOpen, setOpen] = useState(false);
  const part = site.records > 0 ? site.delivered / site.records : 1;
  const [tone, word] = stateOf(site);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary class="site">
        <Badge tone={tone}>{word}</Badge>
        <Name text={site.site} />
        <small class="type">
          {[site.firing > 0 && t.cloud.firing(site.firing), site.place, site.region].filter(Boolean).join(', ')}
        </small>
        <progress value={part} aria-label={t.cloud.delivered} />
        <Records label={t.cloud.delivered} value={site.delivered} />
        <Records label={t.cloud.waiting} value={site.at_site} />
        <Records label={t.cloud.missing} value={site.missing} />
      </summary>
      {isOpen && isAway(site) && site.heard_at && <p>{t.cloud.lastHeard(time(site.heard_at))}</p>}
      {isOpen && site.report && <SiteNodes site={site.site} report={site.report} isAway={isAway(site)} />}
      {isOpen && <Ledger site={site.site} />}
    </details>
  );
}

const Records = ({ label, value }: { label: string; value: number }) => (
  <span class="figure-small">
    <span class="number">{count(value)}</span>
    <small>{label}</small>
  </span>
);

function Ledger({ site }: { site: string }) {
  const { data, error } = useLoaded<Api.SiteLedger>(path(['cloud', 'sites', site, 'ledger']), 5000);
  if (!data) return error ? <Problem error={error} /> : <Loading />;
  return (
    <table>
      <thead>
        <tr>
          <th>{t.cloud.node}</th>
          <th class="number">{t.cloud.delivered}</th>
          <th class="number">{t.cloud.waiting}</th>
          <th class="number">{t.cloud.missing}</th>
          <th class="number">{t.cloud.expired}</th>
        </tr>
      </thead>
      <tbody>
        {data.rows.map((row) => (
          <tr key={`${row.name}/${row.incarnation}`}>
            <th scope="row">{row.name}</th>
            <td class="number">{count(row.delivered)}</td>
            <td class="number">{count(row.at_site)}</td>
            <td class="number">{count(row.missing)}</td>
            <td class="number">{count(Object.values(row.expired).reduce((sum, records) => sum + records, 0))}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
