// Makes, tries, changes or deletes one entry.

import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { ApiError, get, path, send } from '../api';
import { problemsIn } from '../definitions/text';
import { HelpLink } from '../help/link';
import { ofForm, TOPICS } from '../help/topics';
import { Choice, Dialog, Field, useAction } from '../parts/action';
import { Copyable, Loading, Problem } from '../parts/basics';
import { everyPart } from '../plant/model';
import { go, href, useUnsaved } from '../router';
import { t } from '../texts';
import type { JsonObject } from '../types';
import { Certificates } from './certificates';
import { change, type Entry, nameOf } from './entries';
import { Browse, ImportRegisters } from './equipment';
import { Form } from './form';
import { hintOf, type Root, variantsOf } from './schema';
import { Suggestions } from './suggestions';
import { tidy, withAddress, withName } from './tidy';
import { TopicDevices } from './topic-devices';
import { preview, TESTS } from './trials';

interface Props {
  root: Root;
  kind: string;
  entries: Entry[];
  entry: Entry | undefined;
  first: JsonObject;
}

/** A copy is another device, with a name and a history of its own. */
const copyOf = ({ name, label, from, ...rest }: JsonObject): JsonObject => rest;

export function Editor({ root, kind, entries, entry, first }: Props) {
  const variants = useMemo(() => variantsOf(root, kind), []);
  const [standard = ''] = variants.keys();
  const [typed, setTyped] = useState<JsonObject>({ ...(standard && { kind: standard }), ...first });
  const [stored, setStored] = useState(typed);
  const [isSaved, setSaved] = useState(entry !== undefined);
  const [password, setPassword] = useState('');
  const [result, setResult] = useState<ComponentChildren>();
  const [isDeleting, setDeleting] = useState(false);
  const { run, isBusy, error } = useAction();
  const variant = standard && String(typed.kind);
  const test = TESTS[kind];
  const schema = variants.get(variant) ?? {};
  const value = withAddress(tidy(isSaved ? typed : withName(typed, kind, schema), schema, everyPart()));
  const name = nameOf(value, kind);
  const release = useUnsaved(JSON.stringify(typed) !== JSON.stringify(stored) || password !== '');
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
  const problems = problemsIn(error?.message ?? '', Object.keys(schema.properties ?? {}));

  /** Returns the token of a new user. */
  const save = async (isTrial: boolean) => {
    const others = isSaved ? [] : (await get<{ entries: Entry[] }>(path(['site', 'config', kind]))).entries;
    if (others.some((other) => other.name === name)) throw new Error(t.setup.taken(name));
    const { password_hash, token_hash, ...rest } = value;
    const needsSecret = kind === 'users' && (password || !(password_hash || token_hash || value.certificate));
    const { token, ...hash } = needsSecret
      ? await send<Record<string, string>>('POST', '/v1/setup/secrets', password ? { password } : {})
      : {};
    const whole = needsSecret ? { ...rest, ...hash } : value;
    await change(kind, name, whole, isTrial);
    if (isTrial) return;
    setSaved(true);
    setTyped(whole);
    setStored(whole);
    setPassword('');
    return token;
  };
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const verb = event.submitter?.getAttribute('name');
    setResult(undefined);
    void run(async () => {
      const token = await save(verb === 'check');
      if (verb === 'check')
        setResult(kind === 'computed' ? await preview(value) : <p role="status">{t.setup.valid}</p>);
      else if (verb === 'test') setResult(await test?.(name));
      else if (token)
        setResult(
          <>
            <p>{t.setup.token}</p>
            <Copyable text={token} />
          </>,
        );
      else leave();
    });
  };
  const remove = async () => {
    await change(kind, name, null);
    leave();
  };
  return (
    <>
      <div class="title">
        <h1 class="name">{isSaved ? name : t.setup.kinds[kind]?.[1]}</h1>
        <HelpLink to={ofForm(kind, variant)} />
        {kind === 'computed' && <HelpLink to={TOPICS.expressions} text={t.help.expressions} />}
      </div>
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
        <Form
          key={variant}
          of={kind}
          schema={schema}
          value={typed}
          onChange={setTyped}
          problems={problems.fields}
          fixed={isSaved ? (kind === 'topics' ? ['pattern', 'preset'] : ['name']) : []}
        />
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
            {kind === 'computed' ? t.setup.preview : t.setup.check}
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
        <Suggestions device={kind === 'machines' ? name : String([value.devices].flat()[0] ?? '')} entries={entries} />
      </form>
      {kind === 'sources' && (
        <div key={variant} class="columns">
          {variant !== 's7' && variant !== 'coap' && <Browse source={value} onChange={setTyped} />}
          {variant === 'opcua' && value.security !== 'none' && <Certificates source={value} />}
          {variant === 'modbus' && <ImportRegisters source={value} onChange={setTyped} />}
        </div>
      )}
      {isDeleting && (
        <Dialog
          title={t.definitions.deleteTitle(name)}
          verb={t.delete}
          isDangerous
          action={remove}
          onClose={() => setDeleting(false)}
        >
          <p>{t.definitions.deleteHelp}</p>
        </Dialog>
      )}
    </>
  );
}
