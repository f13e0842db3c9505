// The configuration of the site: its kinds of entries, the entries of one kind, and one entry.
import { useState } from 'preact/hooks';
import { parsedObject } from '../device/patch';
import { count, decimalMark } from '../format';
import { useLoaded } from '../loaded';
import { AddMachines } from '../machines/add';
import { entriesOf, membersOf } from '../machines/types';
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
import { Deleted, LastChanges } from '../setup/past';
import type { Root } from '../setup/schema';
import { Joining, type SettingsProps, SiteAddress, Zone } from '../setup/site';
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
  'type',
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
  const [restores, setRestores] = useState(0);
  const fresh = route.value.params.get('new');
  const isEditing = name !== undefined || fresh !== null;
  const { data, error, reload } = useLoaded<{ entries: Entry[] }>('/v1/site/config');
  const root = useLoaded<Root>(isEditing ? '/v1/setup/schema' : null);
  if (!data || (isEditing && !root.data))
    return error || root.error ? <Problem error={error ?? root.error} /> : <Loading />;
  if (!kind) return <Kinds entries={data.entries} onChange={reload} />;
  const [title, create, help] = t.setup.kinds[kind] ?? [];
  const own = data.entries.filter((entry) => entry.kind === kind);
  const entry = own.find((entry) => entry.name === name);
  if (!title) return <Empty title={t.noPage} />;
  if (entry && kind === 'device_types' && route.value.path[3] === 'add')
    return <AddMachines type={entry} entries={data.entries} />;
  const part = { sources: 'source', topics: 'topic' }[kind];
  const types = part ? entriesOf(data.entries, 'device_types').filter(({ value }) => value[part]) : [];
  const beginAgain = async () => {
    await reload();
    setRestores(restores + 1);
  };
  const first = entry?.value ?? { ...NEW[kind], ...(name && { name }), ...parsedObject(fresh ?? '') };
  return (
    <>
      <a class="back" href={href(isEditing ? ['setup', kind] : ['setup'])}>
        <Icon name="left" />
        {isEditing ? title : t.pages.setup}
      </a>
      {root.data ? (
        <Editor
          key={restores}
          root={root.data}
          kind={kind}
          entries={data.entries}
          entry={entry}
          first={first}
          onSaved={reload}
          onRestored={beginAgain}
        />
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
            {own.length + types.length === 0 ? (
              <Empty title={t.setup.none}>{help}</Empty>
            ) : (
              <ul class="rows">
                {types.map(({ name }) => (
                  <li key={name}>
                    <a href={href(['setup', 'device_types', name])}>
                      <span class="what">
                        <Name text={t.types.ofType(name)} />
                        <small>{t.types.count(membersOf(name, data.entries).length)}</small>
                      </span>
                    </a>
                  </li>
                ))}
                {own.map((one, at) => (
                  <Row key={at} {...one} />
                ))}
              </ul>
            )}
          </section>
          <Deleted kind={kind} onChange={reload} />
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

const Kinds = ({ entries, onChange }: SettingsProps) => (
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
      <Zone entries={entries} onChange={onChange} />
      <SiteAddress entries={entries} onChange={onChange} />
      <Joining />
      {!isCloud() && <Neighbors />}
      <LastChanges onChange={onChange} />
    </div>
  </>
);
