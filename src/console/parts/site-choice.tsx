// Chooses among the sites whose records this node has. It is hidden while there is no other one.

import { t } from '../texts';
import { isCloud, useOtherSites } from './other-sites';

export function SiteChoice({ site, onChange }: { site: string; onChange: (site: string) => void }) {
  const sites = useOtherSites().names;
  if (sites.length === 0) return null;
  return (
    <select aria-label={t.plant.ofSite} value={site} onChange={(event) => onChange(event.currentTarget.value)}>
      <option value="">{isCloud() ? t.plant.allSites : t.sites.own}</option>
      {sites.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}
