// Adds many machines of one type, from a table or a file.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { Field, useAction } from '../parts/action';
import { Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { reloadPlant } from '../plant/model';
import { go, href, useUnsaved } from '../router';
import type * as Api from '../schemas';
import { ConfirmChange } from '../setup/affected';
import type { Entry } from '../setup/entries';
import { List } from '../setup/suggestions';
import { t } from '../texts';
import { asCsv, cellsOf, problemsByRow, type Table, withCells } from './table';
import { entriesOf, objectOf, parametersOf } from './types';

const OWN = ['name', 'label', 'place'];
const ROWS_MIN = 3;

export function AddMachines({ type, entries }: { type: Entry; entries: Entry[] }) {
  const fixed = [...OWN, ...parametersOf(type.value)];
  const [table, setTable] = useState<Table>({ titles: fixed, rows: [] });
  const [isFile, setIsFile] = useState(false);
  const [pending, setPending] = useState<{ body: Blob; applied: Api.Applied }>();
  const { run, isBusy, error } = useAction();
  const isFilled = table.rows.some((row) => row.some(Boolean));
  const release = useUnsaved(isFilled);
  const page = ['setup', 'device_types', type.name];
  const post = (body: Blob, isTrial: boolean) =>
    send<Api.Applied>('POST', path(['site', 'machines'], { type: type.name, dry_run: String(isTrial) }), body);
  const preview = (body: Blob) => {
    setIsFile(body instanceof File);
    void run(async () => setPending({ body, applied: await post(body, true) }));
  };
  const chooseFile = ({ currentTarget: input }: { currentTarget: HTMLInputElement }) => {
    const file = input.files?.[0];
    if (file) preview(file);
    // The same file can be chosen again after it is corrected.
    input.value = '';
  };
  const save = async (body: Blob) => {
    await post(body, false);
    await reloadPlant();
    release();
    go(page);
  };
  const problems = error && !isFile ? problemsByRow(error.message, table) : [];
  const listed = problems.map(([row, text]) => (row < 0 ? text : t.types.row(row + 1, text)));
  const places = pending?.applied.added.flatMap((entry) => /^places\/(.*)/.exec(entry)?.[1] ?? []) ?? [];
  return (
    <>
      <a class="back" href={href(page)}>
        <Icon name="left" />
        {type.name}
      </a>
      <div class="title">
        <h1 class="name">{t.types.addTitle(type.name)}</h1>
        <HelpLink to={TOPICS.addMachines} />
      </div>
      <section class="card">
        <p>{t.types.addHelp}</p>
        <Cells table={table} fixed={fixed.length} type={type} problems={problems} onChange={setTable} />
        {isFile ? <Problem error={error} /> : listed.map((text) => <Problem key={text} error={new Error(text)} />)}
        <div class="buttons">
          <button
            type="button"
            class="primary"
            disabled={isBusy || !isFilled}
            onClick={() => preview(new Blob([asCsv(table)]))}
          >
            {t.setup.preview}
          </button>
        </div>
        <Field class="short" label={t.setup.file} hint={t.types.fileHint}>
          <input type="file" disabled={isBusy} onChange={chooseFile} />
        </Field>
        {isBusy && <Loading />}
        <List id="places" names={entriesOf(entries, 'places').map(({ name }) => name)} />
      </section>
      {pending && (
        <ConfirmChange
          verb={t.types.add}
          applied={{ ...pending.applied, undated: [] }}
          action={() => save(pending.body)}
          onClose={() => setPending(undefined)}
        >
          {places.length > 0 && <p>{t.types.newPlaces(places.join(', '))}</p>}
        </ConfirmChange>
      )}
    </>
  );
}

interface CellsProps {
  table: Table;
  /** So many columns have titles that cannot be changed. */
  fixed: number;
  type: Entry;
  problems: [number, string][];
  onChange: (table: Table) => void;
}

function Cells({ table, fixed, type, problems, onChange }: CellsProps) {
  const { titles } = table;
  const shown = titles.map((title, at) =>
    at < OWN.length ? t.setup.word(title) : title.replace(/^./, (first) => first.toUpperCase()),
  );
  // The last row is always empty.
  const rows = Array.from({ length: Math.max(table.rows.length + 1, ROWS_MIN) }, (_, at) => table.rows[at] ?? []);
  const paste = (event: ClipboardEvent, row: number, column: number) => {
    const text = event.clipboardData?.getData('text/plain') ?? '';
    if (!/[\t\n]/.test(text)) return;
    event.preventDefault();
    onChange(withCells(table, cellsOf(text), row, column));
  };
  const enter = (text: string, row: number, column: number) => {
    const next = rows.slice(0, Math.max(table.rows.length, row + 1)).map((cells) => [...cells]);
    (next[row] ?? [])[column] = text;
    onChange({ titles, rows: next });
  };
  const rename = (title: string, column: number) =>
    onChange({ ...table, titles: titles.map((old, at) => (at === column ? title : old)) });
  return (
    <div class="scrolls">
      <table class="inputs">
        <thead>
          <tr>
            <td />
            {titles.map((title, column) => (
              <th key={column}>
                {column < fixed ? (
                  shown[column]
                ) : (
                  <input
                    aria-label={t.types.title(column + 1)}
                    value={title}
                    onInput={(event) => rename(event.currentTarget.value, column)}
                  />
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((cells, row) => (
            <tr key={row} class={problems.some(([at]) => at === row) ? 'wrong' : ''}>
              <td class="type">{row + 1}</td>
              {titles.map((title, column) => (
                <td key={column}>
                  <input
                    type="text"
                    aria-label={t.types.cell(shown[column] ?? '', row + 1)}
                    value={cells[column] ?? ''}
                    placeholder={String(objectOf(type.value.parameters)[title] ?? '')}
                    list={title === 'place' ? 'places' : undefined}
                    spellcheck={false}
                    autoCapitalize="none"
                    onInput={(event) => enter(event.currentTarget.value, row, column)}
                    onPaste={(event) => paste(event, row, column)}
                  />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
