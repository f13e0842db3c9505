// Events as the node stores them, handed on together: in an animation frame, at most ten times a second.
import { computed } from '@preact/signals';
import { needsLogin, path, recoveries, request } from './api';
import type { Quality, Scalar } from './types';

export interface LiveEvent {
  /** Epoch milliseconds. */
  time: number;
  metrics: [string, Scalar][];
  quality: Quality | undefined;
  /** The line as the node sent it. */
  line: string;
}

/** Events that wait to be shown. The oldest are dropped beyond it. */
const WAITING_MAX = 4000;
/** Nobody reads faster. */
const SHOWN_EVERY_MS = 100;
/** A slow device gets pauses in proportion to its work, so that the page still reacts and scrolls. */
const PAUSES_PER_WORK = 4;
const SHOWN_AT_LEAST_EVERY_MS = 2000;
/** Components render in one frame, and charts draw in the next. */
const TWO_FRAMES_MS = 34;
const PAUSE_MAX_MS = 15_000;
const NOT_METRICS = new Set(['device', 'device_id', 'ts', 'seq', 'quality']);

/** Follows one device until the returned function is called. While the page is hidden there is no connection. */
export function follow(device: string, onEvents: (events: LiveEvent[]) => void, onConnection: (on: boolean) => void) {
  let waiting: string[] = [];
  let frame = 0;
  let next: ReturnType<typeof setTimeout> | undefined;
  let pauseMs = 500;
  let connection: AbortController | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;

  const show = (start: number) => {
    const lines = waiting;
    waiting = [];
    const events = lines.map(parsed).filter((event) => event !== undefined);
    if (events.length > 0) onEvents(events);
    const rest = (now: number) => {
      const work = Math.max(now - start - TWO_FRAMES_MS, 0);
      const pause = Math.min(Math.max(SHOWN_EVERY_MS, PAUSES_PER_WORK * work), SHOWN_AT_LEAST_EVERY_MS);
      next = setTimeout(ready, pause - TWO_FRAMES_MS);
    };
    frame = requestAnimationFrame(() => {
      frame = requestAnimationFrame(rest);
    });
  };
  const ready = () => {
    frame = waiting.length > 0 ? requestAnimationFrame(show) : 0;
  };
  const add = (lines: string[]) => {
    waiting.push(...lines);
    if (waiting.length > WAITING_MAX) waiting = waiting.slice(-WAITING_MAX);
    frame ||= requestAnimationFrame(show);
  };
  const connect = async () => {
    const mine = new AbortController();
    connection = mine;
    try {
      const response = await request('GET', path(['tap'], { device }), undefined, mine.signal);
      onConnection(true);
      pauseMs = 500;
      await readLines(response, add);
    } catch {
      // The next attempt follows below.
    }
    if (mine.signal.aborted) return;
    onConnection(false);
    timer = setTimeout(() => (needsLogin.value ? undefined : connect()), pauseMs);
    pauseMs = Math.min(pauseMs * 2, PAUSE_MAX_MS);
  };
  const disconnect = () => {
    clearTimeout(timer);
    connection?.abort();
  };
  const onVisible = () => {
    disconnect();
    if (!document.hidden) void connect();
  };
  const stopWaiting = computed(() => (needsLogin.value ? undefined : recoveries.value)).subscribe((count) => {
    if (count !== undefined) onVisible();
  });
  document.addEventListener('visibilitychange', onVisible);
  return () => {
    stopWaiting();
    document.removeEventListener('visibilitychange', onVisible);
    cancelAnimationFrame(frame);
    clearTimeout(next);
    disconnect();
  };
}

async function readLines(response: Response, onLines: (lines: string[]) => void): Promise<void> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    const full = lines.filter(Boolean);
    if (full.length > 0) onLines(full);
  }
}

function parsed(line: string): LiveEvent | undefined {
  try {
    const fields = JSON.parse(line) as Record<string, unknown>;
    if (typeof fields.ts !== 'string') return undefined;
    const metrics: [string, Scalar][] = [];
    for (const [name, value] of Object.entries(fields)) {
      if (!NOT_METRICS.has(name) && (value === null || typeof value !== 'object'))
        metrics.push([name, value as Scalar]);
    }
    const quality = fields.quality === 'bad' || fields.quality === 'uncertain' ? fields.quality : undefined;
    return { time: Date.parse(fields.ts), metrics, quality, line };
  } catch {
    return undefined;
  }
}
