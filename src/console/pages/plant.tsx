// The dashboards: of the site, of each place and machine, and further ones.

import { useState } from 'preact/hooks';
import { isReachable } from '../api';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { canOperate } from '../operate/places';
import { Dialog, Field, useAction } from '../parts/action';
import { Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { WithTileDialog } from '../parts/later';
import { Board } from '../plant/board';
import { SITE, savedBoard, useBoard } from '../plant/boards';
import { valuesError } from '../plant/live';
import { around, labelOf, machineOf, partOf, parts, plant, plantError } from '../plant/model';
import type { Dashboard } from '../plant/types';
import { WallLink } from '../plant/wall-link';
import { go, href, useUnsaved } from '../router';
import { can } from '../session';
import { change, storedValue } from '../setup/entries';
import { t } from '../texts';
import type { JsonObject } from '../types';

const LINKS_MAX = 12;

export function PlantPage({ name = SITE }: { name: string | undefined }) {
  const [draft, setDraft] = useState<Dashboard>();
  const [base, setBase] = useState<JsonObject>({});
  const opening = useAction();
  const [isLinking, setLinking] = useState(false);
  const board = useBoard(name, draft);
  const [hasAllParts, setAllParts] = useState(false);
  if (!plant.value)
    return plantError.value ? (
      <Problem error={plantError.value} />
    ) : can('plant') ? (
      <Loading />
    ) : (
      <Empty title={t.noPage} />
    );
  if (!board) return <Empty title={t.noPage} />;
  const edit = async () => {
    const stored = await storedValue('dashboards', name);
    setBase(stored);
    setDraft(stored.name ? { ...board, tiles: [], ...stored } : board);
  };
  const create = () => {
    setBase({});
    setDraft({ name: Date.now().toString(36), label: t.plant.newBoard, tiles: [] });
  };
  const isEmpty = !draft && !savedBoard(name) && plant.value.machines.length === 0;
  const own = plant.value.dashboards.filter((other) => name === SITE && other.name !== SITE && !partOf(other.name));
  const inside = parts()
    .filter(([part]) => part !== name && (around(part).at(-1) ?? SITE) === name)
    .map(([name]) => ({ name, label: labelOf(name) }));
  const links = [...inside, ...own];
  const isFolded = links.length > LINKS_MAX && !hasAllParts;
  // Links to many machines would push the stopped ones out of view.
  const shown = isFolded ? links.filter((link) => !machineOf(link.name)) : links;
  return (
    <>
      {name !== SITE && <Trail places={around(name)} />}
      {draft ? (
        <Editing draft={draft} base={base} onChange={setDraft} />
      ) : (
        <>
          <div class="title">
            <h1 class="name">{board.label}</h1>
            <div class="buttons end">
              {machineOf(name) && (
                <a class="button" href={href(['devices', name])}>
                  {t.plant.details}
                </a>
              )}
              {partOf(name) && canOperate(name) && (
                <a class="button" href={href(['operate', name])}>
                  {t.operate.link}
                </a>
              )}
              {partOf(name) && (
                <a class="button" href={href(['reports'], { place: name })}>
                  {t.pages.reports}
                </a>
              )}
              <a class="button" href={href(['wall', name])}>
                {t.plant.wall}
              </a>
              {can('configure') && (
                <>
                  <button type="button" onClick={() => setLinking(true)}>
                    {t.plant.link}
                  </button>
                  <button type="button" disabled={opening.isBusy} onClick={() => opening.run(edit)}>
                    {t.plant.edit}
                  </button>
                </>
              )}
            </div>
          </div>
          <ul class="buttons chips" aria-label={t.plant.parts}>
            {shown.map((part) => (
              <li key={part.name}>
                <a class="button" href={href(['plant', part.name])}>
                  {part.label ?? part.name}
                </a>
              </li>
            ))}
            {shown.length < links.length && (
              <li>
                <button type="button" onClick={() => setAllParts(true)}>
                  {t.operate.showMachines(links.length - shown.length)}
                </button>
              </li>
            )}
            {name === SITE && can('configure') && (
              <li>
                <button type="button" class="link" onClick={create}>
                  <Icon name="plus" />
                  {t.plant.newBoard}
                </button>
              </li>
            )}
          </ul>
        </>
      )}
      {isLinking && <WallLink board={board} onCancel={() => setLinking(false)} />}
      <Problem error={opening.error ?? valuesError.value} />
      {isEmpty ? (
        <Empty title={t.plant.none}>
          {t.plant.noneHelp}{' '}
          {can('configure') && <a href={href(['setup', 'machines'], { new: '1' })}>{t.plant.addMachine}</a>}
        </Empty>
      ) : (
        <div class={isReachable.value && !valuesError.value ? '' : 'lost'}>
          <Board board={board} onChange={draft && ((tiles) => setDraft({ ...draft, tiles }))} />
        </div>
      )}
    </>
  );
}

const Trail = ({ places }: { places: string[] }) => (
  <p class="trail">
    <a href={href(['plant'])}>{t.pages.plant}</a>
    {places.map((place) => (
      <a key={place} href={href(['plant', place])}>
        {labelOf(place)}
      </a>
    ))}
  </p>
);

interface EditingProps {
  draft: Dashboard;
  /** Its entry as it was loaded. It is empty for a new dashboard, and for one that comes by default or from a type. */
  base: JsonObject;
  onChange: (draft: Dashboard | undefined) => void;
}

function Editing({ draft, base, onChange }: EditingProps) {
  const [open, setOpen] = useState('');
  const { run, isBusy, error } = useAction();
  const [first] = useState(draft);
  const release = useUnsaved(draft !== first);
  const cancel = () => {
    if (draft === first || confirm(t.discard)) onChange(undefined);
  };
  const finish = async (value: Dashboard | null) => {
    await change('dashboards', draft.name, value, base);
    release();
    onChange(undefined);
    go(['plant', value || partOf(draft.name) ? draft.name : SITE]);
  };
  return (
    <>
      <div class="inline">
        <Field class="short" label={t.plant.dashboard}>
          <input value={draft.label} onInput={(event) => onChange({ ...draft, label: event.currentTarget.value })} />
        </Field>
        <button type="button" onClick={() => setOpen('tile')}>
          <Icon name="plus" />
          {t.plant.addTile}
        </button>
        <div class="buttons end">
          {base.name && (
            <button type="button" class="danger" onClick={() => setOpen('delete')}>
              {t.delete}
            </button>
          )}
          <button type="button" onClick={cancel}>
            {t.cancel}
          </button>
          <button type="button" class="primary" disabled={isBusy} onClick={() => run(() => finish(draft))}>
            {t.save}
          </button>
        </div>
      </div>
      <p class="type">
        {t.plant.editHelp} <HelpLink to={TOPICS.dashboards} />
      </p>
      <Problem error={error} />
      {open === 'tile' && (
        <WithTileDialog>
          {({ TileDialog }) => (
            <TileDialog
              onDone={(tile) => onChange({ ...draft, tiles: [...draft.tiles, tile] })}
              onClose={() => setOpen('')}
            />
          )}
        </WithTileDialog>
      )}
      {open === 'delete' && (
        <Dialog
          title={t.definitions.deleteTitle(draft.label ?? '')}
          verb={t.delete}
          isDangerous
          action={() => finish(null)}
          onClose={() => setOpen('')}
        >
          <p>{t.plant.deleteHelp}</p>
        </Dialog>
      )}
    </>
  );
}
