// The view is in the fragment of the address, so that a link opens it: `#/devices/press-1?metric=force`.
import { signal } from '@preact/signals';
import { useLayoutEffect } from 'preact/hooks';
import { t } from './texts';

export interface Route {
  /** Decoded segments: `['devices', 'press-1']`. */
  path: string[];
  params: URLSearchParams;
}

export const route = signal(parse(location.hash));

let hasUnsaved = false;

addEventListener('beforeunload', (event) => {
  if (hasUnsaved) event.preventDefault();
});
addEventListener('hashchange', (event) => {
  if (hasUnsaved && !confirm(t.discard)) {
    history.pushState(null, '', event.oldURL);
    event.stopImmediatePropagation();
    return;
  }
  route.value = parse(location.hash);
});

/** While a form has changes, the console asks before it leaves the view. Returns the function for after they are saved. */
export function useUnsaved(isChanged: boolean): () => void {
  const release = () => {
    hasUnsaved = false;
  };
  useLayoutEffect(() => {
    hasUnsaved = isChanged;
    return release;
  }, [isChanged]);
  return release;
}

export function parse(hash: string): Route {
  const [path = '', query = ''] = hash.replace(/^#\/?/, '').split(/\?(.*)/s);
  return { path: path.split('/').filter(Boolean).map(decoded), params: new URLSearchParams(query) };
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function href(path: string[], params: Record<string, string> = {}): string {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== '')).toString();
  return `#/${path.map(encodeURIComponent).join('/')}${query && `?${query}`}`;
}

export function go(path: string[], params: Record<string, string> = {}): void {
  location.hash = href(path, params);
}

/** Shows another view in place of the present one, which leaves the history. */
export function replace(hash: string): void {
  history.replaceState(null, '', hash);
  route.value = parse(location.hash);
}

/** Changes parameters of the present view, without a new entry in the history. An empty value removes one. */
export function setParams(changes: Record<string, string>): void {
  const { path, params } = route.value;
  const next = { ...Object.fromEntries(params), ...changes };
  replace(href(path, next));
}
