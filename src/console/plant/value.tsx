// The tiles with one large value. A limit, a target or an alert gives them a color, an icon and a word.
import { path } from '../api';
import { roughly, SECOND } from '../format';
import { Icon } from '../parts/icon';
import { t } from '../texts';
import type { FoundAlerts } from '../types';
import { nodeNow, readingsOf, useShared } from './live';
import { judge, marksOf, type Verdict } from './marks';
import { isStale, machineOf, unitFor, written } from './model';
import type { Tile } from './types';

const ALERTS_MAX = 100;
const ALERTS_EVERY_MS = 2 * SECOND;
const TONES = ['critical', 'warning', 'info'] as const;

interface LargeProps {
  text: string;
  unit?: string;
  class?: string;
  verdict?: Verdict | undefined;
  note?: string | false;
}

/** The text gets smaller instead of being cut. */
export function Large({ text, unit = '', verdict, note, ...props }: LargeProps) {
  const remark = [verdict?.text, note].filter(Boolean).join(' · ');
  return (
    <div class={`large ${props.class ?? ''}`} data-tone={verdict?.tone}>
      <strong style={{ '--letters': String(Math.max(text.length + unit.length / 2 + 0.5, 6)) }}>
        {text} <span>{unit}</span>
      </strong>
      <small title={remark}>
        {verdict?.tone && <Icon name={verdict.tone} />}
        {remark}
      </small>
    </div>
  );
}

/** All tiles share one request, unless more alerts fire than it returns. */
function useAlert(device: string, metric: string): Verdict | undefined {
  const firing = { state: 'firing', sort: 'urgent', limit: ALERTS_MAX };
  const all = useShared<FoundAlerts>(path(['alerts'], firing), ALERTS_EVERY_MS);
  const isCut = all.data !== undefined && all.data.total > all.data.alerts.length;
  const { data, error } = useShared<FoundAlerts>(
    path(['alerts'], isCut ? { ...firing, device } : firing),
    ALERTS_EVERY_MS,
  );
  const own = data?.alerts.filter((alert) => alert.key === device && alert.metric === metric) ?? [];
  const tone = TONES.find((tone) => own.some(({ severity }) => severity === tone));
  if (tone) return { tone, text: t.plant.hasAlert };
  return error?.status ? { text: t.plant.alertsUnknown } : undefined;
}

export function Value(tile: Tile) {
  const { device = '', metric = '' } = tile;
  const alert = useAlert(device, metric);
  const reading = readingsOf(device).find((of) => of.metric === metric);
  if (!reading) return <Large text="–" verdict={alert} note={t.plant.times.no_data} />;
  const { value } = reading;
  const isOld = isStale(device, reading, nodeNow.value);
  const machine = machineOf(device);
  const isFault = machine?.state === metric && (machine.states?.[String(value)]?.kind ?? value) === 'fault';
  const unit = unitFor(device, reading);
  const write = (mark: number) => `${written(device, metric, mark)} ${unit}`.trim();
  const own = typeof value === 'number' && !isOld ? judge(value, marksOf(tile), write) : undefined;
  const tone = own?.tone ?? alert?.tone;
  const text = [alert?.text, own?.text].filter(Boolean).join(' · ');
  return (
    <Large
      text={written(device, metric, value)}
      unit={unit}
      class={isOld ? 'stale' : isFault ? 'bad' : ''}
      verdict={{ text, ...(tone && { tone }) }}
      note={reading.quality ? t.quality[reading.quality] : isOld && t.ago(roughly(nodeNow.value - reading.time))}
    />
  );
}
