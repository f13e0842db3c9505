// The tiles of a dashboard on twelve columns. With `onChange`, mouse and keyboard move and resize them.

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { isWall } from '../node';
import { IconButton } from '../parts/action';
import { Icon } from '../parts/icon';
import { WithTileDialog } from '../parts/later';
import { t } from '../texts';
import { Content, titleOf } from './tiles';
import { Turns } from './turns';
import type { Dashboard, Tile } from './types';

const COLUMNS = 12;
const ROWS_MAX = 8;
const ARROWS: Record<string, [number, number]> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

const within = (value: number, most: number) => Math.min(Math.max(Math.round(value), 1), most);

export function Grid({
  board: { name, tiles },
  onChange,
}: {
  board: Dashboard;
  onChange?: ((tiles: Tile[]) => void) | undefined;
}) {
  const [open, setOpen] = useState(-1);
  const [grid, dragged, moved] = [useRef<HTMLDivElement>(null), useRef(-1), useRef(-1)];
  useLayoutEffect(() => {
    grid.current?.children[moved.current]?.querySelector('button')?.focus();
    moved.current = -1;
  });
  const put = (at: number, ...instead: Tile[]) =>
    onChange?.([...tiles.slice(0, at), ...instead, ...tiles.slice(at + 1)]);
  const move = (from: number, to: number) => {
    if (!tiles[from] || !tiles[to]) return;
    const next = [...tiles];
    next.splice(to, 0, ...next.splice(from, 1));
    [moved.current, dragged.current] = [to, -1];
    onChange?.(next);
  };
  const rows = Math.ceil(tiles.reduce((cells, { width = 3, height = 1 }) => cells + width * height, 0) / COLUMNS);
  const chosen = tiles[open];
  return (
    <div ref={grid} class={`tiles ${onChange ? 'editing' : ''}`} style={{ '--rows': String(Math.max(rows, 5)) }}>
      {tiles.map((tile, at) => {
        const [{ width = 3, height = 1 }, title] = [tile, titleOf(tile, name)];
        const resize = (width: number, height: number) =>
          put(at, { ...tile, width: within(width, COLUMNS), height: within(height, ROWS_MAX) });
        const press = (event: KeyboardEvent) => {
          const step = ARROWS[event.key];
          if (!step) return;
          event.preventDefault();
          if (event.shiftKey) resize(width + step[0], height + step[1]);
          else move(at, at + step[0] + step[1]);
        };
        const pull = (down: PointerEvent) => {
          down.preventDefault();
          const corner = down.currentTarget as HTMLElement;
          const { offsetWidth = 1, offsetHeight = 1 } = corner.parentElement ?? {};
          corner.setPointerCapture(down.pointerId);
          corner.onpointermove = ({ x, y }) =>
            resize(width * (1 + (x - down.x) / offsetWidth), height * (1 + (y - down.y) / offsetHeight));
          corner.onlostpointercapture = () => {
            corner.onpointermove = null;
          };
        };
        return (
          <section
            key={at}
            class={`card tile ${tile.kind}-tile`}
            aria-label={title}
            style={{ '--width': String(width), '--height': String(height) }}
            draggable={onChange !== undefined}
            onDragStart={() => {
              dragged.current = at;
            }}
            onDragOver={(event) => event.preventDefault()}
            onDrop={() => move(dragged.current, at)}
          >
            <header>
              {onChange && (
                <button type="button" class="plain" aria-label={t.plant.move(title)} onKeyDown={press}>
                  <Icon name="grip" />
                </button>
              )}
              <h2>{title}</h2>
              {isWall.value && (tile.kind === 'table' || tile.kind === 'bars') && <Turns />}
              {onChange && (
                <>
                  <IconButton icon="rules" label={t.plant.change(title)} onClick={() => setOpen(at)} />
                  <IconButton icon="close" label={t.plant.remove(title)} onClick={() => put(at)} />
                </>
              )}
            </header>
            <div class="content">
              <Content key={JSON.stringify([tile.device, tile.metric, tile.more])} tile={tile} />
            </div>
            {onChange && <span class="corner" onPointerDown={pull} />}
          </section>
        );
      })}
      {chosen && (
        <WithTileDialog>
          {({ TileDialog }) => (
            <TileDialog tile={chosen} onDone={(tile) => put(open, tile)} onClose={() => setOpen(-1)} />
          )}
        </WithTileDialog>
      )}
    </div>
  );
}
