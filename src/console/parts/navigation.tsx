// The links to the pages, in groups by who uses them.

import { useEffect, useRef } from 'preact/hooks';
import { helpHref } from '../help/link';
import { OF_PAGES } from '../help/topics';
import { overview } from '../node';
import { canOperate, startPage } from '../operate/places';
import { href, route } from '../router';
import { can, isLimited, session } from '../session';
import { t } from '../texts';
import { Icon } from './icon';

type Page = keyof typeof t.pages;

interface Group {
  name: keyof typeof t.groups;
  pages: Page[];
}

const GROUPS: Group[] = [
  { name: 'production', pages: ['plant', 'operate', 'alerts'] },
  { name: 'analysis', pages: ['reports', 'explore', 'export'] },
  { name: 'setup', pages: ['setup', 'devices', 'rules', 'sources', 'sinks', 'firmware'] },
  { name: 'system', pages: ['overview', 'cloud', 'state', 'updates', 'audit', 'actors'] },
];

function isOffered(page: Page): boolean {
  switch (page) {
    case 'plant':
    case 'reports':
      return can('plant');
    case 'operate':
      return canOperate('');
    case 'overview':
    case 'rules':
    case 'firmware':
    case 'state':
      return !isLimited();
    case 'setup':
      return can('configure');
    case 'updates':
      return can('update');
    case 'sources':
    case 'sinks':
    case 'audit':
    case 'actors':
      return can(page);
    case 'cloud':
      return session.value?.node.is_cloud ?? false;
    default:
      return true;
  }
}

/** Scrolls to the link of the open page. `scrollIntoView` would also change where the Tab key begins. */
function revealCurrent(nav: HTMLElement | null): void {
  const link = nav?.querySelector('[aria-current]')?.getBoundingClientRect();
  if (!nav || !link) return;
  const box = nav.getBoundingClientRect();
  if (link.left < box.left || link.right > box.right) nav.scrollLeft += link.left - box.left - link.width;
  if (link.top < box.top || link.bottom > box.bottom) nav.scrollTop += link.top - box.top - link.height;
}

export function Navigation() {
  const here = route.value.path[0] ?? startPage() ?? '';
  const nav = useRef<HTMLElement>(null);
  useEffect(() => revealCurrent(nav.current), [here, canOperate('')]);
  return (
    <nav ref={nav} aria-label={t.navigation}>
      {GROUPS.map((group) => (
        <Links key={group.name} group={group} here={here} />
      ))}
      <div class="aids">
        <PageLink page="help" here={here} />
        <PageLink page="language" here={here} />
      </div>
    </nav>
  );
}

function Links({ group, here }: { group: Group; here: string }) {
  const pages = group.pages.filter(isOffered);
  if (pages.length === 0) return null;
  const id = `group-${group.name}`;
  return (
    <div>
      <small id={id}>{t.groups[group.name]}</small>
      <ul aria-labelledby={id}>
        {pages.map((page) => (
          <li key={page}>
            <PageLink page={page} here={here} />
          </li>
        ))}
      </ul>
    </div>
  );
}

function PageLink({ page, here }: { page: Page; here: string }) {
  const open = page === 'alerts' ? (overview.value?.alerts.listed ?? 0) : 0;
  const topic = Object.hasOwn(OF_PAGES, here) ? OF_PAGES[here] : '';
  return (
    <a href={page === 'help' ? helpHref(topic) : href([page])} aria-current={here === page ? 'page' : undefined}>
      <Icon name={page} />
      <span>{t.pages[page]}</span>
      {open > 0 && <b title={t.openAlerts(open)}>{open > 99 ? '99+' : open}</b>}
    </a>
  );
}
