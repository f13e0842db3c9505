// The pieces of the present shift against its target, with the entries that change them.
import { useState } from 'preact/hooks';
import { count } from '../format';
import { useAction } from '../parts/action';
import { Badge, Problem } from '../parts/basics';
import { figureOf, nameOf } from '../plant/figures';
import { hasProducts } from '../plant/model';
import type { Machine, Report } from '../plant/types';
import { can } from '../session';
import { t } from '../texts';
import { ProductDialog, type Scrap, ScrapDialog } from './dialogs';
import { enter } from './enter';

export function Output({ machines, report, onChange }: { machines: Machine[]; report: Report; onChange: () => void }) {
  const [dialog, setDialog] = useState('');
  const [scrap, setScrap] = useState<Scrap & { shift: number }>();
  const { run, isBusy, error } = useAction();
  const [row] = report.rows;
  const counting = machines.filter(({ pieces }) => pieces);
  const making = machines.filter(hasProducts);
  const products = [...new Set(report.rows.flatMap(({ product }) => product || []))];
  const good = typeof row?.pieces === 'number' ? Math.max(row.pieces - (row.scrap ?? 0), 0) : undefined;
  const facts = [
    nameOf(report),
    products.length > 0 && `${t.plant.product} ${products.join(', ')}`,
    row?.scrap && `${t.plant.figures.scrap} ${count(row.scrap)}`,
    typeof row?.oee === 'number' && `${t.plant.figures.oee} ${figureOf(row, 'oee', 0)}`,
  ];
  const saved = (entry: Scrap) => {
    setScrap({ ...entry, shift: report.start });
    onChange();
  };
  const undo = async ({ device, at }: Scrap) => {
    await enter(device, 'scrap', { pieces: 0, at });
    setScrap(undefined);
    onChange();
  };
  if (counting.length === 0 && making.length === 0) return null;
  return (
    <section class="card output" aria-label={t.operate.output}>
      <div class="progress">
        <p>
          <strong class="number" title={row?.approximate}>
            {good === undefined ? '–' : `${row?.approximate ? '≈\u00a0' : ''}${count(good)}`}
          </strong>{' '}
          {t.operate.good}
        </p>
        {good !== undefined && row?.target_pieces ? <Target good={good} target={row.target_pieces} /> : null}
        <small>{facts.filter(Boolean).join(' · ')}</small>
      </div>
      {can('stops') && (
        <div class="buttons">
          {counting.length > 0 && (
            <button type="button" onClick={() => setDialog('scrap')}>
              {t.operate.scrap}
            </button>
          )}
          {making.length > 0 && (
            <button type="button" onClick={() => setDialog('product')}>
              {t.operate.changeProduct}
            </button>
          )}
          {scrap?.shift === report.start && (
            <button type="button" disabled={isBusy} onClick={() => run(() => undo(scrap))}>
              {t.operate.undoScrap(count(scrap.pieces))}
            </button>
          )}
        </div>
      )}
      <Problem error={error} />
      {dialog === 'scrap' && <ScrapDialog machines={counting} onDone={saved} onClose={() => setDialog('')} />}
      {dialog === 'product' && (
        <ProductDialog
          machines={making}
          present={products.length === 1 ? products.join() : ''}
          onDone={onChange}
          onClose={() => setDialog('')}
        />
      )}
    </section>
  );
}

function Target({ good, target }: { good: number; target: number }) {
  const ahead = Math.round(good) - Math.round(target);
  const part = (pieces: number) => `${(pieces * 100) / Math.max(good, target)}%`;
  const verdict = ahead > 0 ? t.operate.ahead(count(ahead)) : t.operate.onTarget;
  return (
    <>
      <p class="target">
        {t.operate.target(count(target))}
        <Badge tone={ahead < 0 ? 'warning' : 'ok'}>{ahead < 0 ? t.operate.behind(count(-ahead)) : verdict}</Badge>
      </p>
      <div class="gauge">
        <span class="running" style={{ width: part(good) }} />
        <i style={{ left: part(target) }} />
      </div>
    </>
  );
}
