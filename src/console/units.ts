// The units of metrics. Devices may use the same name for different things.

import { path } from './api';
import { useLoaded } from './loaded';
import { unitFor } from './plant/model';
import { isLimited } from './session';
import type { Reading } from './types';

/** Descriptions of metrics, by name: one for each unit. */
type Metadata = Record<string, { unit: string }[]>;

/** All metrics of devices, each with its unit if that is the same for all of them. */
export function useUnits(): Map<string, string> | undefined {
  const { data } = useLoaded<{ data: Metadata }>(isLimited() ? null : '/prometheus/api/v1/metadata');
  const unitOf = (all: { unit: string }[]) => (all.length === 1 ? (all[0]?.unit ?? '') : '');
  return data && new Map(Object.entries(data.data).map(([metric, all]) => [metric, unitOf(all)]));
}

/** The unit of a metric of a device. `device` may also be the key of a pane, which has no values of its own. */
export function useUnitOf(device: string, metric: string, site = ''): string | undefined {
  const url = metric ? path(['devices', device, 'values'], { site }) : null;
  const { data, isCurrent } = useLoaded<{ values: Reading[] }>(url);
  const common = useUnits()?.get(metric);
  const own = isCurrent ? data?.values.find((reading) => reading.metric === metric) : undefined;
  return unitFor(device, own ?? { metric, unit: common ?? null }, site) || undefined;
}
