// Chooses what a tile shows.

import { useState } from 'preact/hooks';
import { DurationField, type Editing, NumberField, SelectField, TextField } from '../definitions/fields';
import { TOPICS } from '../help/topics';
import { Choice, Dialog, Field, IconButton } from '../parts/action';
import { Icon } from '../parts/icon';
import { Suggestions } from '../setup/suggestions';
import { t } from '../texts';
import { isCount, marksOf } from './marks';
import { parts } from './model';
import type { Source, Tile } from './types';

const MORE_MAX = 7;
const MARKS = ['target', 'low', 'high'] as const;

export function TileDialog({
  tile: first,
  onDone,
  onClose,
}: {
  tile?: Tile;
  onDone: (tile: Tile) => void;
  onClose: () => void;
}) {
  const [tile, setTile] = useState<Tile>(first ?? { kind: 'value' });
  const [of, setOf] = useState(first && !first.device ? 'place' : 'device');
  const [typing, setTyping] = useState<string>();
  const { kind, device = '', metric = '', more = [], place, target, low, high, ...rest } = tile;
  const hasChoice = kind === 'value' || kind === 'timeline';
  const isOfDevice = kind === 'chart' || (hasChoice && of === 'device');
  const editing: Editing = { definition: tile, problems: undefined, onChange: (next) => setTile(next as Tile) };
  const field = (key: keyof typeof t.plant.fields) => ({ editing, of: key, label: t.plant.fields[key] });
  const size = first || kind === 'value' ? {} : { width: 6, height: 2 };
  const hasMarks = kind === 'value' || kind === 'chart' || kind === 'bars';
  const isRatio = !isOfDevice && !isCount(tile.figure ?? 'oee');
  const usual = marksOf({ kind, ...rest, ...(isOfDevice ? { device, metric } : place && { place }) });
  const done = async () =>
    onDone({
      kind,
      ...size,
      ...rest,
      ...(isOfDevice ? { device, metric } : place && { place }),
      ...(kind === 'chart' && more.length > 0 && { more }),
      ...(hasMarks && { target, low, high }),
    });
  return (
    <Dialog help={TOPICS.dashboards} title={t.plant.tile} verb={t.plant.apply} action={done} onClose={onClose}>
      <SelectField {...field('kind')} options={Object.entries(t.plant.kinds)} />
      {hasChoice && (
        <Choice
          label={t.plant.fields.of}
          value={of}
          options={[
            ['device', t.plant.ofDevice],
            ['place', t.plant.ofPlace],
          ]}
          onChange={setOf}
        />
      )}
      {isOfDevice ? (
        <>
          <TextField {...field('device')} list="devices" isRequired />
          <TextField {...field('metric')} list="metrics" isRequired />
          {kind === 'chart' && (
            <Further more={more} first={device} onChange={(more) => setTile({ ...tile, more })} onTyping={setTyping} />
          )}
          <Suggestions device={typing ?? device} />
        </>
      ) : (
        <SelectField {...field('place')} options={[['', t.plant.site], ...parts()]} />
      )}
      {!isOfDevice && (kind === 'value' || kind === 'bars') && (
        <SelectField {...field('figure')} options={Object.entries(t.plant.figures)} />
      )}
      {kind === 'bars' && <SelectField {...field('by')} options={Object.entries(t.plant.every)} />}
      {['chart', 'timeline', 'bars'].includes(kind) && <DurationField {...field('range')} />}
      {hasMarks && (
        <div class="inline marks">
          {MARKS.map((key) => (
            <NumberField
              key={key}
              {...field(key)}
              placeholder={String(usual[key] ?? '')}
              hint={isRatio ? t.plant.inPercent : ''}
            />
          ))}
        </div>
      )}
      <TextField {...field('title')} />
    </Dialog>
  );
}

interface FurtherProps {
  more: Source[];
  /** The device of the first line. */
  first: string;
  onChange: (more: Source[]) => void;
  /** The device whose metrics the fields propose. */
  onTyping: (device: string | undefined) => void;
}

/** The further lines of a chart. */
function Further({ more, first, onChange, onTyping }: FurtherProps) {
  const put = (at: number, ...instead: Source[]) => onChange([...more.slice(0, at), ...instead, ...more.slice(at + 1)]);
  return (
    <>
      {more.map((source, at) => (
        <div key={at} class="inline">
          {(['device', 'metric'] as const).map((key) => (
            <Field key={key} label={t.plant.further(t.plant.fields[key], at + 2)}>
              <input
                type="text"
                required
                list={`${key}s`}
                spellcheck={false}
                autoCapitalize="none"
                value={source[key]}
                onFocus={() => onTyping(key === 'metric' ? source.device : '')}
                onBlur={() => onTyping(undefined)}
                onInput={(event) => put(at, { ...source, [key]: event.currentTarget.value })}
              />
            </Field>
          ))}
          <IconButton icon="close" label={t.explore.remove} onClick={() => put(at)} />
        </div>
      ))}
      {more.length < MORE_MAX && (
        <div class="buttons">
          <button type="button" onClick={() => put(more.length, { device: first, metric: '' })}>
            <Icon name="plus" />
            {t.plant.addMetric}
          </button>
        </div>
      )}
    </>
  );
}
