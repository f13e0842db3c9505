// What is declared about a device, and what the site only guesses about its payloads.

import { path } from '../api';
import { type Loaded, useLoaded } from '../loaded';
import { objectOf } from '../machines/types';
import { useAction } from '../parts/action';
import { Name, Problem } from '../parts/basics';
import type * as Api from '../schemas';
import { can, isLimited } from '../session';
import { change, storedValue } from '../setup/entries';
import { t } from '../texts';

/** The route is not among those of a login that is limited to places. */
export const useDescription = (device: string): Loaded<Api.DescribedDevice> =>
  useLoaded(isLimited() ? null : path(['devices', device, 'description']), 30_000);

/** Titles with their texts. */
export function notesOf({ type, location, attributes = {}, contacts = [] }: Api.DeviceDescription) {
  return [
    [t.setup.word('type'), type],
    [t.setup.word('location'), location && `${location.latitude}, ${location.longitude}`],
    ...Object.entries(attributes),
    [t.setup.word('contacts'), contacts.join(', ')],
  ];
}

export function Guesses({ described }: { described: Loaded<Api.DescribedDevice> }) {
  const { data, error: loadError, reload } = described;
  const { run, isBusy, error } = useAction();
  if (!data) return loadError?.status === 403 ? null : <Problem error={loadError} />;
  const declared = Object.entries(data.description.metrics ?? {}).flatMap(([metric, { type }]) =>
    type ? [{ metric, type, isGuess: false }] : [],
  );
  const all = [...data.guesses.map((guess) => ({ ...guess, isGuess: true })), ...declared];
  const clocks = data.clock_guesses ?? [];
  if (all.length + clocks.length === 0) return null;
  all.sort((a, b) => a.metric.localeCompare(b.metric));
  const declare = async (metric: string, type: Api.QuotedDigits) => {
    const base = await storedValue('machines', data.device_id);
    const metrics = objectOf(base.metrics);
    const value = { ...base, metrics: { ...metrics, [metric]: { ...objectOf(metrics[metric]), type } } };
    await change('machines', data.device_id, value, base);
    await reload();
  };
  return (
    <details>
      <summary>{t.types.guesses(all.length + clocks.length)}</summary>
      <ul class="rows">
        {clocks.map(({ path, is_time }) => (
          <li key={`time ${path}`}>
            <span class="what">
              <Name text={t.types.readAs[is_time ? 'time' : 'notTime'](path) + t.types.guess} />
            </span>
          </li>
        ))}
        {all.map(({ metric, type, isGuess }) => {
          const other = type === 'text' ? 'number' : 'text';
          return (
            <li key={metric}>
              <span class="what">
                <Name text={t.types.readAs[type](metric) + (isGuess ? t.types.guess : '')} />
              </span>
              {can('configure') && (
                <button type="button" disabled={isBusy} onClick={() => run(() => declare(metric, other))}>
                  {t.types.changeTo[other]}
                </button>
              )}
            </li>
          );
        })}
      </ul>
      <Problem error={error} />
    </details>
  );
}
