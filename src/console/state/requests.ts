// Reads and changes shared state. Numbers keep their digits, so that the console writes back what an application wrote.
import { type Params, path, request, send } from '../api';
import { SECOND } from '../format';
import { type Loaded, useLoaded } from '../loaded';
import type * as Api from '../schemas';
import type { Json } from '../types';
import { noteWarnings } from '../warnings';

/** The version of a path that does not exist. */
export const ABSENT = '0';

/** Older browsers lack this function, and round whole numbers beyond 2^53. */
const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

/** Like `JSON.parse`, but `JSON.stringify` writes each number of the result as it was. To a set, 1.0 is not 1. */
export function parseExactly<T = Json>(text: string): T {
  return JSON.parse(text, (_, value: unknown, context?: { source?: string }) => {
    const source = context?.source;
    const wouldChange = typeof value === 'number' && source !== undefined && source !== String(value);
    return wouldChange && rawJSON ? rawJSON(source) : value;
  });
}

async function getExactly<T>(url: string, signal?: AbortSignal): Promise<T> {
  const response = await request('GET', url, undefined, signal);
  const page = parseExactly<T>(await response.text());
  noteWarnings(url, page);
  return page;
}

/** `null` loads nothing. */
export const useStates = (params: Params | null): Loaded<Api.SharedStates> =>
  useLoaded<Api.SharedStates>(params && path(['state'], params), 2 * SECOND, getExactly);

/** A browser resolves `.` and `..` in an address, and would send the change to another route. */
export const isAddressable = (statePath: string): boolean =>
  statePath.split('/').every((part) => !['', '.', '..'].includes(part));

export const changeState = (statePath: string, change: Api.StateChange): Promise<unknown> =>
  send('POST', path(['state', ...statePath.split('/')]), change);

/** Pages without TLS have no `crypto.randomUUID`. */
export const randomId = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
