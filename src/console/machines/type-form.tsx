// The form of a device type, with a section for each thing that its machines get.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { TextField } from '../definitions/fields';
import { EMPTY, hasForm, RuleForm } from '../definitions/forms';
import { withValue } from '../definitions/text';
import { Field } from '../parts/action';
import { Icon } from '../parts/icon';
import { Form, Rows } from '../setup/form';
import type { Schema } from '../setup/schema';
import { t } from '../texts';
import type { Json, JsonObject } from '../types';
import { OF_ONE_DEVICE, objectOf } from './types';

/** The form shows other keys first, and these in their sections. */
export const SECTIONS = ['source', 'topic', 'parameters', 'machine', 'computed', 'streams', 'rules', 'dashboard'];

interface Props {
  schema: Schema;
  value: JsonObject;
  onChange: (value: JsonObject) => void;
  problems: Map<string, string>;
  fixed: string[];
}

export function TypeForm({ schema, value, onChange, problems, fixed }: Props) {
  const { properties = {} } = schema;
  const general = Object.fromEntries(Object.entries(properties).filter(([key]) => !SECTIONS.includes(key)));
  const part = (key: string) => ({
    schema: properties[key] ?? {},
    value: objectOf(value[key]),
    onChange: (next: Json | undefined) =>
      onChange(withValue(value, key, Object.keys(next ?? {}).length > 0 ? next : undefined)),
  });
  const list = (key: string) => (
    <Section title={t.setup.word(key, 'device_types')} isFilled={key in value}>
      <p class="type">{t.setup.hint(key, 'device_types', '')}</p>
      <Rows {...part(key)} of={key} value={value[key]} />
    </Section>
  );
  const parameters = part('parameters');
  return (
    <>
      <Form of="device_types" {...{ value, onChange, problems, fixed }} schema={{ ...schema, properties: general }} />
      <Section title={t.setup.word('source')} isFilled={'source' in value}>
        <Source {...part('source')} />
      </Section>
      <Section title={t.setup.word('topic')} isFilled={'topic' in value}>
        <p class="type">{t.types.placeholders}</p>
        <Form {...part('topic')} of="topics" isOptional />
      </Section>
      {!parameters.schema.isHidden && (
        <Section title={t.setup.word('parameters')} isFilled>
          <p class="type">{t.setup.hint('parameters', 'device_types', '')}</p>
          <Form key={Object.keys(parameters.schema.properties ?? {}).join()} {...parameters} of="parameters" />
        </Section>
      )}
      <Section title={t.types.common} isFilled={'machine' in value}>
        <Form {...part('machine')} of="machines" />
      </Section>
      {list('computed')}
      {list('streams')}
      <Section title={t.types.rules} isFilled={'rules' in value}>
        <Rules {...part('rules')} rules={Array.isArray(value.rules) ? value.rules.map(objectOf) : []} />
      </Section>
      {list('dashboard')}
    </>
  );
}

function Section({ title, isFilled, children }: { title: string; isFilled: boolean; children: ComponentChildren }) {
  const [isOpenAtFirst] = useState(isFilled);
  return (
    <details class="section" open={isOpenAtFirst}>
      <summary>{title}</summary>
      {children}
    </details>
  );
}

function Source({ schema, value, onChange }: Pick<Props, 'schema' | 'value' | 'onChange'>) {
  const kind = String(value.kind ?? '');
  const choose = ({ currentTarget: select }: { currentTarget: HTMLSelectElement }) => {
    const isFilled = Object.keys(value).some((key) => key !== 'kind' && key !== 'url');
    if (isFilled && !confirm(t.discard)) select.value = kind;
    else onChange(select.value ? { kind: select.value, url: `\${address}` } : {});
  };
  return (
    <>
      <Field class="short" label={t.types.sourceKind}>
        <select aria-label={t.types.sourceKind} value={kind} onChange={choose}>
          <option value="">{t.types.noSource}</option>
          {OF_ONE_DEVICE.map((one) => (
            <option key={one} value={one}>
              {t.setup.word(one)}
            </option>
          ))}
        </select>
      </Field>
      {kind && <p class="type">{t.types.placeholders}</p>}
      {kind && <Form key={kind} of="sources" schema={schema} value={value} onChange={onChange} />}
    </>
  );
}

function Rules({ schema, rules, onChange }: { schema: Schema; rules: JsonObject[]; onChange: (rules: Json) => void }) {
  // Some fields keep what was typed, so they must not move to the next rule.
  const [removals, setRemovals] = useState(0);
  const put = (at: number, ...instead: JsonObject[]) =>
    onChange([...rules.slice(0, at), ...instead, ...rules.slice(at + 1)]);
  const remove = (at: number) => {
    put(at);
    setRemovals(removals + 1);
  };
  return (
    <>
      {rules.map((rule, at) => {
        const editing = { definition: rule, problems: undefined, onChange: (next: JsonObject) => put(at, next) };
        return (
          <div key={`${removals} ${at}`} class="card">
            {hasForm('rules', rule) ? (
              <>
                <TextField class="short" editing={editing} of="name" label={t.types.ruleName} isRequired />
                <RuleForm editing={editing} isOfType />
              </>
            ) : (
              <Form of="rules" schema={schema.items ?? {}} value={rule} onChange={editing.onChange} />
            )}
            <button type="button" onClick={() => remove(at)}>
              {t.types.removeRule}
            </button>
          </div>
        );
      })}
      <button type="button" onClick={() => put(rules.length, EMPTY.rules)}>
        <Icon name="plus" />
        {t.types.addRule}
      </button>
    </>
  );
}
