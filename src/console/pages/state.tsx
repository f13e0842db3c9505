// The state that applications share, by path. The site, the filter and the open path are in the address.
import { useState } from 'preact/hooks';
import { count } from '../format';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { Card, Empty, Loading, Name, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { LeftOut } from '../parts/left-out';
import { isCloud, useOtherSites } from '../parts/other-sites';
import { go, href, route, setParams } from '../router';
import type * as Api from '../schemas';
import { ConflictBadge, StateDetail } from '../state/detail';
import { CreateDialog } from '../state/dialogs';
import { useStates } from '../state/requests';
import { typeName, words } from '../state/words';
import { t } from '../texts';

const PAGE_PATHS = 50;
const SUMMARY_CHARS_MAX = 120;
const ALL_SITES = '*';

interface View {
  site: string;
  prefix: string;
}

export function SharedState() {
  const param = (name: string) => route.value.params.get(name) ?? '';
  const view = { site: param('site'), prefix: param('prefix') };
  const [isCreating, setCreating] = useState(false);
  return (
    <>
      <div class="title">
        <h1>{t.pages.state}</h1>
        <Sites site={view.site} />
        <label class="search">
          <Icon name="search" />
          <input
            type="search"
            placeholder={words.prefix}
            aria-label={words.prefix}
            value={view.prefix}
            onInput={(event) => setParams({ prefix: event.currentTarget.value })}
            spellcheck={false}
            autoCapitalize="none"
          />
        </label>
        {!view.site && (
          <button type="button" class="end" onClick={() => setCreating(true)}>
            <Icon name="plus" />
            {words.create}
          </button>
        )}
      </div>
      {view.site && <p class="type">{words.readOnly}</p>}
      <Paths key={view.site} view={view} open={param('path')} />
      {isCreating && (
        <CreateDialog
          prefix={view.prefix}
          onCreated={(path) => go(['state'], { ...view, path })}
          onClose={() => setCreating(false)}
        />
      )}
    </>
  );
}

/** A cloud has shared state of its own, so all sites joined are a separate option. */
function Sites({ site }: { site: string }) {
  const names = new Set(useOtherSites().names);
  if (names.size === 0 && !site) return null;
  if (site && site !== ALL_SITES) names.add(site);
  return (
    <select
      aria-label={t.plant.ofSite}
      value={site}
      onChange={(event) => setParams({ site: event.currentTarget.value })}
    >
      <option value="">{isCloud() ? words.ownCloud : t.sites.own}</option>
      <option value={ALL_SITES}>{words.joined}</option>
      {[...names].map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

function Paths({ view, open }: { view: View; open: string }) {
  const { site, prefix } = view;
  const [paged, setPaged] = useState({ prefix, cursors: [] as string[] });
  const cursors = paged.prefix === prefix ? paged.cursors : [];
  const list = useStates({ site, prefix, after: cursors.at(-1), limit: PAGE_PATHS });
  // The open path need not be on this page of the list. A path is the first of those that begin with it.
  const single = useStates(open ? { site, prefix: open, limit: 1 } : null);
  const chosen = single.data?.states.find(({ path }) => path === open);
  const reload = () => Promise.all([list.reload(), single.reload()]);
  if (!list.data) return list.error ? <Problem error={list.error} /> : <Loading />;
  const { states, next } = list.data;
  const turn = (text: string, to: string[]) => (
    <button type="button" disabled={!list.isCurrent} onClick={() => setPaged({ prefix, cursors: to })}>
      {text}
    </button>
  );
  const isPaged = Boolean(next) || cursors.length > 0;
  return (
    <>
      <Problem error={list.error ?? single.error} />
      <div class={`split ${chosen ? 'has-detail' : ''}`}>
        <div>
          {open && single.isCurrent && !chosen && <Empty title={words.gone}>{open}</Empty>}
          <Card title={words.paths}>
            {states.length === 0 && list.isCurrent && <NoPaths prefix={prefix} isPaged={isPaged} />}
            <ul class="rows">
              {states.map((state) => (
                <Row key={state.path} state={state} view={view} isOpen={state.path === open} />
              ))}
            </ul>
            {isPaged && (
              <>
                <div class="on-paper">
                  <LeftOut shown={states.length} />
                </div>
                <div class="buttons">
                  {cursors.length > 0 && turn(words.previous, cursors.slice(0, -1))}
                  {next && turn(words.next, [...cursors, next])}
                </div>
              </>
            )}
          </Card>
        </div>
        {chosen && (
          <StateDetail
            key={chosen.path}
            state={chosen}
            isReadOnly={site !== ''}
            back={href(['state'], { ...view })}
            reload={reload}
          />
        )}
      </div>
    </>
  );
}

function NoPaths({ prefix, isPaged }: { prefix: string; isPaged: boolean }) {
  if (isPaged) return <Empty title={words.noMore} />;
  if (prefix) return <Empty title={words.noMatch} />;
  return (
    <Empty title={words.none}>
      {words.noneHelp}
      <br />
      <HelpLink to={TOPICS.state} text={words.guide} />
    </Empty>
  );
}

function Row({ state, view, isOpen }: { state: Api.SharedState; view: View; isOpen: boolean }) {
  const text = state.type === 'counter' ? count(state.value as number) : JSON.stringify(state.value);
  return (
    <li class={isOpen ? 'chosen' : ''}>
      <a href={href(['state'], { ...view, path: state.path })}>
        <span class="what">
          <Name text={state.path} />
          <small class="code">{text.length > SUMMARY_CHARS_MAX ? `${text.slice(0, SUMMARY_CHARS_MAX)}…` : text}</small>
        </span>
        <ConflictBadge state={state} />
        <span class="type">{typeName(state.type)}</span>
      </a>
    </li>
  );
}
