// The messages of a device as they arrive.
import { useEffect, useState } from 'preact/hooks';
import { Card, Empty } from '../parts/basics';
import { Icon } from '../parts/icon';
import { t } from '../texts';
import type { LiveDevice } from './live';

const EVERY_MS = 500;
/** Long messages are shown completely, but fewer of them. */
const CHARACTERS_MAX = 20_000;

function newest({ messages }: LiveDevice): string[] {
  let characters = 0;
  return messages
    .map(({ line }) => line)
    .filter((line, at) => {
      characters += line.length;
      return at === 0 || characters <= CHARACTERS_MAX;
    });
}

export function Messages({ live }: { live: LiveDevice }) {
  const [isPaused, setPaused] = useState(false);
  const [lines, setLines] = useState(() => newest(live));
  useEffect(() => {
    if (isPaused) return;
    const timer = setInterval(() => {
      setLines((lines) => (live.messages[0]?.line === lines[0] ? lines : newest(live)));
    }, EVERY_MS);
    return () => clearInterval(timer);
  }, [isPaused]);
  return (
    <Card
      title={t.messages.title}
      actions={
        <button type="button" class="plain" onClick={() => setPaused(!isPaused)}>
          <Icon name={isPaused ? 'play' : 'pause'} />
          {isPaused ? t.messages.resume : t.messages.pause}
        </button>
      }
    >
      {lines.length === 0 ? (
        <Empty title={t.messages.none} />
      ) : (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the arrow keys scroll it
        <pre class="messages" tabIndex={0}>
          {lines.join('\n')}
        </pre>
      )}
      {lines.length > 0 && <small>{t.messages.newest}</small>}
    </Card>
  );
}
