// What the answers on the present page may lack, because nodes of the site did not respond or the role forbids them.
import { computed, signal } from '@preact/signals';

/** A chart repeats its request with other values of these parameters. */
const MOVING = [
  'start',
  'end',
  'step',
  'points',
  'limit',
  'downsample',
  'aggregate',
  'search',
  'after',
  'before',
  'prefix',
];

type Warning = string | { message: string; doubt?: string };

const byRequest = signal(new Map<string, string[]>());

/** Responses about the nodes, and not about the plant. The frame requests the first on every page. */
const OF_NODES = ['/v1/overview?', '/v1/budget?', '/v1/site/members?', '/v1/uplinks?'];

function messagesOf(isWanted: (request: string) => boolean): string[] {
  const messages = [...byRequest.value].flatMap(([request, messages]) => (isWanted(request) ? messages : []));
  return [...new Set(messages)].sort();
}

export const warnings = computed(() => messagesOf(() => true));
export const warningsOfFigures = computed(() => messagesOf((request) => !OF_NODES.includes(request)));

/** Replaces the warnings of a request by those of its newest answer. */
export function noteWarnings(url: string, answer: unknown): void {
  const [path = '', query] = url.split('?');
  const params = new URLSearchParams(query);
  for (const name of MOVING) params.delete(name);
  const key = `${path}?${params}`;
  const all = (answer as { warnings?: Warning[] } | null | undefined)?.warnings ?? [];
  // A report shows its doubts beside its figures.
  const listed = all.filter((warning) => typeof warning === 'string' || !warning.doubt || path !== '/v1/plant/report');
  if (listed.length === 0 && !byRequest.peek().has(key)) return;
  const messages = listed.map((warning) => (typeof warning === 'string' ? warning : warning.message));
  byRequest.value = new Map(byRequest.peek()).set(key, messages);
}

/** The paths that the role of the login does not allow. */
export const refused = signal<string[]>([]);

export function noteRefusal(url: string, isRefused: boolean): void {
  const [path = ''] = url.split('?');
  // The frame requests the overview on every page.
  if (path === '/v1/overview' || refused.peek().includes(path) === isRefused) return;
  refused.value = isRefused ? [...refused.peek(), path].sort() : refused.peek().filter((other) => other !== path);
}

export function forgetWarnings(): void {
  refused.value = [];
  byRequest.value = new Map();
}
