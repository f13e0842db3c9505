// Data that a component shows: loaded when the component appears, and again at an interval while the page is visible.

import { useEffect, useRef, useState } from 'preact/hooks';
import { ApiError, get, needsLogin, recoveries } from './api';
import { revision } from './corrections/types';

/** A connection over a cut cable never ends by itself. */
const ANSWER_MS_MAX = 60_000;
const RETRY_MS = 10_000;

export interface Loaded<T> {
  /** The last answer. It stays while the next one is on its way. */
  data: T | undefined;
  error: ApiError | undefined;
  /** `data` is the answer to the present request, not to an earlier one. */
  isCurrent: boolean;
  /** Ends when the node has responded. */
  reload: () => Promise<void>;
}

/** Loads a path of the API; `null` loads nothing. `everyMs` is the time between an answer and the next request. */
export function useLoaded<T>(url: string | null, everyMs = 0, load = get): Loaded<T> {
  const [answer, setAnswer] = useState<{ data?: T; error?: ApiError; url?: string }>({});
  const reload = useRef(async () => {});
  const isLoggedOut = needsLogin.value;
  useEffect(() => {
    if (url === null) {
      setAnswer({});
      return;
    }
    if (isLoggedOut) return;
    const poll = polled<T>(
      url,
      everyMs,
      (data) => setAnswer({ data, url }),
      (error) => setAnswer((last) => ({ ...last, error })),
      load,
    );
    reload.current = poll.now;
    return poll.stop;
  }, [url, everyMs, isLoggedOut, revision.value]);
  return { data: answer.data, error: answer.error, isCurrent: answer.url === url, reload: () => reload.current() };
}

/** Requests `url` now, and again `everyMs` after each answer while the page is visible. */
export function polled<T>(
  url: string,
  everyMs: number,
  onData: (data: T) => void,
  onError: (error: ApiError) => void,
  load = get,
): { now: () => Promise<void>; stop: () => void } {
  let timer: ReturnType<typeof setTimeout> | undefined;
  let running = new AbortController();
  const now = async () => {
    clearTimeout(timer);
    running.abort();
    const mine = new AbortController();
    running = mine;
    let pause = everyMs;
    if (everyMs > 0) timer = setTimeout(now, ANSWER_MS_MAX);
    try {
      const data = await load<T>(url, mine.signal);
      if (!mine.signal.aborted) onData(data);
    } catch (error) {
      if (!mine.signal.aborted && error instanceof ApiError) onError(error);
      pause = Math.min(everyMs, RETRY_MS);
    }
    if (mine.signal.aborted) return;
    clearTimeout(timer);
    if (everyMs > 0 && !document.hidden) timer = setTimeout(now, pause);
  };
  const onVisible = () => {
    if (!document.hidden && everyMs > 0) void now();
  };
  document.addEventListener('visibilitychange', onVisible);
  // A subscription also runs at once.
  let hasRun = false;
  const unsubscribe = recoveries.subscribe(() => {
    if (!hasRun || everyMs > 0) void now();
    hasRun = true;
  });
  return {
    now,
    stop: () => {
      unsubscribe();
      clearTimeout(timer);
      running.abort();
      document.removeEventListener('visibilitychange', onVisible);
    },
  };
}
