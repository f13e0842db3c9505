// The forms of rules and windows. Keys that a form does not show are kept.

import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import { Field } from '../parts/action';
import { everyPart, parts } from '../plant/model';
import { Form } from '../setup/form';
import type { Schema } from '../setup/schema';
import { List } from '../setup/suggestions';
import { place } from '../setup/tidy';
import { t } from '../texts';
import type { DefinitionKind, JsonObject } from '../types';
import { DurationField, type Editing, ListField, NumberField, SelectField, TextField } from './fields';
import { valueAt, withValue } from './text';

export const FORM_FIELDS: Partial<Record<DefinitionKind, string[]>> = {
  rules: [
    'when.metric',
    'when.op',
    'when.value',
    'when.clear',
    'when.after',
    'when.is',
    'when.expr',
    'when.first',
    'when.then',
    'when.then_no',
    'when.within',
    'command.name',
    'command.device',
    'for',
    'severity',
    'message',
    'device_types',
    'streams',
  ],
  windows: ['size', 'by', 'attribute', 'metrics', 'aggregates', 'device_types', 'streams', 'lateness'],
};

/** The conditions that the form offers, as they begin. */
const CONDITIONS: JsonObject = {
  threshold: { type: 'threshold', metric: '', op: '>', value: 0 },
  state: { type: 'state', is: 'fault' },
  expression: { type: 'expression', expr: '' },
  silence: { type: 'silence', after: '5m' },
  then_no: { type: 'sequence', first: '', then_no: '', within: '30s' },
  // biome-ignore lint/suspicious/noThenProperty: the configuration has this key
  sequence: { type: 'sequence', first: '', then: '', within: '30s' },
};

const STATES = Object.entries(t.plant.times).filter(([kind]) => kind !== 'no_data');

export const EMPTY: Record<DefinitionKind, JsonObject> = {
  rules: { when: CONDITIONS.threshold ?? {}, for: '10s', severity: 'warning' },
  windows: { size: '1m' },
  schemas: { version: 1, metrics: { temperature: { type: 'f64', unit: 'Cel' } } },
  device_types: { devices: ['press-*'] },
};

/** Whether the form has all of the definition's main fields. Others are edited as text. */
export const hasForm = (kind: DefinitionKind, definition: JsonObject): boolean =>
  kind === 'rules'
    ? Object.hasOwn(CONDITIONS, String(valueAt(definition, 'when.type')))
    : kind === 'windows' && (definition.kind ?? 'tumbling') === 'tumbling' && !definition.calendar;

const NUMBER: Schema = { type: 'number' };
const TRAITS: Schema = {
  first: '',
  properties: {
    attributes: { description: t.rule.attributesHint, additionalProperties: { type: 'scalar' } },
    near: {
      description: t.rule.nearHint,
      properties: { latitude: NUMBER, longitude: NUMBER, meters: NUMBER },
      required: ['latitude', 'longitude', 'meters'],
    },
  },
};

/** Selects devices by their attributes and their location. */
const Traits = ({ editing }: { editing: Editing }) => (
  <div class="field whole">
    <Form of="traits" schema={TRAITS} value={editing.definition} onChange={editing.onChange} />
  </div>
);

const Places = ({ editing }: { editing: Editing }) => (
  <>
    <ListField
      editing={editing}
      of="places"
      label={t.rule.places}
      list="parts"
      read={(text) => place(text, everyPart())}
      hint={t.rule.typesHint}
      placeholder={t.rule.allTypes}
    />
    <List id="parts" names={parts().map(([name]) => name)} />
  </>
);

const Streams = ({ editing }: { editing: Editing }) => (
  <ListField editing={editing} of="streams" label={t.setup.word('streams')} hint={t.rule.streamsHint} />
);

function Sequence({ editing, next }: { editing: Editing; next: string }) {
  // An empty field keeps its key, which tells the kind of the sequence.
  const onChange = (rule: JsonObject) =>
    editing.onChange(withValue(rule, `when.${next}`, valueAt(rule, `when.${next}`) ?? ''));
  return (
    <>
      <TextField editing={editing} of="when.first" label={t.rule.first} placeholder="closed" isRequired />
      <TextField
        editing={{ ...editing, onChange }}
        of={`when.${next}`}
        label={t.rule.next}
        placeholder="clamped"
        isRequired
      />
      <DurationField editing={editing} of="when.within" label={t.rule.within} isRequired />
    </>
  );
}

function Command({ editing }: { editing: Editing }) {
  const onChange = (rule: JsonObject) =>
    editing.onChange(valueAt(rule, 'command.name') ? rule : withValue(rule, 'command', undefined));
  return (
    <>
      <TextField
        editing={{ ...editing, onChange }}
        of="command.name"
        label={t.rule.command}
        hint={t.rule.commandHint}
      />
      {'command' in editing.definition && (
        <TextField editing={editing} of="command.device" label={t.rule.commandTo} placeholder="{device}" />
      )}
    </>
  );
}

