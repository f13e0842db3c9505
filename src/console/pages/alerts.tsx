// Alarms: those that need someone now, or the journal.
import { Journal } from '../alerts/journal';
import { AlertsOfSite } from '../alerts/of-site';
import { Present } from '../alerts/present';
import { Choice } from '../parts/action';
import { Icon } from '../parts/icon';
import { isCloud } from '../parts/other-sites';
import { SiteChoice } from '../parts/site-choice';
import { go, route, setParams } from '../router';
import { t } from '../texts';

const SEARCH_CHARS_MAX = 200;

export function Alerts() {
  const { params, path } = route.value;
  const site = params.get('site') ?? '';
  const search = params.get('search') ?? '';
  const hasJournal = !site || isCloud();
  const view = hasJournal && params.get('view') === 'journal' ? 'journal' : '';
  return (
    <>
      <div class="title">
        <h1>{t.pages.alerts}</h1>
        {hasJournal && (
          <Choice
            label={t.alerts.views}
            value={view}
            options={[
              ['', t.alerts.now],
              ['journal', t.alarms.journal],
            ]}
            onChange={(chosen) => go(['alerts'], { view: chosen, site, search })}
          />
        )}
        <SiteChoice
          site={site}
          onChange={(chosen) => go(['alerts'], { ...Object.fromEntries(params), site: chosen })}
        />
        {(view || !site) && <Search words={search} />}
      </div>
      {view && <Journal site={site} search={search} id={path[1]} />}
      {!view &&
        (site ? <AlertsOfSite key={site} site={site} id={path[1]} /> : <Present search={search} id={path[1]} />)}
    </>
  );
}

const Search = ({ words }: { words: string }) => (
  <label class="search">
    <Icon name="search" />
    <input
      type="search"
      placeholder={t.alerts.search}
      aria-label={t.alerts.search}
      value={words}
      maxLength={SEARCH_CHARS_MAX}
      onInput={(event) => setParams({ search: event.currentTarget.value })}
      spellcheck={false}
      autoCapitalize="none"
    />
  </label>
);
