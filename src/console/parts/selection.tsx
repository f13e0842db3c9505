// One line of the explorer: a metric, its devices, and how they are combined.

import { useState } from 'preact/hooks';
import { path } from '../api';
import { parts } from '../plant/model';
import { stepOf } from '../points';
import type { Range } from '../range';
import { t } from '../texts';
import { Field, IconButton } from './action';
import { Icon } from './icon';
import { isCloud } from './other-sites';

export interface Wanted {
  at: number;
  metric: string;
  /** A device type as `type:oven`, a place as `place:line-1`, otherwise names of devices, separated by commas, with `*`. */
  of: string;
  by: string;
}

const GROUP = /^(type|place):(.*)/;
const STEPS = 300;
/** The option for names of devices. */
const NAMED = 'named';

export function urlOf({ metric, of, by }: Wanted, { from, to }: Range, aggregate: string): string {
  const [, kind = 'device_id', name = of] = GROUP.exec(of) ?? [];
  const devices = { [kind]: name };
  const step = stepOf(from, to, STEPS);
  return path(['query'], { ...devices, metric, by, aggregate, step, start: Math.round(from), end: Math.round(to) });
}

interface Props {
  wanted: Wanted;
  metrics: string[];
  types: string[];
  csv: string;
  onChange: (next: Wanted) => void;
  onRemove: (() => void) | undefined;
}

export function Selection({ wanted, metrics, types, csv, onChange, onRemove }: Props) {
  const [wantsNames, setWantsNames] = useState(false);
  const isNamed = wantsNames || (wanted.of !== '*' && !GROUP.test(wanted.of));
  const choose = (of: string) => {
    setWantsNames(of === NAMED);
    if (of !== NAMED) onChange({ ...wanted, of });
  };
  const known = metrics.includes(wanted.metric) ? metrics : [wanted.metric, ...metrics];
  return (
    <div class="inline">
      <Field label={t.explore.metric}>
        <select value={wanted.metric} onChange={(event) => onChange({ ...wanted, metric: event.currentTarget.value })}>
          {known.map((metric) => (
            <option key={metric}>{metric}</option>
          ))}
        </select>
      </Field>
      <Field label={t.explore.of}>
        <select value={isNamed ? NAMED : wanted.of} onChange={(event) => choose(event.currentTarget.value)}>
          <option value="*">{t.explore.allDevices}</option>
          {types.map((type) => (
            <option key={type} value={`type:${type}`}>
              {t.explore.type(type)}
            </option>
          ))}
          {parts().map(([name, label]) => (
            <option key={name} value={`place:${name}`}>
              {label}
            </option>
          ))}
          <option value={NAMED}>{t.explore.named}</option>
        </select>
      </Field>
      {isNamed && (
        <Field label={t.explore.names}>
          <input
            defaultValue={wanted.of === '*' || GROUP.test(wanted.of) ? '' : wanted.of}
            placeholder={t.explore.namesExample}
            spellcheck={false}
            autoCapitalize="none"
            onChange={(event) => onChange({ ...wanted, of: event.currentTarget.value.trim() || '*' })}
          />
        </Field>
      )}
      <Field label={t.explore.by}>
        <select value={wanted.by} onChange={(event) => onChange({ ...wanted, by: event.currentTarget.value })}>
          {Object.entries(isCloud() ? { ...t.explore.groups, site: t.sites.each } : t.explore.groups).map(
            ([value, text]) => (
              <option key={value} value={value}>
                {text}
              </option>
            ),
          )}
        </select>
      </Field>
      <a class="button" href={csv} download title={t.download}>
        <Icon name="download" />
        CSV
      </a>
      {onRemove && <IconButton icon="close" label={t.explore.remove} onClick={onRemove} />}
    </div>
  );
}
