// The dialogs that create, change and delete a path of shared state.
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { TOPICS } from '../help/topics';
import { Dialog, Field } from '../parts/action';
import { NumberField, understoodJson } from '../parts/number-field';
import type * as Api from '../schemas';
import type { Json } from '../types';
import { ABSENT, changeState, isAddressable, parseExactly, randomId } from './requests';
import { type StateType, words } from './words';

export interface DialogProps {
  state: Api.SharedState;
  change: (change: Api.StateChange) => Promise<unknown>;
  onClose: () => void;
}

export function CreateDialog(props: { prefix: string; onCreated: (path: string) => void; onClose: () => void }) {
  const [path, setPath] = useState(props.prefix);
  const [type, setType] = useState<StateType>('value');
  const [text, setText] = useState('');
  const create = async () => {
    if (!isAddressable(path)) throw new Error(words.badPath);
    const empty = { counter: { add: 0 }, set: { insert: [] }, map: { fields: {} } };
    const first = type === 'value' ? { value: parseExactly(text) } : empty[type];
    await changeState(path, { ...first, if_match: ABSENT });
    props.onCreated(path);
  };
  return (
    <Dialog title={words.create} verb={words.createVerb} help={TOPICS.state} action={create} onClose={props.onClose}>
      <Field label={words.path} hint={words.pathHelp}>
        <input
          required
          value={path}
          spellcheck={false}
          autoCapitalize="none"
          onInput={(event) => setPath(event.currentTarget.value)}
        />
      </Field>
      <Field label={words.type}>
        <select value={type} onChange={(event) => setType(event.currentTarget.value as StateType)}>
          {Object.entries(words.types).map(([value, name]) => (
            <option key={value} value={value}>
              {name}
            </option>
          ))}
        </select>
      </Field>
      {type === 'value' && <JsonField label={words.types.value} text={text} onInput={setText} />}
    </Dialog>
  );
}

export function ValueDialog({ state, change, onClose }: DialogProps) {
  // The page refreshes behind the dialog. A value that arrives meanwhile must not be overwritten unseen.
  const [version] = useState(state.version);
  const [text, setText] = useState(JSON.stringify(state.value, null, 2));
  const save = () => change({ value: parseExactly(text), if_match: version });
  return (
    <Dialog title={state.path} verb={words.setValue} action={save} onClose={onClose}>
      <JsonField label={words.types.value} text={text} onInput={setText} />
    </Dialog>
  );
}

export function AddDialog({ state, change, onClose }: DialogProps) {
  const [amount, setAmount] = useState<number | undefined>(1);
  // A retry after a lost response has the same id, and so counts once.
  const id = useMemo(randomId, [amount]);
  return (
    <Dialog title={state.path} verb={words.add} action={() => change({ add: amount, id })} onClose={onClose}>
      <NumberField label={words.amount} hint={words.amountHelp} isWhole required value={amount} onChange={setAmount} />
    </Dialog>
  );
}

export function MemberDialog({ state, change, onClose }: DialogProps) {
  const [text, setText] = useState('');
  const insert = () => change({ insert: [parseExactly(text)] });
  return (
    <Dialog title={state.path} verb={words.insert} action={insert} onClose={onClose}>
      <JsonField label={words.member} text={text} onInput={setText} />
    </Dialog>
  );
}

/** Without `field`, the dialog starts empty. */
export function FieldDialog({ state, change, onClose, field }: DialogProps & { field?: [string, Json] }) {
  const [name, setName] = useState(field?.[0] ?? '');
  const [text, setText] = useState(field ? JSON.stringify(field[1], null, 2) : '');
  const save = () => change({ fields: { [name]: parseExactly(text) } });
  return (
    <Dialog title={state.path} verb={words.setField} action={save} onClose={onClose}>
      <Field label={words.field}>
        <input
          required
          disabled={field !== undefined}
          value={name}
          spellcheck={false}
          autoCapitalize="none"
          onInput={(event) => setName(event.currentTarget.value)}
        />
      </Field>
      <JsonField label={words.types.value} text={text} onInput={setText} />
    </Dialog>
  );
}

export const DeleteDialog = ({ state, change, onClose }: DialogProps) => (
  <Dialog
    title={words.deleteTitle(state.path)}
    verb={words.delete}
    isDangerous
    action={() => change({ delete: true })}
    onClose={onClose}
  >
    <p>{words.deleteHelp}</p>
  </Dialog>
);

function parsed(text: string): Json | undefined {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** The form around this field cannot be submitted until the text is JSON. */
function JsonField({ label, text, onInput }: { label: string; text: string; onInput: (text: string) => void }) {
  const element = useRef<HTMLTextAreaElement>(null);
  const value = parsed(text);
  const problem = value === undefined ? words.notJson : '';
  useLayoutEffect(() => element.current?.setCustomValidity(problem), [problem]);
  const understood = value === undefined ? undefined : understoodJson(text, { [label]: value });
  return (
    <Field label={label} hint={understood ?? words.jsonHelp}>
      <textarea
        ref={element}
        class="code"
        rows={4}
        value={text}
        spellcheck={false}
        autoCapitalize="none"
        onInput={(event) => onInput(event.currentTarget.value)}
      />
    </Field>
  );
}
