// What a device type gives its machines, and the schemas that the forms of both need for that.
import { isObject } from '../device/patch';
import type { Entry } from '../setup/entries';
import { type Root, type Schema, variantsOf } from '../setup/schema';
import { patternOf } from '../setup/tidy';
import type { Json, JsonObject } from '../types';
import { types as texts } from './texts';

/** The kinds of sources that read one device. Only these can be part of a type. */
export const OF_ONE_DEVICE = ['modbus', 'opcua', 's7', 'ethernet_ip', 'http', 'prometheus'];

const PLACEHOLDER = /\$\{([^}"]*)\}/g;

export const objectOf = (value: Json | undefined): JsonObject => (isObject(value) ? value : {});
const wordsOf = (value: Json | undefined): string[] => (Array.isArray(value) ? value.map(String) : []);

/** An entry of the site comes before the one of a file that it replaces. */
export function entriesOf(entries: Entry[], kind: string): Entry[] {
  const own = entries.filter((entry) => entry.kind === kind);
  return own.filter((entry, at) => entry.name !== own[at - 1]?.name);
}

/** The type that a machine names, or else the first one whose patterns match. */
export function typeOf(machine: JsonObject, types: Entry[]): JsonObject | undefined {
  const matches = (pattern: string) => patternOf(pattern).test(String(machine.name));
  const isOwn = ({ name, value }: Entry) =>
    machine.type ? name === machine.type : wordsOf(value.devices).some(matches);
  return types.find(isOwn)?.value;
}

export function membersOf(type: string, entries: Entry[]): Entry[] {
  const types = entriesOf(entries, 'device_types');
  const members = entriesOf(entries, 'machines').filter(({ value }) => typeOf(value, types)?.name === type);
  return members.sort((a, b) => a.name.localeCompare(b.name, undefined, { numeric: true }));
}

export const describesMachines = (type: JsonObject | undefined): boolean =>
  Boolean(type?.source ?? type?.topic ?? type?.machine);

/** `press` for `press-1`. */
export const proposedName = (machine: string): string =>
  machine.replace(/[\W_]*\d+$/, '').replace(/[^\w-]+/g, '-') || 'machine';

/** The names in the placeholders of a type, without `name`. */
export function parametersOf(type: JsonObject): string[] {
  const found = JSON.stringify([type.source, type.topic]).matchAll(PLACEHOLDER);
  const names = new Set([...found].map(([, name = '']) => name));
  names.delete('name');
  return [...names].sort();
}

/** The source that a machine gets. A placeholder without a value stays. */
export function sourceOf(type: JsonObject, machine: JsonObject): JsonObject {
  const values: JsonObject = {
    ...objectOf(type.parameters),
    ...objectOf(machine.parameters),
    name: machine.name ?? '',
  };
  const fill = (_: string, value: Json): Json => {
    if (typeof value !== 'string') return value;
    const [first] = value.matchAll(PLACEHOLDER);
    if (first?.[0] === value) return values[first[1] ?? ''] ?? value;
    return value.replace(PLACEHOLDER, (whole, name: string) => String(values[name] ?? whole));
  };
  return JSON.parse(JSON.stringify({ ...objectOf(type.source), ...objectOf(machine.source) }), fill) as JsonObject;
}

/** The values of the fields that a machine leaves empty. */
export function inheritedFrom(type: JsonObject | undefined): JsonObject {
  if (!type) return {};
  const { from: _, ...common } = objectOf(type.machine);
  return { ...common, parameters: objectOf(type.parameters), source: objectOf(type.source) };
}

/** With further facts about some of its properties. */
function amended(schema: Schema, changes: Record<string, Schema>): Schema {
  const one = ([key, own]: [string, Schema]) => [key, { ...own, ...changes[key] }];
  return { ...schema, properties: Object.fromEntries(Object.entries(schema.properties ?? {}).map(one)) };
}

function withPlaceholders(schema: Schema): Schema {
  const { items, properties, additionalProperties: others } = schema;
  const each = Object.entries(properties ?? {}).map(([key, inner]) => [key, withPlaceholders(inner)]);
  return {
    ...schema,
    hasPlaceholders: true,
    ...(items && { items: withPlaceholders(items) }),
    ...(properties && { properties: Object.fromEntries(each) }),
    ...(typeof others === 'object' && { additionalProperties: withPlaceholders(others) }),
  };
}

function sourceSchema(root: Root, source: Json | undefined): Schema {
  const { name: _, ...properties } = variantsOf(root, 'sources').get(String(objectOf(source).kind))?.properties ?? {};
  return withPlaceholders({ properties, wordsOf: 'sources' });
}

/** A field for each parameter. One that is not used any more has a field while it has a value. */
function parametersSchema(type: JsonObject, given: Json | undefined): Schema {
  const names = [...new Set([...parametersOf(type), ...Object.keys(objectOf(given))])];
  const field = (name: string) => [name, { type: 'scalar', label: name.replace(/^./, (first) => first.toUpperCase()) }];
  return { properties: Object.fromEntries(names.map(field)), isHidden: names.length === 0 };
}

/** The keys that a machine and the `machine` of a type have in common. */
function machineSchema(schema: Schema, value: JsonObject, entries: Entry[]): Schema {
  const receivers = entriesOf(entries, 'receivers').map(({ name }) => name);
  const contacts = [...new Set([...receivers, ...wordsOf(value.contacts)])];
  const metric = schema.properties?.metrics?.additionalProperties;
  const row = amended(typeof metric === 'object' ? metric : {}, { type: { label: texts.quoted } });
  return amended(schema, {
    contacts: { items: { type: 'string', enum: contacts, hasNames: true }, isHidden: contacts.length === 0 },
    metrics: { additionalProperties: { ...row, first: 'label kind unit decimals target low high' } },
  });
}

/** The schema of an entry, with what depends on its own values and on other entries. */
export function formSchema(root: Root, kind: string, schema: Schema, value: JsonObject, entries: Entry[]): Schema {
  if (kind === 'device_types') {
    const { machine = {}, computed = {}, streams = {} } = schema.properties ?? {};
    const topic = variantsOf(root, 'topics').get('') ?? {};
    return amended(schema, {
      source: sourceSchema(root, value.source),
      topic: withPlaceholders({ ...amended(topic, { preset: { isHidden: true } }), first: 'pattern metric' }),
      parameters: parametersSchema(value, value.parameters),
      machine: machineSchema(machine, objectOf(value.machine), entries),
      computed: { items: { ...computed.items, first: 'metric expr unit' } },
      streams: { items: { ...streams.items, first: 'name where into' } },
    });
  }
  // Files are chosen, and not typed.
  if (kind === 'formats') return amended(schema, { schema: { isHidden: true }, imports: { isHidden: true } });
  if (kind !== 'machines') return schema;
  const types = entriesOf(entries, 'device_types');
  // A type gives its source and its topic only to the machines that name it.
  const named = (value.type && typeOf(value, types)) || {};
  return amended(machineSchema(schema, value, entries), {
    type: { enum: types.map(({ name }) => name), hasNames: true, isHidden: types.length === 0 && !value.type },
    parameters: parametersSchema(named, value.parameters),
    source: named.source
      ? { ...sourceSchema(root, named.source), first: 'every timeout' }
      : { isHidden: !value.source },
  });
}
