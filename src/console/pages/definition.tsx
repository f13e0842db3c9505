// Makes or changes one definition, in a form or as text.

import { useState } from 'preact/hooks';
import { ApiError, get, path, send } from '../api';
import { Records } from '../audit/records';
import type { Editing } from '../definitions/fields';
import { EMPTY, FORM_FIELDS, hasForm, RuleForm, WindowForm } from '../definitions/forms';
import { Preview, preview } from '../definitions/preview';
import { everyDefinition, hasComments, parsedDefinition, problemsIn, withValue, written } from '../definitions/text';
import { HelpLink } from '../help/link';
import { ofForm } from '../help/topics';
import { useLoaded } from '../loaded';
import { TrialCounts } from '../machines/members';
import { Choice, Dialog, Field, useAction } from '../parts/action';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { go, href, useUnsaved } from '../router';
import type { Applied } from '../schemas';
import { can } from '../session';
import { ConfirmChange } from '../setup/affected';
import { change } from '../setup/entries';
import { History } from '../setup/history';
import { nameFor } from '../setup/tidy';
import { t } from '../texts';
import type { DefinitionKind, Definitions, JsonObject, Preview as Result } from '../types';

const urlOf = (kind: string, name: string) => path(['site', 'definitions', kind, name]);

export function Definition({ kind, name }: { kind: string; name: string | undefined }) {
  const [restores, setRestores] = useState(0);
  const { data, error, reload } = useLoaded<Definitions>(
    name === undefined ? null : path(['site', 'definitions', kind]),
  );
  const known = Object.hasOwn(EMPTY, kind) ? (kind as DefinitionKind) : 'rules';
  const saved = data && everyDefinition(data).find((one) => one.name === name);
  const isConfigured = saved !== undefined && !data?.texts.includes(saved);
  const text = name === undefined ? written(EMPTY[known]) : saved?.text;
  const beginAgain = async () => {
    await reload();
    setRestores(restores + 1);
  };
  return (
    <>
      <a class="back" href={href(['rules'], { kind: known })}>
        <Icon name="left" />
        {t.definitions.kinds[known]}
      </a>
      <Problem error={error} />
      {name !== undefined && !data && !error && <Loading />}
      {data && !saved && <Empty title={t.definitions.gone} />}
      {text !== undefined && (
        <Editor key={restores} kind={known} name={name} loaded={text} isConfigured={isConfigured} />
      )}
      {name !== undefined && can('configure') && (
        <>
          {known === 'schemas' && <TrialCounts of="schema" name={name} />}
          {known === 'device_types' && <TrialCounts of="type" name={name} />}
          <History kind={known} name={name} exists={saved !== undefined} onRestored={beginAgain} />
        </>
      )}
      {name !== undefined && can('audit') && (
        <Card title={can('configure') ? t.types.records : t.audit.history}>
          <Records key={restores} filter={{ object: `${known}/${name}` }} />
        </Card>
      )}
    </>
  );
}

/** The definition in a text, if a form can show it completely. */
function inForm(kind: DefinitionKind, text: string) {
  try {
    const definition = parsedDefinition(text);
    return hasForm(kind, definition) && !hasComments(text) ? definition : undefined;
  } catch {
    return undefined;
  }
}

interface EditorProps {
  kind: DefinitionKind;
  name: string | undefined;
  loaded: string;
  /** It comes from the configuration file. Saving makes a definition that replaces it. */
  isConfigured: boolean;
}

