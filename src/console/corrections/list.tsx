// The corrections of a device or of the site, and their undoing.
import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { count, dateTime, decimal } from '../format';
import { useLoaded } from '../loaded';
import { Dialog, Field } from '../parts/action';
import { Card, Empty, Loading, Name, Problem, Time } from '../parts/basics';
import { href, route } from '../router';
import { can } from '../session';
import { t } from '../texts';
import { type Correction, type Mark, revision } from './types';

function whatOf({ action, metric, start, end, factor, offset, amount, values, to }: Correction): string {
  if (action === 'rename') return t.corrections.renamed(to ?? '');
  const details = {
    void: '',
    scale: `× ${decimal(factor ?? 1)} + ${decimal(offset ?? 0)}`,
    add: decimal(amount ?? 0),
    replace: values === undefined ? '' : t.corrections.values(count(values)),
  }[action];
  const range = action === 'add' ? dateTime(end) : `${dateTime(start ?? end)} – ${dateTime(end)}`;
  return `${metric}, ${range}: ${t.corrections.actions[action]} ${details}`;
}

/** Says that a figure or a chart has corrected values. */
export const Applied = ({ marks, device = '' }: { marks: Mark[] | undefined; device?: string }) =>
  marks?.length ? (
    <p class="type">
      {t.corrections.applied} <a href={href(['corrections'], { device })}>{t.corrections.show}</a>
    </p>
  ) : null;

export function Corrections() {
  const device = route.value.params.get('device') ?? '';
  return (
    <>
      <h1>{t.corrections.title}</h1>
      <CorrectionList device={device} title={device || t.all} />
    </>
  );
}

/** With `isOptional`, an empty list is not shown. */
export function CorrectionList({ device, title, isOptional }: { device: string; title: string; isOptional?: boolean }) {
  const url = path(['corrections'], { device_id: device, limit: 500 });
  const { data, error } = useLoaded<{ corrections: Correction[]; truncated: boolean }>(url);
  const [undoing, setUndoing] = useState<Correction>();
  const [reason, setReason] = useState('');
  if (isOptional && !data?.corrections.length) return null;
  const undo = async ({ id }: Correction) => {
    await send('POST', path(['corrections', id, 'undo']), { reason });
    setReason('');
    revision.value++;
  };
  return (
    <Card title={title}>
      <Problem error={error} />
      {!data && !error && <Loading />}
      {data?.corrections.length === 0 && <Empty title={t.corrections.empty}>{t.corrections.emptyHelp}</Empty>}
      <ul class="rows">
        {data?.corrections.map((one) => (
          <li key={`${one.site} ${one.id}`}>
            <span class="what">
              <Name text={`${one.device_id}: ${whatOf(one)}`} />
              <small>
                <Time at={one.at} /> · {[one.site, one.by, one.reason].filter(Boolean).join(' · ')}
              </small>
            </span>
            {one.undone && <small class="end">{t.corrections.undoneBy(one.undone.by)}</small>}
            {!one.undone && !one.site && can(one.to ? 'configure' : 'correct') && (
              <button type="button" class="end" onClick={() => setUndoing(one)}>
                {t.corrections.undo}
              </button>
            )}
          </li>
        ))}
      </ul>
      {data?.truncated && <p>{t.corrections.more}</p>}
      {undoing && (
        <Dialog
          title={`${undoing.device_id}: ${whatOf(undoing)}`}
          verb={t.corrections.undo}
          action={() => undo(undoing)}
          onClose={() => setUndoing(undefined)}
        >
          <Field label={t.corrections.why}>
            <input maxLength={500} value={reason} onInput={(event) => setReason(event.currentTarget.value)} />
          </Field>
        </Dialog>
      )}
    </Card>
  );
}
