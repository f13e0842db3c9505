// Makes, tries, changes or deletes one entry.

import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { ApiError, get, path, send } from '../api';
import { problemsIn } from '../definitions/text';
import { HelpLink } from '../help/link';
import { ofForm, TOPICS } from '../help/topics';
import { MakeType } from '../machines/make-type';
import { Members, TrialCounts } from '../machines/members';
import { SECTIONS, TypeForm } from '../machines/type-form';
import {
  describesMachines,
  entriesOf,
  formSchema,
  inheritedFrom,
  membersOf,
  objectOf,
  sourceOf,
  typeOf,
} from '../machines/types';
import { Choice, Field, useAction } from '../parts/action';
import { Copyable, Loading, Problem } from '../parts/basics';
import { everyPart } from '../plant/model';
import { go, href, route, useUnsaved } from '../router';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { JsonObject } from '../types';
import { ConfirmChange, Outcome, Previewed } from './affected';
import { Certificates } from './certificates';
import { baseOf, change, type Entry, nameOf } from './entries';
import { Browse, ImportRegisters } from './equipment';
import { Form } from './form';
import { FormatFiles } from './format-files';
import { History } from './history';
import { Rename } from './rename';
import { hintOf, type Root, variantsOf } from './schema';
import { Suggestions } from './suggestions';
import { tidy, withAddress, withName, withUntouched } from './tidy';
import { TopicDevices } from './topic-devices';
import { preview, previewOfStream, TESTS } from './trials';

interface Props {
  root: Root;
  kind: string;
  entries: Entry[];
  entry: Entry | undefined;
  first: JsonObject;
  /** Loads the entries again. */
  onSaved: () => Promise<void>;
  /** Also begins the form again. */
  onRestored: () => Promise<void>;
}

/** They have expressions, and a preview of their results. */
const COMPUTING = ['computed', 'streams'];

/** A copy is another device, with a name and a history of its own. */
const copyOf = ({ name, label, from, ...rest }: JsonObject): JsonObject => rest;

const needsCertificates = ({ kind, security }: JsonObject) => kind === 'opcua' && security !== 'none';

/** Browsing needs an address, which one of the type's machines gives. */
function TypeEquipment({
  type,
  member,
  onChange,
}: {
  type: JsonObject;
  member: JsonObject | undefined;
  onChange: (source: JsonObject) => void;
}) {
  const source = objectOf(type.source);
  return (
    <div key={String(source.kind)} class="columns">
      {member && source.kind !== 's7' && source.kind !== 'kafka' && (
        <Browse source={source} asked={sourceOf(type, member)} onChange={onChange} />
      )}
      {source.kind === 'modbus' && <ImportRegisters source={source} onChange={onChange} />}
    </div>
  );
}