function Editor({ kind, name, loaded, isConfigured }: EditorProps) {
  const [saved] = useState(loaded);
  const [trial, setTrial] = useState<Applied>();
  const [text, setText] = useState(saved);
  const [isText, setIsText] = useState(() => inForm(kind, saved) === undefined);
  const [newName, setNewName] = useState('');
  const [isDeleting, setDeleting] = useState(false);
  const [tried, setTried] = useState<{ result: Result; rule: JsonObject }>();
  const { run, isBusy, error } = useAction();
  const definition = inForm(kind, text);
  const asForm = !isText && definition;
  const problems = error && problemsIn(error.message, asForm ? (FORM_FIELDS[kind] ?? []) : []);
  const own = name ?? nameFor(newName);
  const release = useUnsaved(text !== saved || newName !== '');
  const title = name ?? t.definitions.create[kind];
  const editing: Editing | undefined = definition && {
    definition,
    problems,
    onChange: (next) => setText(written(next)),
  };

  const isTypeOfAdmin = kind === 'device_types' && name !== undefined && can('configure');
  const changeType = (value: JsonObject | null, isTrial: boolean, coversPast?: boolean) =>
    change(kind, own, value, { name: own, ...parsedDefinition(saved) }, { isTrial, coversPast });

  /** A type that makes sources or topics is a change set. The other route keeps the comments of a text. */
  const write = async (method: 'PUT' | 'DELETE', coversPast?: boolean) => {
    const value = isTypeOfAdmin ? parsedDefinition(method === 'PUT' ? text : saved) : {};
    if (value.source || value.topic || coversPast !== undefined) {
      await changeType(method === 'PUT' ? { name: own, ...value } : null, false, coversPast);
    } else {
      await writeText(method);
    }
    release();
    go(['rules'], { kind });
  };
  /** Writes or deletes the definition, unless another user has done so meanwhile. */
  const writeText = async (method: 'PUT' | 'DELETE') => {
    const present = everyDefinition(await get(path(['site', 'definitions', kind]))).find((one) => one.name === own);
    if (name === undefined && present) throw new Error(t.setup.taken(own));
    if (name !== undefined && present?.text !== saved) throw new Error(t.types.changedMeanwhile);
    await send(method, urlOf(kind, own), method === 'PUT' ? text : undefined);
  };
  const save = (event: Event) => {
    event.preventDefault();
    void run(async () => {
      const applied = isTypeOfAdmin ? await changeType(parsedDefinition(text), true) : undefined;
      if (applied?.affected || applied?.consequences) setTrial(applied);
      else await write('PUT');
    });
  };
  const tryOut = () =>
    run(async () => {
      const rule = withValue(parsedDefinition(text), 'name', own || 'preview');
      setTried({ result: await preview(written(rule)), rule });
    });
  return (
    <>
      <div class="title">
        <h1 class="name" title={title}>
          {title}
        </h1>
        <HelpLink to={ofForm(kind)} />
        {isTypeOfAdmin && (
          <a class="button end" href={href(['setup', kind, own])}>
            {t.types.openForm}
          </a>
        )}
      </div>
      <form onSubmit={save}>
        <Card
          title={t.definitions.definition}
          actions={
            <Choice
              label={t.definitions.view}
              value={asForm ? 'form' : 'text'}
              options={[...(definition ? [['form', t.definitions.form] as [string, string]] : []), ['text', 'TOML']]}
              onChange={(view) => setIsText(view === 'text')}
            />
          }
        >
          {isConfigured && <p>{t.definitions.configuredHelp}</p>}
          <fieldset class="plain" disabled={!can('define')}>
            {name === undefined && (
              <Field class="short" label={t.definitions.name} hint={t.definitions.nameHint}>
                <input
                  name="name"
                  required
                  value={newName}
                  spellcheck={false}
                  autoCapitalize="none"
                  onInput={(event) => setNewName(event.currentTarget.value)}
                />
              </Field>
            )}
            {asForm && editing ? (
              kind === 'rules' ? (
                <RuleForm editing={editing} />
              ) : (
                <WindowForm editing={editing} />
              )
            ) : (
              <Field label="TOML" hint={t.definitions.textHint}>
                <textarea
                  class="code"
                  rows={14}
                  value={text}
                  spellcheck={false}
                  onInput={(event) => setText(event.currentTarget.value)}
                />
              </Field>
            )}
          </fieldset>
          {problems?.others.map((problem) => (
            <Problem
              key={problem}
              error={error instanceof ApiError ? new ApiError(error.status, problem, error.code) : new Error(problem)}
            />
          ))}
          <div class="buttons">
            {can('define') && (
              <button type="submit" class="primary" disabled={isBusy}>
                {t.save}
              </button>
            )}
            {kind === 'rules' && can('define') && (
              <button type="button" disabled={isBusy} onClick={() => void tryOut()}>
                {t.preview.run}
              </button>
            )}
            {name !== undefined && !isConfigured && can('define') && (
              <button type="button" class="danger end" onClick={() => setDeleting(true)}>
                {t.delete}
              </button>
            )}
          </div>
        </Card>
      </form>
      {isBusy && <Loading />}
      {tried && !isBusy && <Preview {...tried} />}
      {trial && (
        <ConfirmChange
          verb={t.save}
          applied={trial}
          action={(coversPast) => write('PUT', coversPast)}
          onClose={() => setTrial(undefined)}
        />
      )}
      {isDeleting && name !== undefined && (
        <Dialog
          title={t.definitions.deleteTitle(name)}
          verb={t.delete}
          isDangerous
          action={() => write('DELETE')}
          onClose={() => setDeleting(false)}
        >
          <p>{t.definitions.deleteHelp}</p>
        </Dialog>
      )}
    </>
  );
}
