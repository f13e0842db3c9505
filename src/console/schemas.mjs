// Prints the types of the API, for schemas.ts: millpond reference openapi | node schemas.mjs
import { text } from 'node:stream/consumers';
import { compile } from 'json-schema-to-typescript';

const mapped = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([key, value]) => [key, change(value, key)]));

/** A schema in the form that the generator reads. A node omits an optional field, and never sends `null` for it. */
function plain(schema, isOptional = false) {
  if (schema === false) return false;
  const { $ref, type, properties, required = [], items, prefixItems, additionalProperties: others, allOf } = schema;
  const isSent = (type) => !isOptional || type !== 'null';
  const each = (schemas) => schemas.map((one) => plain(one));
  const choices = (schema.oneOf ?? schema.anyOf)?.filter(({ type }) => isSent(type));
  const words = schema.const === undefined ? schema.enum : [schema.const];
  const own = {
    type: [type].flat().filter(isSent),
    ...(properties && { required, properties: mapped(properties, (one, key) => plain(one, !required.includes(key))) }),
    ...(items && { items: plain(items) }),
    ...(prefixItems && { items: each(prefixItems), minItems: prefixItems.length, maxItems: prefixItems.length }),
    ...(others && !properties && { additionalProperties: plain(others) }),
  };
  if (own.type.length === 1) [own.type] = own.type;
  const parts = [
    $ref && { tsType: $ref.split('/').at(-1) },
    words ? { enum: words } : type && own,
    choices && { anyOf: each(choices) },
    ...each(allOf ?? []),
  ].filter(Boolean);
  return parts.length > 1 ? { allOf: parts } : (parts[0] ?? { tsType: 'Json' });
}

const { components } = JSON.parse(await text(process.stdin));
const options = { additionalProperties: false, bannerComment: '', style: { singleQuote: true, printWidth: 120 } };
let types = `// Generated from the OpenAPI document by schemas.mjs. Do not edit.
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
`;
for (const name of Object.keys(components.schemas).sort())
  types += await compile(plain(components.schemas[name]), name, options);
// An interface would not count as `Json`.
process.stdout.write(
  types.replace(/^ *\/\*\*.*?\*\/\n/gms, '').replace(/^export interface (\w+)/gm, 'export type $1 ='),
);
