// Definitions as text: TOML, or JSON as some programs write it.
import { parse, stringify } from 'smol-toml';
import { isObject } from '../device/patch';
import type { Definitions, Json, JsonObject, NamedText } from '../types';

/** Reads a definition. Throws an error with the position when it is neither. */
export function parsedDefinition(text: string): JsonObject {
  if (text.trimStart().startsWith('{')) {
    const value = JSON.parse(text) as Json;
    return isObject(value) ? value : {};
  }
  return parse(text) as JsonObject;
}

export const written = (definition: JsonObject): string => stringify(definition);

/** All definitions of a kind by name: those that were written here, and those of the configuration file. */
export function everyDefinition({ texts, configured = [] }: Definitions): NamedText[] {
  const others = configured.filter(({ name }) => !texts.some((written) => written.name === name));
  return [...texts, ...others].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** A form would lose comments. */
export const hasComments = (text: string): boolean => /^\s*#/m.test(text);

export interface Problems {
  /** By key, such as `when.value`. */
  fields: Map<string, string>;
  /** Those that belong to no field. */
  others: string[];
}

/** Assigns the problems in a message of the server to the fields that they are about. */
export function problemsIn(message: string, fields: string[]): Problems {
  const found: Problems = { fields: new Map(), others: [] };
  for (const problem of message.split(/; (?=`|unknown key|\w+\[\d+\]|\w+ \S+, \S+:)/)) {
    const [, key = '', text = ''] =
      /^(?:`[^`.]+\.|\w+\[\d+\]\.|\w+ \S+, )([\w.]+)(?:\[\d+\])?[`:]*\s*(.*)$/s.exec(problem) ?? [];
    const field = fields.find((field) => field === key);
    if (field) found.fields.set(field, text);
    else found.others.push(problem);
  }
  return found;
}

/** The value at a path such as `when.value`. */
export function valueAt(definition: JsonObject, key: string): Json | undefined {
  return key.split('.').reduce<Json | undefined>((at, part) => (isObject(at) ? at[part] : undefined), definition);
}

/** A copy with another value at a path. `undefined` removes the key. */
export function withValue(definition: JsonObject, key: string, value: Json | undefined): JsonObject {
  const [first = '', ...rest] = key.split('.');
  const next = { ...definition };
  const inner = definition[first];
  const changed = rest.length > 0 ? withValue(isObject(inner) ? inner : {}, rest.join('.'), value) : value;
  if (changed === undefined) delete next[first];
  else next[first] = changed;
  return next;
}
