// The devices that the entry of a topic would make, shown before it is saved.

import { path } from '../api';
import { count } from '../format';
import { useLoaded } from '../loaded';
import { Badge, Name } from '../parts/basics';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { JsonObject } from '../types';

const DEVICES_SHOWN = 20;
const TOPICS_SHOWN = 4;

function previewPath(entry: JsonObject): string | null {
  if (!entry.pattern && !entry.preset) return null;
  const keys = ['pattern', 'preset', 'device', 'metric'];
  return path(['topics', 'preview'], Object.fromEntries(keys.map((key) => [key, String(entry[key] ?? '')])));
}

export function TopicDevices({ entry }: { entry: JsonObject }) {
  const { data, error } = useLoaded<Api.TopicPreview>(previewPath(entry), 5000);
  if (!data && !error) return null;
  return (
    <section aria-label={t.topics.devices}>
      <h3>{t.topics.devices}</h3>
      {error ? <p>{error.message}</p> : <Devices devices={data?.devices ?? []} />}
    </section>
  );
}

function Devices({ devices }: { devices: Api.PreviewedDevice[] }) {
  if (devices.length === 0) return <p>{t.topics.noMatch}</p>;
  const merged = devices.filter((device) => device.merges_topics);
  const shown = [...merged, ...devices.filter((device) => !device.merges_topics)].slice(0, DEVICES_SHOWN);
  return (
    <>
      {merged.length > 0 && <p role="alert">{t.topics.mergeHelp}</p>}
      <ul class="rows">
        {shown.map(({ device_id, topics, merges_topics, exists }) => (
          <li key={device_id}>
            <span class="what">
              <Name text={device_id ?? t.topics.namedByMessage} />
              <small>
                {topics.slice(0, TOPICS_SHOWN).join(', ')}
                {topics.length > TOPICS_SHOWN && ', …'}
              </small>
            </span>
            {merges_topics && <Badge tone="warning">{t.topics.merges(count(topics.length))}</Badge>}
            {exists && <Badge tone="warning">{t.topics.exists}</Badge>}
          </li>
        ))}
      </ul>
      {devices.length > shown.length && <p>{t.topics.more(count(devices.length - shown.length))}</p>}
    </>
  );
}
