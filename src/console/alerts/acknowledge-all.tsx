// One fault may raise many alerts: a person takes care of all that match the search, with one note.
import { useState } from 'preact/hooks';
import { ApiError, get, type Params, path, send } from '../api';
import { count } from '../format';
import { Dialog, Field } from '../parts/action';
import { can } from '../session';
import { t } from '../texts';
import type { Alert, FoundAlerts } from '../types';
import { isWaiting } from './words';

const PAGE_ALERTS = 10_000;
/** Requests that are sent together share their commits, and do not each wait for the page to be drawn. */
const TOGETHER = 40;

interface Props {
  /** Selects alerts that are not acknowledged. */
  of: Params;
  /** Their number. */
  waiting: number;
  onChange: () => void;
}

export function AcknowledgeAll({ of, waiting, onChange }: Props) {
  const [isOpen, setOpen] = useState(false);
  const [note, setNote] = useState('');
  if (!can('acknowledge') || (waiting < 2 && !isOpen)) return null;
  const acknowledgeOne = (id: string) =>
    send('POST', path(['alerts', id, 'acknowledge']), note.trim() ? { note: note.trim() } : {}).catch((error) => {
      // An alert may leave the list before its turn.
      if (!(error instanceof ApiError && error.status === 404)) throw error;
    });
  const acknowledge = async () => {
    const url = path(['alerts'], { ...of, limit: PAGE_ALERTS });
    try {
      let found: FoundAlerts;
      let unseen: Alert[];
      do {
        found = await get<FoundAlerts>(url);
        // The alerts of an offline site stay in the list of a cloud.
        unseen = found.alerts.filter((alert) => !isWaiting(alert, 'acknowledge'));
        for (let at = 0; at < unseen.length; at += TOGETHER) {
          await Promise.all(unseen.slice(at, at + TOGETHER).map(({ id }) => acknowledgeOne(id)));
        }
      } while (unseen.length > 0 && found.total > found.alerts.length);
    } finally {
      onChange();
    }
  };
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        {t.alerts.acknowledgeAll(count(waiting))}
      </button>
      {isOpen && (
        <Dialog
          title={t.alerts.acknowledgeAll(count(waiting))}
          verb={t.alerts.acknowledge}
          action={acknowledge}
          onClose={() => setOpen(false)}
        >
          <Field label={t.alerts.note} hint={t.alerts.acknowledgeHelp}>
            <input value={note} maxLength={500} onInput={(event) => setNote(event.currentTarget.value)} />
          </Field>
        </Dialog>
      )}
    </>
  );
}
