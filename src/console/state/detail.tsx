// One path of shared state: its content, its concurrent values, and the changes that fit its type.
import { useState } from 'preact/hooks';
import { count } from '../format';
import { IconButton, useAction } from '../parts/action';
import { Badge, Card, Empty, Name, Problem, Time } from '../parts/basics';
import { Icon } from '../parts/icon';
import { useFirst } from '../parts/left-out';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { Json, JsonObject } from '../types';
import { AddDialog, DeleteDialog, FieldDialog, MemberDialog, ValueDialog } from './dialogs';
import { changeState } from './requests';
import { type StateType, typeName, words } from './words';

const ITEMS_SHOWN = 50;
const EDITORS = {
  value: { verb: words.setValue, Editor: ValueDialog },
  counter: { verb: words.add, Editor: AddDialog },
  set: { verb: words.insert, Editor: MemberDialog },
  map: { verb: words.setField, Editor: FieldDialog },
};

/** Unset in a read-only view. */
type Apply = ((change: Api.StateChange) => void) | undefined;

interface Props {
  state: Api.SharedState;
  isReadOnly: boolean;
  /** The address of the list alone. */
  back: string;
  reload: () => Promise<unknown>;
}

export function StateDetail({ state, isReadOnly, back, reload }: Props) {
  const [open, setOpen] = useState<'edit' | 'delete' | [string, Json]>();
  const { run, isBusy, error } = useAction();
  const change = (wanted: Api.StateChange) => changeState(state.path, wanted).finally(reload);
  const apply: Apply = isReadOnly ? undefined : (wanted) => void run(() => change(wanted));
  const dialog = { state, change, onClose: () => setOpen(undefined) };
  const { verb, Editor } = EDITORS[state.type as StateType];
  return (
    <Card
      class="detail"
      title={state.path}
      actions={
        <a class="button plain" href={back} aria-label={t.close} title={t.close}>
          <Icon name="close" />
        </a>
      }
    >
      <div class="badges">
        <span class="type">{typeName(state.type)}</span>
        <ConflictBadge state={state} />
      </div>
      <fieldset class="plain" disabled={isBusy}>
        {state.type === 'value' && <pre class="payload">{JSON.stringify(state.value, null, 2)}</pre>}
        {state.type === 'counter' && (
          <div class="figure">
            <strong>{count(state.value as number)}</strong>
          </div>
        )}
        {state.type === 'set' && <Members members={state.value as Json[]} apply={apply} />}
        {state.type === 'map' && <Fields fields={state.value as JsonObject} apply={apply} onEdit={setOpen} />}
        <Conflicts state={state} apply={apply} />
      </fieldset>
      <Problem error={error} />
      {!isReadOnly && (
        <div class="buttons">
          <button type="button" class="primary" onClick={() => setOpen('edit')}>
            {verb}
          </button>
          <button type="button" class="plain end" onClick={() => setOpen('delete')}>
            {words.delete}
          </button>
        </div>
      )}
      {open === 'edit' && <Editor {...dialog} />}
      {open === 'delete' && <DeleteDialog {...dialog} />}
      {Array.isArray(open) && <FieldDialog {...dialog} field={open} />}
    </Card>
  );
}

export const ConflictBadge = ({ state }: { state: Api.SharedState }) =>
  state.conflicts?.length ? <Badge tone="warning">{words.conflict}</Badge> : null;

function Members({ members, apply }: { members: Json[]; apply: Apply }) {
  const { shown, rest } = useFirst(members, ITEMS_SHOWN);
  if (members.length === 0) return <Empty title={words.empty} />;
  return (
    <>
      <ul class="rows">
        {shown.map((member) => {
          const text = JSON.stringify(member);
          return (
            <li key={text}>
              <span class="what name code">{text}</span>
              {apply && (
                <IconButton icon="minus" label={words.remove(text)} onClick={() => apply({ remove: [member] })} />
              )}
            </li>
          );
        })}
      </ul>
      {rest}
    </>
  );
}

interface FieldsProps {
  fields: JsonObject;
  apply: Apply;
  onEdit: (field: [string, Json]) => void;
}

function Fields({ fields, apply, onEdit }: FieldsProps) {
  const { shown, rest } = useFirst(Object.entries(fields), ITEMS_SHOWN);
  if (shown.length === 0) return <Empty title={words.empty} />;
  return (
    <>
      <ul class="rows">
        {shown.map(([name, value]) => (
          <li key={name}>
            <span class="what">
              <small>{name}</small>
              <span class="name code">{JSON.stringify(value)}</span>
            </span>
            {apply && (
              <>
                <IconButton icon="setup" label={words.change(name)} onClick={() => onEdit([name, value])} />
                <IconButton
                  icon="minus"
                  label={words.remove(name)}
                  onClick={() => apply({ fields: { [name]: null } })}
                />
              </>
            )}
          </li>
        ))}
      </ul>
      {rest}
    </>
  );
}

function Conflicts({ state: { conflicts, version }, apply }: { state: Api.SharedState; apply: Apply }) {
  if (!conflicts?.length) return null;
  const choose = ({ field, value }: Api.ConcurrentValue) => {
    const change = typeof field === 'string' ? { fields: { [field]: value } } : { value };
    apply?.({ ...change, if_match: version });
  };
  return (
    <section aria-label={words.concurrent}>
      <h3>{words.concurrent}</h3>
      {apply && <p class="type">{words.concurrentHelp}</p>}
      <ul class="rows">
        {conflicts.map((concurrent) => {
          const { field, value, by, at } = concurrent;
          // A whole counter, set or map has no author. No single change makes it the only content of the path.
          const hasAuthor = typeof at === 'number';
          return (
            <li key={JSON.stringify(concurrent)}>
              <span class="what">
                {field && <Name text={field} />}
                <span class="name code">{JSON.stringify(value)}</span>
                {hasAuthor ? (
                  <small>
                    {by} · <Time at={at} />
                  </small>
                ) : (
                  <small>{words.otherType}</small>
                )}
              </span>
              {apply && hasAuthor && (
                <button type="button" onClick={() => choose(concurrent)}>
                  {words.choose}
                </button>
              )}
            </li>
          );
        })}
      </ul>
    </section>
  );
}
