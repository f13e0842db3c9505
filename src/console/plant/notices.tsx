// The tile with open alerts. Each gets an equal share of the lines that fit, so a long one hides no other.
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { messageOf } from '../alerts/words';
import { path } from '../api';
import { SECOND } from '../format';
import { Severe } from '../parts/alert-list';
import { Empty, Loading, Problem } from '../parts/basics';
import { href } from '../router';
import { t } from '../texts';
import type { FoundAlerts } from '../types';
import { useShared } from './live';
import { labelOf } from './model';
import type { Tile } from './types';

/** The height of a line and the padding of an alert, as in plant.css. */
const LINE_EM = 1.25;
const PADDING_EM = 0.6;

function withLabel(message: string, device: string): string {
  const words = message.split(/([ ,:;])/);
  if (!words.includes(device)) return `${labelOf(device)}: ${message}`;
  return words.map((word) => (word === device ? labelOf(device) : word)).join('');
}

export function Notices({ place, height = 1 }: Tile) {
  const { data, error } = useShared<FoundAlerts>(
    path(['alerts'], { place, state: 'firing', about: 'plant', sort: 'urgent', limit: 2 * height }),
    2 * SECOND,
  );
  if (error) return <Problem error={error} />;
  if (!data) return <Loading />;
  if (data.total === 0) return <Empty title={t.alerts.none} />;
  return <Fitted {...data} />;
}

function Fitted({ alerts, total }: FoundAlerts) {
  const list = useRef<HTMLUListElement>(null);
  const [heightEm, setHeightEm] = useState(0);
  useLayoutEffect(() => {
    const content = list.current?.parentElement;
    if (!content) return;
    const measure = () => setHeightEm(content.clientHeight / Number.parseFloat(getComputedStyle(content).fontSize));
    const resized = new ResizeObserver(measure);
    measure();
    resized.observe(content);
    return () => resized.disconnect();
  }, []);
  const shown = alerts.slice(0, Math.max(Math.floor(heightEm / (LINE_EM + PADDING_EM)), 1));
  const lines = Math.max(Math.floor((heightEm / shown.length - PADDING_EM) / LINE_EM), 1);
  return (
    <ul ref={list} class="notices" style={{ '--lines': String(lines) }}>
      {shown.map((alert, at) => (
        <li key={alert.id}>
          <Severe severity={alert.severity} isPast={alert.status === 'shelved'} />
          <a href={href(['alerts', alert.id])} title={messageOf(alert)}>
            {alert.status === 'shelved' && `${t.alerts.statuses.shelved} · `}
            {alert.site ? `${alert.site} · ${messageOf(alert)}` : withLabel(messageOf(alert), alert.key)}
          </a>
          {at === shown.length - 1 && total > shown.length && <b>{t.plant.more(total - shown.length)}</b>}
        </li>
      ))}
    </ul>
  );
}
