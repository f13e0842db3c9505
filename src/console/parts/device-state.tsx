// Whether the values of a device arrive, in one word.
import { now } from '../format';
import { gapOf } from '../plant/model';
import { t } from '../texts';
import type { Device } from '../types';
import { Ago, Badge } from './basics';

const isSilent = ({ device_id, last_seen = 0 }: Device) => now.value - last_seen > gapOf(device_id);

/** It has sent events that were rejected, and lately none that were accepted. */
export const isRejected = (device: Device): boolean =>
  Boolean(device.rejected && (!device.accepted || (device.connected && isSilent(device))));

/** For a device of another site, the node knows only the time that is in the event. */
export function LastEvent({ device }: { device: Device }) {
  if (device.sites && !device.last_seen) return device.last_time ? <Ago at={device.last_time} /> : null;
  return <Ago at={device.accepted === 0 ? null : device.last_seen} />;
}

/** `isStale`: all its values are marked as bad. */
export function DeviceState({ device, isStale }: { device: Device; isStale?: boolean }) {
  if (device.quarantined) return <Badge tone="critical">{t.device.quarantined}</Badge>;
  if (device.source_down) return <Badge tone="critical">{t.device.down}</Badge>;
  if (isRejected(device)) return <Badge tone="warning">{t.device.rejected}</Badge>;
  if (isStale) return <Badge tone="warning">{t.device.stale}</Badge>;
  if (device.sites && !device.last_seen) return null;
  if (!isSilent(device)) return <Badge tone="ok">{t.device.sending}</Badge>;
  return (
    <Badge tone="off">
      {device.last_seen ? t.device.silent : device.connected ? t.device.connected : t.device.unknown}
    </Badge>
  );
}
