// Offers the kind that the history of a metric suggests, while none is declared.

import { path } from '../api';
import { useLoaded } from '../loaded';
import { objectOf } from '../machines/types';
import { useAction } from '../parts/action';
import { Problem } from '../parts/basics';
import { machineOf } from '../plant/model';
import { change, storedValue } from '../setup/entries';
import { t } from '../texts';
import { useDescription } from './description';
import { suggest } from './suggest';

/** The newest readings show what it does now, and the last one of each hour what it does over days. */
const POINTS_MAX = 1000;

type Points = { points: [number, unknown][] };

const numbersOf = (answer: Points | undefined) =>
  (answer?.points ?? [])
    .filter((point): point is [number, number] => typeof point[1] === 'number')
    .sort(([a], [b]) => a - b);

export function KindSuggestion({ device, metric, unit }: { device: string; metric: string; unit: string }) {
  const described = useDescription(device);
  const { kind: known, from } = described.data?.description.metrics?.[metric] ?? {};
  const isDeclared = machineOf(device)?.metrics?.[metric]?.kind || (known && known !== 'counter') || from;
  const isOpen = described.data !== undefined && !isDeclared;
  const series = { device_id: device, metric, limit: POINTS_MAX };
  const newest = numbersOf(
    useLoaded<Points>(isOpen ? path(['query'], { ...series, start: 0, order: 'desc' }) : null).data,
  );
  const last = newest.at(-1)?.[0];
  const days = last && {
    ...series,
    start: Math.floor(last) - 14 * 86_400_000,
    end: Math.ceil(last) + 1,
    aggregate: 'last',
    step: '1h',
  };
  const { data: hours } = useLoaded<Points>(isOpen && days ? path(['query'], days) : null);
  const { run, isBusy, error } = useAction();
  const earlier = numbersOf(hours).filter(([time]) => time + 3_600_000 <= (newest[0]?.[0] ?? 0));
  const ofNewest = suggest(newest, `${metric} ${unit}`);
  const isRising = ofNewest === undefined || ofNewest === 'lifetime_counter';
  const kind = isRising ? suggest([...earlier, ...newest], `${metric} ${unit}`) : ofNewest;
  if (!isOpen || !hours || !kind) return null;
  const declare = async () => {
    const base = await storedValue('machines', device);
    const metrics = objectOf(base.metrics);
    const value = { ...base, metrics: { ...metrics, [metric]: { ...objectOf(metrics[metric]), kind } } };
    await change('machines', device, value, base, { coversPast: true });
    await described.reload();
  };
  return (
    <p>
      <small>
        {t.types.looksLike[kind]}{' '}
        <button type="button" class="link" disabled={isBusy} onClick={() => run(declare)}>
          {t.types.countSo}
        </button>
      </small>
      <Problem error={error} />
    </p>
  );
}
