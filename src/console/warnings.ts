// What the answers on the present page may lack, because nodes of the site did not respond.
import { computed, signal } from '@preact/signals';

/** A chart repeats its request with other values of these parameters. */
const MOVING = ['start', 'end', 'step', 'points', 'limit', 'downsample', 'aggregate', 'search', 'after'];

const byRequest = signal(new Map<string, string[]>());

export const warnings = computed(() => [...new Set([...byRequest.value.values()].flat())].sort());

/** Replaces the warnings of a request by those of its newest answer. */
export function noteWarnings(url: string, answer: unknown): void {
  const [path = '', query] = url.split('?');
  const params = new URLSearchParams(query);
  for (const name of MOVING) params.delete(name);
  const key = `${path}?${params}`;
  const listed = (answer as { warnings?: ({ message: string } | string)[] } | null | undefined)?.warnings ?? [];
  if (listed.length === 0 && !byRequest.peek().has(key)) return;
  const messages = listed.map((warning) => (typeof warning === 'string' ? warning : warning.message));
  byRequest.value = new Map(byRequest.peek()).set(key, messages);
}

export function forgetWarnings(): void {
  byRequest.value = new Map();
}
