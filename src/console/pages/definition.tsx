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
import { Choice, Dialog, Field, useAction } from '../parts/action';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { go, href, useUnsaved } from '../router';
import { can } from '../session';
import { nameFor } from '../setup/tidy';
import { t } from '../texts';
import type { DefinitionKind, Definitions, JsonObject, Preview as Result } from '../types';

const urlOf = (kind: string, name: string) => path(['site', 'definitions', kind, name]);

export function Definition({ kind, name }: { kind: string; name: string | undefined }) {
  const { data, error } = useLoaded<Definitions>(name === undefined ? null : path(['site', 'definitions', kind]));
  const known = Object.hasOwn(EMPTY, kind) ? (kind as DefinitionKind) : 'rules';
  const saved = data && everyDefinition(data).find((one) => one.name === name);
  const isConfigured = saved !== undefined && !data?.texts.includes(saved);
  const text = name === undefined ? written(EMPTY[known]) : saved?.text;
  return (
    <>
      <a class="back" href={href(['rules'], { kind: known })}>
        <Icon name="left" />
        {t.definitions.kinds[known]}
      </a>
      <Problem error={error} />
      {name !== undefined && !data && !error && <Loading />}
      {data && !saved && <Empty title={t.definitions.gone} />}
      {text !== undefined && <Editor kind={known} name={name} saved={text} isConfigured={isConfigured} />}
      {name !== undefined && can('audit') && (
        <Card title={t.audit.history}>
          <Records filter={{ object: `${known}/${name}` }} />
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
  saved: string;
  /** It comes from the configuration file. Saving makes a definition that replaces it. */
  isConfigured: boolean;
}

function Editor({ kind, name, saved, isConfigured }: EditorProps) {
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

  const save = (event: Event) => {
    event.preventDefault();
    void run(async () => {
      const others = name === undefined ? everyDefinition(await get(path(['site', 'definitions', kind]))) : [];
      if (others.some((other) => other.name === own)) throw new Error(t.setup.taken(own));
      await send('PUT', urlOf(kind, own), text);
      release();
      go(['rules'], { kind });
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
      {isDeleting && name !== undefined && (
        <Dialog
          title={t.definitions.deleteTitle(name)}
          verb={t.delete}
          isDangerous
          action={async () => {
            await send('DELETE', urlOf(kind, name));
            release();
            go(['rules'], { kind });
          }}
          onClose={() => setDeleting(false)}
        >
          <p>{t.definitions.deleteHelp}</p>
        </Dialog>
      )}
    </>
  );
}
