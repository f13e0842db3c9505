// The configuration of the site: its kinds of entries, the entries of one kind, and one entry.
import { parsedObject } from '../device/patch';
import { count, decimalMark } from '../format';
import { useLoaded } from '../loaded';
import { overview } from '../node';
import { Card, Empty, Loading, Name, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { NotUnderstood } from '../parts/not-understood';
import { isCloud } from '../parts/other-sites';
import { labelOf } from '../plant/model';
import { href, route } from '../router';
import { Editor } from '../setup/editor';
import { type Entry, GROUPS } from '../setup/entries';
import { Neighbors } from '../setup/neighbors';
import type { Root } from '../setup/schema';
import { Joining, SiteAddress, Zone } from '../setup/site';
import { Untimed } from '../setup/untimed';
import { t } from '../texts';
import type { JsonObject } from '../types';

const NEW: Record<string, JsonObject> = {
  users: { role: 'viewer' },
  roles: { publish: [], subscribe: [] },
  receivers: { kind: 'mail' },
  schemas: { version: 1 },
  reports: { decimal_comma: decimalMark === 'comma' },
};
const SUMMARY = [
  'kind',
  'url',
  'target',
  'to',
  'role',
  'like',
  'hours',
  'dates',
  'first',
  'last',
  'expr',
  'devices',
  'every',
  'places',
];

export function Setup({ kind, name }: { kind: string | undefined; name: string | undefined }) {
  const fresh = route.value.params.get('new');
  const isEditing = name !== undefined || fresh !== null;
  const { data, error, reload } = useLoaded<{ entries: Entry[] }>('/v1/site/config');
  const root = useLoaded<Root>(isEditing ? '/v1/setup/schema' : null);
  if (!data || (isEditing && !root.data))
    return error || root.error ? <Problem error={error ?? root.error} /> : <Loading />;
  if (!kind) return <Kinds entries={data.entries} />;
  const [title, create, help] = t.setup.kinds[kind] ?? [];
  const own = data.entries.filter((entry) => entry.kind === kind);
  const entry = own.find((entry) => entry.name === name);
  if (!title) return <Empty title={t.noPage} />;
  const first = entry?.value ?? { ...NEW[kind], ...(name && { name }), ...parsedObject(fresh ?? '') };
  return (
    <>
      <a class="back" href={href(isEditing ? ['setup', kind] : ['setup'])}>
        <Icon name="left" />
        {isEditing ? title : t.pages.setup}
      </a>
      {root.data ? (
        <Editor root={root.data} kind={kind} entries={data.entries} entry={entry} first={first} />
      ) : (
        <>
          <div class="title">
            <h1>{title}</h1>
            <a class="button primary end" href={href(['setup', kind], { new: '1' })}>
              <Icon name="plus" />
              {create}
            </a>
          </div>
          <section class="card">
            {own.length === 0 ? (
              <Empty title={t.setup.none}>{help}</Empty>
            ) : (
              <ul class="rows">
                {own.map((one, at) => (
                  <Row key={at} {...one} />
                ))}
              </ul>
            )}
          </section>
          {kind === 'topics' && <Untimed onChange={reload} />}
          {kind === 'topics' && <NotUnderstood letters={0} topics={overview.value?.unread_topics ?? 0} />}
        </>
      )}
    </>
  );
}

const Row = ({ kind, name, from, value, problem }: Entry) => (
  <li>
    <a href={href(['setup', kind, name])}>
      <span class="what">
        <Name text={String(value.label ?? name)} />
        <small>
          {[value.label && name, ...SUMMARY.map((key) => value[key]), labelOf(String(value.place ?? ''))]
            .flat()
            .filter(Boolean)
            .join(' · ')}
        </small>
        {problem && <small class="bad">{problem}</small>}
      </span>
      {from === 'file' && <small class="end">{t.definitions.configured}</small>}
    </a>
  </li>
);

const Kinds = ({ entries }: { entries: Entry[] }) => (
  <>
    <h1>{t.pages.setup}</h1>
    <div class="columns even">
      {Object.entries(GROUPS).map(([group, kinds]) => (
        <Card key={group} title={t.setup.groups[group as keyof typeof GROUPS]}>
          <ul class="rows">
            {kinds.map((kind) => (
              <li key={kind}>
                <a href={href(['setup', kind])}>
                  <span class="what">
                    {t.setup.kinds[kind]?.[0]}
                    <small>{t.setup.kinds[kind]?.[2]}</small>
                  </span>
                  <small class="number">{count(entries.filter((entry) => entry.kind === kind).length)}</small>
                  <Icon name="right" />
                </a>
              </li>
            ))}
          </ul>
        </Card>
      ))}
      <Zone />
      <SiteAddress />
      <Joining />
      {!isCloud() && <Neighbors />}
    </div>
  </>
);
