// The scrap, products and orders that were entered. Whoever may make entries can change and remove them.
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Params, path } from '../api';
import { count, decimal, SECOND } from '../format';
import { type Loaded, useLoaded } from '../loaded';
import { sendEntry } from '../operate/enter';
import { Dialog } from '../parts/action';
import { Card, Empty, Loading, Name, Problem, Time } from '../parts/basics';
import { useFirst } from '../parts/left-out';
import { labelOf, machineOf } from '../plant/model';
import { can } from '../session';
import { t } from '../texts';
import { EntryDialog } from './dialog';
import type { Entries, Entry } from './types';

const EVERY_MS = 10 * SECOND;
const SHOWN = 10;

function nameOf({ kind, pieces = 0, product, order }: Entry): string {
  if (kind === 'scrap') return t.production.scrapOf(decimal(pieces));
  if (kind === 'product') return product ? `${t.plant.product} ${product}` : t.plant.noProduct;
  return order ? t.production.orderNamed(order) : t.production.orderEnded;
}

function sentenceOf(entry: Entry): string {
  const { kind, reason, product, quantity } = entry;
  const facts = [
    nameOf(entry),
    reason,
    kind === 'order' && product,
    quantity && `${t.production.quantity} ${count(quantity)}`,
  ];
  return facts.filter(Boolean).join(' · ');
}

export function EntriesDialog(props: { place: string; onChange: () => void; onClose: () => void }) {
  const loaded = useLoaded<Entries>(path(['plant', 'entries'], { place: props.place }), EVERY_MS);
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => element.current?.showModal(), []);
  return (
    <dialog ref={element} class="entries" onClose={props.onClose} aria-label={t.production.recentEntries}>
      <h2>{t.production.recentEntries}</h2>
      <List loaded={loaded} onChange={props.onChange} />
      <footer>
        <button type="button" onClick={props.onClose}>
          {t.close}
        </button>
      </footer>
    </dialog>
  );
}

/** A range without an end is live. */
export function EntriesCard({ asked, onChange }: { asked: Params; onChange: () => void }) {
  const loaded = useLoaded<Entries>(path(['plant', 'entries'], asked), asked.end ? 0 : EVERY_MS);
  if (!loaded.error && !loaded.data?.entries.length) return null;
  return (
    <Card title={t.production.entries} class="entries">
      <List loaded={loaded} onChange={onChange} />
    </Card>
  );
}

function List({ loaded: { data, error, reload }, onChange }: { loaded: Loaded<Entries>; onChange: () => void }) {
  const { shown, rest } = useFirst(data?.entries ?? [], SHOWN);
  const [changing, setChanging] = useState<Entry>();
  const [removing, setRemoving] = useState<Entry>();
  const changed = () => {
    void reload();
    onChange();
  };
  const remove = ({ device_id, id }: Entry) =>
    sendEntry('DELETE', path(['devices', device_id, 'entries', id])).finally(changed);
  const machine = changing && machineOf(changing.device_id);
  if (!data) return error ? <Problem error={error} /> : <Loading />;
  return (
    <>
      <Problem error={error} />
      {data.entries.length === 0 && <Empty title={t.production.noEntries} />}
      <ul class="rows">
        {shown.map((entry) => (
          <li key={`${entry.device_id} ${entry.id}`}>
            <span class="what">
              <Name text={sentenceOf(entry)} />
              <small>
                <Time at={entry.at} /> · {labelOf(entry.device_id)} · {entry.by}
              </small>
            </span>
            {can('stops') && (
              <>
                <button
                  type="button"
                  aria-label={t.production.changeEntry(nameOf(entry))}
                  onClick={() => setChanging(entry)}
                >
                  {t.production.change}
                </button>
                <button
                  type="button"
                  aria-label={t.production.removeEntry(nameOf(entry))}
                  onClick={() => setRemoving(entry)}
                >
                  {t.production.remove}
                </button>
              </>
            )}
          </li>
        ))}
      </ul>
      {rest}
      {data.omitted > 0 && <p>{t.production.older(count(data.omitted))}</p>}
      {changing && machine && (
        <EntryDialog
          title={t.production.changeEntry(nameOf(changing))}
          kind={changing.kind}
          machines={[machine]}
          entry={changing}
          onChange={changed}
          onClose={() => setChanging(undefined)}
        />
      )}
      {removing && (
        <Dialog
          title={t.production.removeEntry(nameOf(removing))}
          verb={t.production.remove}
          isDangerous
          action={() => remove(removing)}
          onClose={() => setRemoving(undefined)}
        >
          <p>{t.production.removal}</p>
        </Dialog>
      )}
    </>
  );
}
