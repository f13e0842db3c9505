// One fault may raise many alerts: a person takes care of all that match the search, with one note.
import { useState } from 'preact/hooks';
import { ApiError, get, type Params, path, send } from '../api';
import { count } from '../format';
import { Dialog, Field, useAction } from '../parts/action';
import { Problem } from '../parts/basics';
import { can } from '../session';
import { t } from '../texts';
import type { FoundAlerts } from '../types';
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
  /** Those that were waiting when the dialog opened. One that comes later has not been seen. */
  const [shown, setShown] = useState<string[]>();
  const [note, setNote] = useState('');
  const opening = useAction();
  if (!can('acknowledge') || (waiting < 2 && !shown)) return null;
  const open = async () => {
    const { alerts } = await get<FoundAlerts>(path(['alerts'], { ...of, limit: PAGE_ALERTS }));
    // The alerts of an offline site stay in the list of a cloud.
    setShown(alerts.filter((alert) => !isWaiting(alert, 'acknowledge')).map(({ id }) => id));
  };
  const acknowledgeOne = (id: string) =>
    send('POST', path(['alerts', id, 'acknowledge']), note.trim() ? { note: note.trim() } : {}).catch((error) => {
      // An alert may leave the list before its turn.
      if (!(error instanceof ApiError && error.status === 404)) throw error;
    });
  const acknowledge = async (ids: string[]) => {
    try {
      for (let at = 0; at < ids.length; at += TOGETHER) {
        await Promise.all(ids.slice(at, at + TOGETHER).map(acknowledgeOne));
      }
    } finally {
      onChange();
    }
  };
  return (
    <>
      <button type="button" disabled={opening.isBusy} onClick={() => opening.run(open)}>
        {t.alerts.acknowledgeAll(count(waiting))}
      </button>
      <Problem error={opening.error} />
      {shown && (
        <Dialog
          title={t.alerts.acknowledgeAll(count(shown.length))}
          verb={t.alerts.acknowledge}
          action={() => acknowledge(shown)}
          onClose={() => setShown(undefined)}
        >
          <Field label={t.alerts.note} hint={t.alerts.acknowledgeHelp}>
            <input value={note} maxLength={500} onInput={(event) => setNote(event.currentTarget.value)} />
          </Field>
        </Dialog>
      )}
    </>
  );
}
