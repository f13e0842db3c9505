// The section of a report on energy.

import { Card } from '../parts/basics';
import { t } from '../texts';
import { type Column, energyDoubt, energyOf, figureOf, Table, type TableProps } from './figures';
import type { Figure, Figures } from './types';

export const hasMeter = (row: Figures): boolean =>
  typeof row.energy_total_kwh === 'number' || Boolean(row.energy_approximate);

const column = (figure: Figure): Column => [t.plant.figures[figure], (row) => figureOf(row, figure)];

const outsideOf = (row: Figures) =>
  typeof row.energy_outside_kwh === 'number' ? energyOf(row.energy_outside_kwh, row.energy_approximate ?? '') : '–';

export function Energy({ rows, ...links }: TableProps) {
  const metered = rows.filter(hasMeter);
  const [all] = metered;
  if (!all) return null;
  const columns = [column('energy_total_kwh'), column('energy_idle_kwh'), column('kwh_per_piece')];
  columns.splice(2, 0, [t.plant.energy.outside, outsideOf]);
  // Sites that are compared have no rows of machines.
  const smallest = metered.some((row) => row.is_machine) ? metered.filter((row) => row.is_machine) : metered.slice(1);
  const doubted = new Map<string, string[]>();
  for (const row of smallest) {
    const doubt = energyDoubt(row, 'energy_idle_kwh');
    if (doubt) doubted.set(doubt, [...(doubted.get(doubt) ?? []), row.label]);
  }
  const lacksStops = metered.some(
    (row) => typeof row.energy_total_kwh === 'number' && typeof row.energy_idle_kwh !== 'number',
  );
  return (
    <Card title={t.plant.energy.title}>
      <Table rows={metered} columns={columns} {...links} />
      {[...doubted].map(([doubt, labels]) => (
        <p key={doubt} class="type">
          ≈ {labels.join(', ')}: {doubt}.
        </p>
      ))}
      {lacksStops && <p class="type">{t.plant.energy.withoutStops}</p>}
      {all.without_meter && <p class="type">{t.plant.energy.withoutMeter(all.without_meter)}</p>}
    </Card>
  );
}
