// One alert: its numbers, the metric around it, and the actions that the login allows.

import { useEffect, useRef, useState } from 'preact/hooks';
import { path, send } from '../api';
import { HOUR, MINUTE, withUnit } from '../format';
import { HelpLink } from '../help/link';
import { ofAlert } from '../help/topics';
import { useLimits } from '../limits';
import { Dialog, Field } from '../parts/action';
import { Severe } from '../parts/alert-list';
import { Badge, Card, Empty, Lasting, Loading, Time } from '../parts/basics';
import { Chart } from '../parts/chart';
import { Icon } from '../parts/icon';
import { href } from '../router';
import { deviceLines, type Lines } from '../series';
import { can } from '../session';
import { t } from '../texts';
import type { Alert } from '../types';
import { useUnitOf } from '../units';
import { MuteDialog } from './mutes';

type Action = 'acknowledge' | 'resolve';

export function AlertDetail({ alert, onChange }: { alert: Alert; onChange: () => void }) {
  const [open, setOpen] = useState<Action | 'mute'>();
  const isOpen = alert.state !== 'resolved';
  const close = () => setOpen(undefined);
  const unit = useUnitOf(alert.key, alert.metric);
  const element = useRef<HTMLDivElement>(null);
  // On a phone the alert takes the place of the list.
  useEffect(() => element.current?.scrollIntoView({ block: 'nearest' }), []);
  return (
    <Card
      class="detail"
      title={alert.message}
      actions={
        <a class="button plain" href={href(['alerts'])} aria-label={t.close} title={t.close}>
          <Icon name="close" />
        </a>
      }
    >
      <div class="badges" ref={element}>
        <Severe severity={alert.severity} />
        <Badge tone={isOpen ? 'warning' : 'ok'}>{t.alerts.states[alert.state]}</Badge>
        {alert.acknowledged_by && <Badge tone="info">{t.alerts.acknowledgedBy(alert.acknowledged_by)}</Badge>}
      </div>
      {alert.note && <blockquote>{alert.note}</blockquote>}
      <dl>
        <dt>{t.alerts.device}</dt>
        <dd>
          <a href={href(['devices', alert.key], { site: alert.site ?? '', metric: alert.metric })}>{alert.key}</a>
        </dd>
        <dt>{t.alerts.rule}</dt>
        <dd>
          {alert.rule} <HelpLink to={ofAlert(alert.rule)} text={t.help.whatToDo} />
        </dd>
        {alert.metric && (
          <>
            <dt>{alert.metric}</dt>
            <dd>{t.alerts.valueAndPeak(withUnit(alert.value, unit), withUnit(alert.peak, unit))}</dd>
          </>
        )}
        <dt>{t.alerts.since}</dt>
        <dd>
          <Time at={alert.since} /> (<Lasting from={alert.since} to={alert.resolved} />)
        </dd>
        {alert.node && (
          <>
            <dt>{t.alerts.node}</dt>
            <dd>{alert.node}</dd>
          </>
        )}
        {alert.resolved_by && (
          <>
            <dt>{t.alerts.resolvedBy}</dt>
            <dd>{alert.resolved_by}</dd>
          </>
        )}
      </dl>
      {alert.metric && <Around alert={alert} unit={unit} />}
      <div class="buttons">
        {can('acknowledge') && isOpen && !alert.acknowledged_by && (
          <button type="button" class="primary" onClick={() => setOpen('acknowledge')}>
            <Icon name="ok" />
            {t.alerts.acknowledge}
          </button>
        )}
        {can('acknowledge') && isOpen && (
          <button type="button" onClick={() => setOpen('resolve')}>
            {t.alerts.resolve}
          </button>
        )}
        {can('mute') && (
          <button type="button" onClick={() => setOpen('mute')}>
            <Icon name="mute" />
            {t.mutes.mute}
          </button>
        )}
      </div>
      {open === 'mute' && <MuteDialog rule={alert.rule} device={alert.key} onClose={close} />}
      {open && open !== 'mute' && <NoteDialog alert={alert} action={open} onChange={onChange} onClose={close} />}
    </Card>
  );
}

interface NoteProps {
  alert: Alert;
  action: Action;
  onChange: () => void;
  onClose: () => void;
}

function NoteDialog({ alert, action, onChange, onClose }: NoteProps) {
  const [note, setNote] = useState('');
  const run = async () => {
    await send('POST', path(['alerts', alert.id, action]), note.trim() ? { note: note.trim() } : {});
    onChange();
  };
  return (
    <Dialog title={alert.message} verb={t.alerts[action]} action={run} onClose={onClose}>
      <Field label={t.alerts.note} hint={action === 'resolve' ? t.alerts.resolveHelp : t.alerts.acknowledgeHelp}>
        <input value={note} maxLength={500} onInput={(event) => setNote(event.currentTarget.value)} />
      </Field>
    </Dialog>
  );
}

/** The metric from before the alert until after it. */
function Around({ alert, unit }: { alert: Alert; unit: string | undefined }) {
  const [answer, setAnswer] = useState<Lines>();
  const [now] = useState(Date.now);
  const limits = useLimits(alert.metric, { rule: alert.rule });
  const end = alert.resolved ?? now;
  const margin = Math.min(Math.max((end - alert.since) / 2, 5 * MINUTE), 6 * HOUR);
  const [from, to] = [alert.since - margin, Math.min(end + margin, now)];
  useEffect(() => {
    const loading = new AbortController();
    deviceLines({ site: alert.site ?? '', device: alert.key }, alert.metric, from, to, loading.signal).then(
      setAnswer,
      () => {
        if (!loading.signal.aborted) setAnswer({ lines: [], hasBand: false });
      },
    );
    return () => loading.abort();
  }, [from, to]);
  if (!answer) return <Loading />;
  if (!answer.lines.some(({ points }) => points.length > 0)) return <Empty title={t.chart.empty} />;
  const spans = [{ from: alert.since, to: end }];
  return (
    <Chart
      label={t.chart.label(alert.metric, alert.key)}
      lines={answer.lines.map((line) => ({ ...line, unit }))}
      hasBand={answer.hasBand}
      from={from}
      to={to}
      spans={spans}
      limits={limits}
      height={200}
    />
  );
}
