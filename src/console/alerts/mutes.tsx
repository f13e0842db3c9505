// Muted rules and devices: their alerts are recorded, but the node sends no notifications.

import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { path, send } from '../api';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import { Dialog, Field, IconButton } from '../parts/action';
import { Card, Name, Time } from '../parts/basics';
import { around, labelOf } from '../plant/model';
import type * as Api from '../schemas';
import { can, isLimited } from '../session';
import { t } from '../texts';

/** Counts changes made here, so that the list is requested again. */
const changes = signal(0);

export function Mutes() {
  const { data, reload } = useLoaded<Api.Mutes>(isLimited() ? null : '/v1/mutes', 10_000);
  const changed = changes.value;
  useEffect(() => {
    if (changed > 0) reload();
  }, [changed]);
  if (!data || data.mutes.length === 0) return null;
  const remove = async (id: string) => {
    await send('DELETE', path(['mutes', id])).catch(() => undefined);
    reload();
  };
  return (
    <Card title={t.mutes.title}>
      <ul class="rows">
        {data.mutes.map((mute) => (
          <li key={mute.id}>
            <Name text={[mute.rule, mute.device, labelOf(mute.place ?? '')].filter(Boolean).join(' · ')} />
            <small class="name">{mute.note}</small>
            <small class="end">
              {t.mutes.until} <Time at={mute.until} />
            </small>
            {can('mute') && <IconButton icon="close" label={t.mutes.end} onClick={() => void remove(mute.id)} />}
          </li>
        ))}
      </ul>
    </Card>
  );
}

export function MuteDialog({ rule, device, onClose }: { rule: string; device: string; onClose: () => void }) {
  const [what, setWhat] = useState('both');
  const [time, setTime] = useState('2h');
  const [note, setNote] = useState('');
  const mute = async () => {
    const scope = what.startsWith('/')
      ? { place: what.slice(1) }
      : { ...(what !== 'device' && { rule }), ...(what !== 'rule' && { device }) };
    await send('POST', '/v1/mutes', { ...scope, for: time, ...(note.trim() && { note: note.trim() }) });
    changes.value += 1;
  };
  return (
    <Dialog help={TOPICS.mutes} title={t.mutes.mute} verb={t.mutes.mute} action={mute} onClose={onClose}>
      <p>{t.mutes.help}</p>
      <Field label={t.mutes.what}>
        <select value={what} onChange={(event) => setWhat(event.currentTarget.value)}>
          <option value="both">{t.mutes.both(rule, device)}</option>
          <option value="rule">{t.mutes.rule(rule)}</option>
          <option value="device">{t.mutes.device(device)}</option>
          {around(device).map((place) => (
            <option key={place} value={`/${place}`}>
              {t.mutes.device(labelOf(place))}
            </option>
          ))}
        </select>
      </Field>
      <Field label={t.mutes.time}>
        <select value={time} onChange={(event) => setTime(event.currentTarget.value)}>
          {t.mutes.times.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      </Field>
      <Field label={t.alerts.note}>
        <input value={note} maxLength={500} onInput={(event) => setNote(event.currentTarget.value)} />
      </Field>
    </Dialog>
  );
}
