// One alert: its numbers, the metric around it, and the actions that the login allows.

import { useEffect, useRef, useState } from 'preact/hooks';
import { path, send } from '../api';
import { HOUR, MINUTE, shortTime, withUnit } from '../format';
import { HelpLink } from '../help/link';
import { ofAlert } from '../help/topics';
import { useLimits } from '../limits';
import { Dialog, Field, useAction } from '../parts/action';
import { Severe, Waiting } from '../parts/alert-list';
import { Badge, Card, Empty, Lasting, Loading, Problem, Time } from '../parts/basics';
import { Chart } from '../parts/chart';
import { Icon } from '../parts/icon';
import { labelOf, machineOf, metricLabel } from '../plant/model';
import { href } from '../router';
import { deviceLines, type Lines } from '../series';
import { can } from '../session';
import { t } from '../texts';
import { trendOfAlarm } from '../trend/link';
import type { Alert } from '../types';
import { useUnitOf } from '../units';
import { canShelve, ShelveDialog } from './mutes';
import { isWaiting, messageOf, statusOf } from './words';

/** The node resolves an alert in the last two cases. That of a rule is then out of service. */
type Action = 'acknowledge' | 'resolve' | 'retire';

interface Props {
  alert: Alert;
  /** The parameters of the page beside it. */
  back: Record<string, string>;
  onChange: () => void;
}

export function AlertDetail({ alert, back, onChange }: Props) {
  const status = statusOf(alert);
  const unit = useUnitOf(alert.key, alert.metric, alert.site);
  const element = useRef<HTMLDivElement>(null);
  // On a phone the alert takes the place of the list.
  useEffect(() => element.current?.scrollIntoView({ block: 'nearest' }), []);
  return (
    <Card
      class="detail"
      title={messageOf(alert)}
      actions={
        <a class="button plain" href={href(['alerts'], back)} aria-label={t.close} title={t.close}>
          <Icon name="close" />
        </a>
      }
    >
      <div class="badges" ref={element}>
        <Severe severity={alert.severity} />
        <Badge tone={status === 'ended' ? 'ok' : 'warning'}>{t.alerts.statuses[status]}</Badge>
        {alert.acknowledged_by && <Badge tone="info">{t.alerts.acknowledgedBy(alert.acknowledged_by)}</Badge>}
        <Waiting alert={alert} />
      </div>
      {alert.note && <blockquote>{alert.note}</blockquote>}
      {alert.shelf && (
        <blockquote>
          {t.mutes.title} {t.mutes.until(shortTime(alert.shelf.until), alert.shelf.by)}
          {alert.shelf.note && `: ${alert.shelf.note}`}
        </blockquote>
      )}
      <dl>
        {alert.site && (
          <>
            <dt>{t.plant.ofSite}</dt>
            <dd>{alert.site}</dd>
          </>
        )}
        <dt>{t.alerts.device}</dt>
        <dd>
          <a href={href(['devices', alert.key], { site: alert.site ?? '', metric: alert.metric })}>
            {alert.site ? alert.key : labelOf(alert.key)}
          </a>
        </dd>
        <dt>{t.alerts.rule}</dt>
        <dd>
          {alert.rule} <HelpLink to={ofAlert(alert.rule)} text={t.help.whatToDo} />
        </dd>
        {alert.metric && (
          <>
            <dt>{metricLabel(alert.key, alert.metric)}</dt>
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
      <Actions alert={alert} onChange={onChange} />
    </Card>
  );
}

function Actions({ alert, onChange }: Omit<Props, 'back'>) {
  const [open, setOpen] = useState<Action | 'shelve'>();
  const { run, error } = useAction();
  const close = () => setOpen(undefined);
  const unshelve = () => run(() => send('POST', path(['alerts', alert.id, 'unshelve'])).then(onChange));
  const isActive = alert.state === 'firing';
  const isUnseen = isActive ? !alert.acknowledged_by : statusOf(alert) === 'ended_unacknowledged';
  const isOwnShelf = alert.shelf?.rule === alert.rule && alert.shelf.device === alert.key;
  // A trend has the devices of this site. The trouble of a node has no tag.
  const hasTrend = !alert.site && Boolean(alert.metric || alert.cause || machineOf(alert.key));
  // The ids of the alerts that another system or a node has reported begin with that.
  const closing = /(^|~)r-/.test(alert.id) ? 'resolve' : 'retire';
  return (
    <>
      <div class="buttons">
        {can('acknowledge') && isUnseen && !isWaiting(alert, 'acknowledge') && (
          <button type="button" class="primary" onClick={() => setOpen('acknowledge')}>
            <Icon name="ok" />
            {t.alerts.acknowledge}
          </button>
        )}
        {canShelve(alert) && !alert.shelf && !isWaiting(alert, 'shelve') && (
          <button type="button" onClick={() => setOpen('shelve')}>
            <Icon name="mute" />
            {t.mutes.mute}
          </button>
        )}
        {can('shelve') && isOwnShelf && !isWaiting(alert, 'unshelve') && (
          <button type="button" onClick={() => void unshelve()}>
            {t.mutes.end}
          </button>
        )}
        {hasTrend && (
          <a class="button" href={trendOfAlarm(alert)}>
            <Icon name="explore" />
            {t.trend.open}
          </a>
        )}
        {can('acknowledge') && isActive && !isWaiting(alert, 'resolve') && (
          <button type="button" class="plain end" onClick={() => setOpen(closing)}>
            {t.alerts[closing]}
          </button>
        )}
      </div>
      <Problem error={error} />
      {open === 'shelve' && <ShelveDialog alert={alert} onChange={onChange} onClose={close} />}
      {open && open !== 'shelve' && <NoteDialog alert={alert} action={open} onChange={onChange} onClose={close} />}
    </>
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
    await send(
      'POST',
      path(['alerts', alert.id, action === 'retire' ? 'resolve' : action]),
      note.trim() ? { note: note.trim() } : {},
    );
    onChange();
  };
  return (
    <Dialog title={messageOf(alert)} verb={t.alerts[action]} action={run} onClose={onClose}>
      <Field label={action === 'retire' ? t.alerts.reason : t.alerts.note} hint={t.alerts[`${action}Help`]}>
        <input
          required={action === 'retire'}
          value={note}
          maxLength={500}
          onInput={(event) => setNote(event.currentTarget.value)}
        />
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
