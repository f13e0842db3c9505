// Shelving. The node calls a shelf a mute.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { shortTime } from '../format';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import { Dialog, Field, useAction } from '../parts/action';
import { Name, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { around, labelOf } from '../plant/model';
import type * as Api from '../schemas';
import { can, isLimited } from '../session';
import { t } from '../texts';
import type { Alert } from '../types';

export const useMutes = () => useLoaded<Api.Mutes>(isLimited() ? null : '/v1/mutes', 15_000);

/** Also those that cover no alarm now. */
export function Mutes({ mutes, onChange }: { mutes: Api.Mute[]; onChange: () => void }) {
  const { run, error } = useAction();
  const end = (id: string) => run(() => send('DELETE', path(['mutes', id])).finally(onChange));
  return (
    <>
      <ul class="rows">
        {mutes.map(({ id, rule, device, place, note, until, by }) => (
          <li key={id}>
            <Icon name="mute" />
            <span class="what">
              <Name text={[rule, labelOf(device ?? ''), labelOf(place ?? '')].filter(Boolean).join(' · ')} />
              <small>{[t.mutes.until(shortTime(until), by), note].filter(Boolean).join(' · ')}</small>
            </span>
            {can('mute') && (
              <button type="button" class="end" onClick={() => void end(id)}>
                {t.mutes.end}
              </button>
            )}
          </li>
        ))}
      </ul>
      <Problem error={error} />
    </>
  );
}

/** The route that shelves one alert does not reach a cell below a site, and refuses a device with `*` in its name. */
const canShelveAlone = ({ site, key }: Alert): boolean => can('shelve') && !site?.includes('/') && !key.includes('*');

/** A cloud passes a mute on to the site. */
export const canShelve = (alert: Alert): boolean => can('mute') || canShelveAlone(alert);

export function ShelveDialog({
  alert,
  onChange,
  onClose,
}: {
  alert: Alert;
  onChange: () => void;
  onClose: () => void;
}) {
  const { rule, key: device } = alert;
  const [what, setWhat] = useState('both');
  const [time, setTime] = useState('2h');
  const [reason, setReason] = useState('');
  const shelve = async () => {
    const scope = what.startsWith('/')
      ? { place: what.slice(1) }
      : { ...(what !== 'device' && { rule }), ...(what !== 'rule' && { device }) };
    // At a cloud, a mute would also stay in the cloud's own list, which unshelving the alert does not change.
    const isOneOfSite = what === 'both' && Boolean(alert.site) && canShelveAlone(alert);
    if (isOneOfSite || !can('mute')) await send('POST', path(['alerts', alert.id, 'shelve']), { for: time, reason });
    else await send('POST', path(['mutes'], { site: alert.site }), { ...scope, for: time, note: reason });
    onChange();
  };
  return (
    <Dialog help={TOPICS.mutes} title={t.mutes.mute} verb={t.mutes.mute} action={shelve} onClose={onClose}>
      <p>{t.mutes.help}</p>
      <Field label={t.mutes.what}>
        <select value={what} disabled={!can('mute')} onChange={(event) => setWhat(event.currentTarget.value)}>
          <option value="both">{t.mutes.both(rule, labelOf(device))}</option>
          <option value="rule">{t.mutes.rule(rule)}</option>
          <option value="device">{t.mutes.device(labelOf(device))}</option>
          {around(device).map((place) => (
            <option key={place} value={`/${place}`}>
              {t.mutes.device(labelOf(place))}
            </option>
          ))}
        </select>
      </Field>
      <Field label={t.mutes.time}>
        <select value={time} onChange={(event) => setTime(event.currentTarget.value)}>
          {Object.entries(t.mutes.times).map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      </Field>
      <Field label={t.alerts.reason}>
        <input required value={reason} maxLength={500} onInput={(event) => setReason(event.currentTarget.value)} />
      </Field>
    </Dialog>
  );
}