export function RuleForm({ editing, isOfType }: { editing: Editing; isOfType?: boolean }) {
  const metrics = useLoaded<{ data: string[] }>('/prometheus/api/v1/label/__name__/values').data?.data ?? [];
  const type = String(valueAt(editing.definition, 'when.type'));
  const next = valueAt(editing.definition, 'when.then') === undefined ? 'then_no' : 'then';
  const chooseType = (chosen: string) => {
    const definition = { ...editing.definition, when: CONDITIONS[chosen] ?? {} };
    editing.onChange(
      valueAt(definition, 'when.type') === 'sequence' ? withValue(definition, 'for', undefined) : definition,
    );
  };
  return (
    <div class="fields">
      <Field label={t.rule.when}>
        <select
          value={type === 'sequence' && next === 'then_no' ? next : type}
          onChange={(event) => chooseType(event.currentTarget.value)}
        >
          <option value="threshold">{t.rule.threshold}</option>
          <option value="state">{t.rule.isInState}</option>
          <option value="silence">{t.rule.isSilent}</option>
          <option value="expression">{t.rule.isTrue}</option>
          <option value="then_no">{t.rule.doesNotFollow}</option>
          <option value="sequence">{t.rule.follows}</option>
        </select>
      </Field>
      {type === 'silence' && <DurationField editing={editing} of="when.after" label={t.rule.silence} isRequired />}
      {type === 'state' && <SelectField editing={editing} of="when.is" label={t.device.state} options={STATES} />}
      {type === 'expression' && (
        <div class="field wide">
          <TextField
            editing={editing}
            of="when.expr"
            label={t.setup.word('expr')}
            placeholder={t.rule.exprExample}
            isRequired
          />
          <HelpLink to={TOPICS.expressions} text={t.help.expressions} />
        </div>
      )}
      {type === 'sequence' && <Sequence editing={editing} next={next} />}
      {type === 'threshold' && (
        <>
          <TextField editing={editing} of="when.metric" label={t.rule.metric} list="metrics" isRequired />
          <datalist id="metrics">
            {metrics.map((metric) => (
              <option key={metric} value={metric} />
            ))}
          </datalist>
          <SelectField editing={editing} of="when.op" label={t.rule.op} options={t.rule.ops} />
          <NumberField editing={editing} of="when.value" label={t.rule.value} isRequired />
          <NumberField editing={editing} of="when.clear" label={t.rule.clear} hint={t.rule.clearHint} />
        </>
      )}
      {type !== 'silence' && type !== 'sequence' && <DurationField editing={editing} of="for" label={t.rule.for} />}
      <SelectField editing={editing} of="severity" label={t.rule.severity} options={t.rule.severities} />
      {!isOfType && (
        <ListField
          editing={editing}
          of="device_types"
          label={t.rule.types}
          hint={t.rule.typesHint}
          placeholder={t.rule.allTypes}
        />
      )}
      <Places editing={editing} />
      <Streams editing={editing} />
      <TextField
        class="wide"
        editing={editing}
        of="message"
        label={t.rule.message}
        hint={t.rule.messageHint}
        placeholder={t.rule.messageExample}
      />
      <Command editing={editing} />
      <Traits editing={editing} />
    </div>
  );
}

/** Only a window by an attribute names one. */
const withGrouping = (window: JsonObject) =>
  window.by === 'attribute' ? window : withValue(window, 'attribute', undefined);

export const WindowForm = ({ editing }: { editing: Editing }) => (
  <div class="fields">
    <DurationField editing={editing} of="size" label={t.window.size} isRequired />
    <SelectField
      editing={{ ...editing, onChange: (next) => editing.onChange(withGrouping(next)) }}
      of="by"
      label={t.window.by}
      options={t.window.groups}
    />
    {editing.definition.by === 'attribute' && (
      <TextField editing={editing} of="attribute" label={t.window.attribute} placeholder="vendor" isRequired />
    )}
    <ListField editing={editing} of="metrics" label={t.window.metrics} placeholder={t.window.allMetrics} />
    <ListField editing={editing} of="aggregates" label={t.window.aggregates} placeholder="count, sum, min, max, mean" />
    <ListField editing={editing} of="device_types" label={t.rule.types} placeholder={t.rule.allTypes} />
    <Places editing={editing} />
    <DurationField
      editing={editing}
      of="lateness"
      label={t.window.lateness}
      hint={t.window.latenessHint}
      placeholder="0s"
    />
    <Traits editing={editing} />
  </div>
);
