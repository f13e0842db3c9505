// Fields of a definition. A field edits one key, and shows what the server says about it.
import { useState } from 'preact/hooks';
import { Field } from '../parts/action';
import { duration } from '../setup/tidy';
import { t } from '../texts';
import type { Json, JsonObject } from '../types';
import { type Problems, valueAt, withValue } from './text';

export interface Editing {
  definition: JsonObject;
  problems: Problems | undefined;
  onChange: (definition: JsonObject) => void;
}

interface Props {
  class?: string;
  editing: Editing;
  of: string;
  label: string;
  hint?: string;
  placeholder?: string;
  list?: string;
  isRequired?: boolean;
}

function change({ definition, onChange }: Editing, key: string, value: Json): void {
  const isEmpty = value === '' || (Array.isArray(value) && value.length === 0);
  onChange(withValue(definition, key, isEmpty ? undefined : value));
}

const errorAt = ({ problems }: Editing, key: string) => problems?.fields.get(key);

export const TextField = ({ editing, of, isRequired, label, hint = '', class: className = '', ...input }: Props) => (
  <Field class={className} label={label} hint={hint} error={errorAt(editing, of)}>
    <input
      type="text"
      {...input}
      name={of}
      required={isRequired}
      value={String(valueAt(editing.definition, of) ?? '')}
      spellcheck={false}
      autoCapitalize="none"
      onInput={(event) => change(editing, of, event.currentTarget.value)}
    />
  </Field>
);

/** Shows what is typed, such as `10 min`, and stores it as the node reads it. */
export const DurationField = ({ editing, of, isRequired, label, hint = t.rule.durationHint, placeholder }: Props) => {
  const [first] = useState(String(valueAt(editing.definition, of) ?? ''));
  return (
    <Field label={label} hint={hint} error={errorAt(editing, of)}>
      <input
        type="text"
        name={of}
        required={isRequired}
        placeholder={placeholder}
        defaultValue={first}
        autoCapitalize="none"
        onInput={(event) => change(editing, of, duration(event.currentTarget.value))}
      />
    </Field>
  );
};

export const NumberField = ({ editing, of, isRequired, label, hint = '', placeholder = '' }: Props) => (
  <Field label={label} hint={hint} error={errorAt(editing, of)}>
    <input
      type="number"
      step="any"
      name={of}
      required={isRequired}
      placeholder={placeholder}
      defaultValue={String(valueAt(editing.definition, of) ?? '')}
      onInput={({ currentTarget: { value } }) => change(editing, of, value === '' ? '' : Number(value))}
    />
  </Field>
);

export const SelectField = ({ editing, of, label, hint = '', options }: Props & { options: [string, string][] }) => (
  <Field label={label} hint={hint} error={errorAt(editing, of)}>
    <select
      name={of}
      value={String(valueAt(editing.definition, of) ?? options[0]?.[0])}
      onChange={(event) => change(editing, of, event.currentTarget.value)}
    >
      {options.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  </Field>
);

/** Several names, separated by commas. */
export function ListField({
  editing,
  of,
  label,
  hint = '',
  read = (name) => name,
  ...input
}: Props & { read?: (name: string) => string }) {
  const value = valueAt(editing.definition, of);
  const names = (text: string) => text.split(',').flatMap((name) => name.trim() || []);
  return (
    <Field label={label} hint={hint} error={errorAt(editing, of)}>
      <input
        type="text"
        {...input}
        name={of}
        defaultValue={Array.isArray(value) ? value.join(', ') : ''}
        spellcheck={false}
        autoCapitalize="none"
        onInput={(event) => change(editing, of, names(event.currentTarget.value).map(read))}
      />
    </Field>
  );
}
