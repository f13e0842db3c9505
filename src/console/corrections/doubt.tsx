// Leads from a doubted figure of a report to the correction that decides the doubt.

import { useState } from 'preact/hooks';
import { getUnnoted, path } from '../api';
import { decimal, time } from '../format';
import { OF_STEPS } from '../help/topics';
import { useAction } from '../parts/action';
import { Problem } from '../parts/basics';
import { machineOf } from '../plant/model';
import type { Figures } from '../plant/types';
import { can } from '../session';
import { t } from '../texts';
import { zone } from '../zone';
import { CorrectionDialog, type Subject } from './dialog';
import type { Doubt } from './types';

interface Increase {
  points: [number, number][];
  doubts?: Doubt[];
}

async function subjectOf(device: string, doubts: Doubt[]): Promise<Subject | undefined> {
  const { state, pieces, scrap } = machineOf(device) ?? {};
  const step = doubts.find(({ reason }) => OF_STEPS.includes(reason));
  for (const metric of step ? [pieces, scrap] : []) {
    if (!metric || !step) continue;
    const { start, end, reason } = step;
    const asked = {
      device_id: device,
      metric,
      start,
      end: end + 1,
      aggregate: 'increase',
      step: '3650d',
      origin: 'start',
      tz: zone.value,
    };
    // Its warning is the doubt itself, which the page shows already.
    const { points, doubts = [] } = await getUnnoted<Increase>(path(['query'], asked));
    if (!doubts.some((doubt) => doubt.reason === reason)) continue;
    const counted = points.reduce((sum, [, amount]) => sum + amount, 0);
    const note = t.corrections.counted(decimal(counted), time(start), time(end));
    return { device, metric, start, end, action: 'add', amount: reason === 'jump' ? -counted : 0, note };
  }
  const [first] = doubts;
  const metric = first?.reason === 'no_state' ? state : (pieces ?? state);
  if (!first || !metric) return undefined;
  return { device, metric, start: first.start, end: first.end, action: metric === state ? 'replace' : 'add' };
}

export function CorrectDoubt({ row: { name, doubts = [] } }: { row: Figures }) {
  const [subject, setSubject] = useState<Subject>();
  const { run, isBusy, error } = useAction();
  if (!can('correct') || doubts.length === 0) return null;
  return (
    <>
      <button
        type="button"
        class="link"
        disabled={isBusy}
        onClick={() => run(async () => setSubject(await subjectOf(name, doubts)))}
      >
        {t.corrections.correct}
      </button>
      <Problem error={error} />
      {subject && <CorrectionDialog subject={subject} onClose={() => setSubject(undefined)} />}
    </>
  );
}
