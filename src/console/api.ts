// Requests to the node. Every answer also shows whether the node can be reached and whether the login is still valid.

import { signal } from '@preact/signals';
import { keyFor } from './repeats';
import { route } from './router';
import { t } from './texts';
import { noteRefusal, noteWarnings } from './warnings';

export const isReachable = signal(true);
/** Counts how often the node has responded again after a silence. Requests from before that may never end. */
export const recoveries = signal(0);
/** A request was refused because the login is missing or has expired. */
export const needsLogin = signal(false);

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly code = '',
    readonly hint = '',
    readonly retryAfterS = 0,
  ) {
    super(message);
  }
}

export type Params = Record<string, string | number | undefined>;

/** A path of the API. Segments and parameters are encoded, and parameters without a value are omitted. */
export function path(segments: string[], params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined && value !== '') query.set(name, String(value));
  }
  const text = query.toString();
  return `/v1/${segments.map(encodeURIComponent).join('/')}${text && `?${text}`}`;
}

/** A node is unavailable for a moment while it applies an edit, so a read is repeated after these pauses. So is a write
 * whose response is lost. */
const BUSY_PAUSES_MS = [300, 1000, 2000];

const wait = (ms: number) => new Promise((resume) => setTimeout(resume, ms));

/** Sends a request. An object becomes JSON, and text is TOML. */
export async function request(
  method: string,
  url: string,
  body?: object | string,
  signal?: AbortSignal,
): Promise<Response> {
  // With this header the node does not make the browser ask for a password itself.
  const headers: Record<string, string> = { 'X-Requested-With': 'XMLHttpRequest' };
  // The link of a wall keeps its token, and leaves the login of the browser alone.
  const key = route.peek().path[0] === 'wall' && route.peek().params.get('key');
  if (key) headers.Authorization = `Bearer ${key}`;
  const once = keyFor(method, url, body);
  if (once) headers['Idempotency-Key'] = once;
  const init: RequestInit = { method, headers, credentials: 'same-origin', cache: 'no-store' };
  if (signal) init.signal = signal;
  if (body instanceof Blob) init.body = body;
  else if (body !== undefined) {
    const isText = typeof body === 'string';
    init.body = isText ? body : JSON.stringify(body);
    headers['Content-Type'] = isText ? 'application/toml' : 'application/json';
  }
  let response: Response;
  try {
    let sent = fetch(url, init);
    for (const pause of once ? BUSY_PAUSES_MS : []) {
      sent = sent.catch((error) =>
        signal?.aborted ? Promise.reject(error) : wait(pause).then(() => fetch(url, init)),
      );
    }
    response = await sent;
    for (const pause of method === 'GET' ? BUSY_PAUSES_MS : []) {
      if (response.status !== 503) break;
      await wait(pause);
      response = await fetch(url, init);
    }
  } catch (error) {
    if (!signal?.aborted) isReachable.value = false;
    throw signal?.aborted ? error : new ApiError(0, t.unreachable);
  }
  isReachable.value = true;
  if (method === 'GET') noteRefusal(url, response.status === 403);
  if (response.ok) return response;
  if (response.status === 401 && url.split('?')[0] !== '/v1/session') needsLogin.value = true;
  throw await errorOf(response);
}

export async function get<T>(url: string, signal?: AbortSignal): Promise<T> {
  const answer = await getUnnoted<T>(url, signal);
  noteWarnings(url, answer);
  return answer;
}

/** The caller deals with the warnings of the response. */
export async function getUnnoted<T>(url: string, signal?: AbortSignal): Promise<T> {
  return (await request('GET', url, undefined, signal)).json();
}

export async function send<T>(method: string, url: string, body?: object | string): Promise<T> {
  const text = await (await request(method, url, body)).text();
  const answer: unknown = text ? JSON.parse(text) : undefined;
  noteWarnings(url, answer);
  return answer as T;
}

async function errorOf(response: Response): Promise<ApiError> {
  const retryAfter = Number(response.headers.get('Retry-After')) || 0;
  const body: unknown = await response.json().catch(() => null);
  const field = (name: string) => {
    const value = typeof body === 'object' && body !== null ? (body as Record<string, unknown>)[name] : undefined;
    return typeof value === 'string' ? value : '';
  };
  const message = field('error') || `${response.status} ${response.statusText}`;
  return new ApiError(response.status, message, field('code'), field('hint'), retryAfter);
}