export function Editor({ root, kind, entries, entry, first, onSaved, onRestored }: Props) {
  const variants = useMemo(() => variantsOf(root, kind), []);
  const [standard = ''] = variants.keys();
  const [typed, setTyped] = useState<JsonObject>({ ...(standard && { kind: standard }), ...first });
  const [stored, setStored] = useState(typed);
  const [base, setBase] = useState(entry ? baseOf(entries, kind, entry.name) : {});
  const [saves, setSaves] = useState(0);
  const [pending, setPending] = useState<{ applied: Api.Applied; save: (coversPast?: boolean) => Promise<void> }>();
  const [secretVersion, setSecretVersion] = useState(entry?.secret_version);
  const [isSaved, setSaved] = useState(entry !== undefined);
  const [password, setPassword] = useState('');
  const [result, setResult] = useState<ComponentChildren>();
  const [isDeleting, setDeleting] = useState(false);
  const { run, isBusy, error } = useAction();
  const variant = standard && String(typed.kind);
  const test = TESTS[kind];
  const schema = formSchema(root, kind, variants.get(variant) ?? {}, typed, entries);
  const tidied = (keys: JsonObject) => withAddress(tidy(keys, schema, everyPart()));
  const value = isSaved ? withUntouched(tidied(typed), tidied(base), base) : tidied(withName(typed, kind, schema));
  const isType = kind === 'device_types';
  const ownType = kind === 'machines' ? typeOf(value, entriesOf(entries, 'device_types')) : undefined;
  const name = nameOf(value, kind);
  const member = isType ? membersOf(name, entries)[0]?.value : undefined;
  const isChanged = JSON.stringify(typed) !== JSON.stringify(stored) || password !== '';
  const release = useUnsaved(isChanged);
  const leave = () => {
    release();
    go(['setup', kind]);
  };
  const chooseVariant = (kind: string) => {
    const { kind: _, name, ...rest } = typed;
    if (kind === variant || (Object.keys(rest).length > 0 && !confirm(t.discard))) return;
    setTyped({ kind, ...(name && { name }) });
    setStored({ kind });
  };
  const hasField = (key: string) => !schema.properties?.[key]?.isHidden && !(isType && SECTIONS.includes(key));
  const problems = problemsIn(error?.message ?? '', Object.keys(schema.properties ?? {}).filter(hasField));
  const fixed = isSaved ? (kind === 'topics' ? ['pattern', 'preset'] : ['name']) : [];
  const form = { schema, value: typed, onChange: setTyped, problems: problems.fields, fixed };

  /** The entry with the secret of a user, and the token if that is a new one. */
  const completed = async () => {
    const others = isSaved ? [] : (await get<{ entries: Entry[] }>(path(['site', 'config', kind]))).entries;
    if (others.some((other) => other.name === name)) throw new Error(t.setup.taken(name));
    const { password_hash, token_hash, ...rest } = value;
    const needsSecret = kind === 'users' && (password || !(password_hash || token_hash || value.certificate));
    const { token, ...hash } = needsSecret
      ? await send<Record<string, string>>('POST', '/v1/setup/secrets', password ? { password } : {})
      : {};
    return { whole: needsSecret ? { ...rest, ...hash } : value, token };
  };
  /** The form stays open. The node may have merged the edit with others. */
  const continueEditing = async () => {
    const { entries } = await get<{ entries: Entry[] }>(path(['site', 'config', kind]));
    const saved = baseOf(entries, kind, name);
    setSecretVersion(entries.find((one) => one.name === name)?.secret_version);
    setSaved(true);
    setBase(saved);
    setTyped(saved);
    setStored(saved);
    setPassword('');
    setSaves(saves + 1);
    await onSaved();
  };
  const needsConsent = ({ affected = [], undated = [], consequences = [] }: Api.Applied) => {
    // The patterns of a new type are listed too, but change no machine by themselves.
    const own = kind === 'machines' ? name : isSaved ? undefined : [value.devices].flat().join(', ');
    const hasQuestion = undated.length > 0 || consequences.some(({ is_question }) => is_question);
    return hasQuestion || affected.some(({ machine }) => machine !== own);
  };
  const check = async (whole: JsonObject) => {
    const applied = await change(kind, name, whole, base, { isTrial: true });
    if (kind === 'computed') return preview(value);
    if (kind === 'streams') return previewOfStream(value);
    return (
      <>
        <p role="status">{t.setup.valid}</p>
        {(applied.affected || applied.consequences) && <Outcome applied={applied} />}
      </>
    );
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const verb = event.submitter?.getAttribute('name');
    setResult(undefined);
    void run(async () => {
      const { whole, token } = await completed();
      if (verb === 'check') return setResult(await check(whole));
      const save = async (coversPast?: boolean) => {
        await change(kind, name, whole, base, { coversPast, secretVersion });
        if (verb !== 'test' && !token) return leave();
        if (token)
          setResult(
            <>
              <p>{t.setup.token}</p>
              <Copyable text={token} />
            </>,
          );
        await continueEditing();
        if (verb === 'test') setResult(await test?.(name));
      };
      const applied = await change(kind, name, whole, base, { isTrial: true });
      return needsConsent(applied) ? setPending({ applied, save }) : save();
    });
  };
  return (
    <>
      <div class="title">
        <h1 class="name">{isSaved ? name : t.setup.kinds[kind]?.[1]}</h1>
        <HelpLink to={ofForm(kind, variant)} />
        {COMPUTING.includes(kind) && <HelpLink to={TOPICS.expressions} text={t.help.expressions} />}
        {(kind === 'machines' || (kind === 'sources' && isSaved)) && (
          <MakeType name={nameOf(stored, kind)} entries={entries} isChanged={isChanged} />
        )}
        {isSaved && entry?.from !== 'file' && <Rename kind={kind} name={name} isChanged={isChanged} />}
      </div>
      {isSaved && isType && <Members type={name} entries={entries} />}
      {isSaved && (isType || kind === 'schemas') && <TrialCounts of={isType ? 'type' : 'schema'} name={name} />}
      <form class="card" onSubmit={submit}>
        {standard && !isSaved && (
          <Choice
            label={t.plant.fields.kind}
            value={variant}
            options={[...variants.keys()].map((one) => [one, t.setup.word(one)])}
            onChange={chooseVariant}
          />
        )}
        {standard && <p>{hintOf(schema, (key) => schema.properties?.[key] && `“${t.setup.word(key, kind)}”`)}</p>}
        {entry?.from === 'file' && <p>{t.definitions.configuredHelp}</p>}
        {entry?.problem && <Problem error={new Error(entry.problem)} />}
        {describesMachines(ownType) && <p>{t.types.inherits}</p>}
        {isType ? (
          <TypeForm {...form} />
        ) : (
          <Form key={variant} of={kind} inherited={inheritedFrom(ownType)} {...form} />
        )}
        {kind === 'formats' && <FormatFiles format={value} isSaved={isSaved && !isChanged} onChange={setTyped} />}
        {kind === 'topics' && !isSaved && <TopicDevices entry={value} />}
        {kind === 'users' && (
          <Field class="short" label={t.setup.newPassword} hint={t.setup.passwordHint}>
            <input
              type="password"
              autoComplete="new-password"
              value={password}
              onInput={(event) => setPassword(event.currentTarget.value)}
            />
          </Field>
        )}
        {problems.others.filter(Boolean).map((problem) => (
          <Problem
            key={problem}
            error={error instanceof ApiError ? new ApiError(error.status, problem, error.code) : new Error(problem)}
          />
        ))}
        <div class="buttons">
          <button type="submit" class="primary" disabled={isBusy}>
            {t.save}
          </button>
          {test && (
            <button type="submit" name="test" disabled={isBusy}>
              {t.setup.test}
            </button>
          )}
          <button type="submit" name="check" disabled={isBusy}>
            {COMPUTING.includes(kind) ? t.setup.preview : t.setup.check}
          </button>
          {isSaved && kind === 'machines' && (
            <a class="button" href={href(['setup', kind], { new: JSON.stringify(copyOf(value)) })}>
              {t.setup.copyMachine}
            </a>
          )}
          {isSaved && entry?.from !== 'file' && (
            <button type="button" class="danger end" onClick={() => setDeleting(true)}>
              {t.delete}
            </button>
          )}
        </div>
        {isBusy ? <Loading /> : result}
        <Suggestions
          device={kind === 'machines' ? name : String(member?.name ?? [value.devices].flat()[0] ?? '')}
          entries={entries}
        />
      </form>
      {kind === 'sources' && (
        <div key={variant} class="columns">
          {variant !== 's7' && variant !== 'coap' && variant !== 'kafka' && (
            <Browse source={value} onChange={setTyped} />
          )}
          {needsCertificates(value) && <Certificates source={value} />}
          {variant === 'modbus' && <ImportRegisters source={value} onChange={setTyped} />}
        </div>
      )}
      {isType && value.source && (
        <TypeEquipment type={value} member={member} onChange={(source) => setTyped({ ...typed, source })} />
      )}
      {ownType && value.type && needsCertificates(sourceOf(ownType, value)) && (
        <Certificates source={sourceOf(ownType, value)} />
      )}
      {(isSaved || route.value.path[2]) && (
        <History
          key={saves}
          kind={kind}
          name={isSaved ? name : (route.value.path[2] ?? '')}
          exists={isSaved}
          onRestored={onRestored}
        />
      )}
      {pending && (
        <ConfirmChange
          verb={t.save}
          applied={pending.applied}
          action={pending.save}
          onClose={() => setPending(undefined)}
        />
      )}
      {isDeleting && (
        <Previewed
          title={t.definitions.deleteTitle(name)}
          verb={t.delete}
          isDangerous
          post={(isTrial) => change(kind, name, null, base, { isTrial })}
          onMade={leave}
          onClose={() => setDeleting(false)}
        >
          <p>{t.definitions.deleteHelp}</p>
        </Previewed>
      )}
    </>
  );
}
