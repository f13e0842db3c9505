// Tries an entry, and shows what came of it.

import type { ComponentChildren } from 'preact';
import { ApiError, get, path, send } from '../api';
import { SECOND, time, withUnit } from '../format';
import { useLoaded } from '../loaded';
import { objectOf } from '../machines/types';
import { OneSource } from '../pages/sources';
import { Loading, Problem } from '../parts/basics';
import { Chart } from '../parts/chart';
import { numbers } from '../points';
import { href } from '../router';
import type * as Api from '../schemas';
import { t } from '../texts';
import type { Devices, JsonObject, Points, Reading, Scalar } from '../types';
import { patternOf } from './tidy';

const VALUES_SHOWN = 12;

const said = (isGood: boolean, text: string) => (
  <p key={text} role="status" class={isGood ? 'good' : 'bad'}>
    {text}
  </p>
);

async function mailed(segments: string[]) {
  const { tests } = await send<Api.Tests>('POST', path([...segments, 'test']));
  return tests.map(({ to, delivered, answer, hint }) =>
    said(delivered, `${to}: ${delivered ? t.receivers.arrived(answer) : `${answer}. ${hint ?? ''}`}`),
  );
}

async function forwarded(name: string, tries = 5): Promise<ComponentChildren> {
  // A sink starts a moment after it is saved.
  await new Promise((done) => setTimeout(done, SECOND));
  try {
    const { outcomes } = await send<Api.SinkOutcomes>('POST', path(['sinks', name, 'test']), {});
    return outcomes.map(({ node, ok, message }) => said(ok, `${node}: ${message}`));
  } catch (error) {
    if (error instanceof ApiError && error.status === 404 && tries > 1) return forwarded(name, tries - 1);
    throw error;
  }
}

/** For saved entries, by kind. */
export const TESTS: Record<string, (name: string) => Promise<ComponentChildren>> = {
  sources: async (name) => <Running name={name} />,
  receivers: (name) => mailed(['notifications', name]),
  reports: (name) => mailed(['plant', 'reports', name]),
  sinks: forwarded,
};

function Running({ name }: { name: string }) {
  const { data, error } = useLoaded<Api.Sources>('/v1/sources', SECOND);
  const values = useLoaded<{ values: Reading[] }>(path(['devices', name, 'values']), SECOND).data?.values.filter(
    ({ quality }) => quality !== 'bad',
  );
  const source = data?.sources.find((source) => source.name === name);
  if (!source) return error ? <Problem error={error} /> : <Loading />;
  return (
    <>
      <OneSource source={source} />
      {values && (
        <p>
          {values.slice(0, VALUES_SHOWN).map(({ metric, value, unit }) => `${metric} ${withUnit(value, unit)} · `)}
          {values.length > VALUES_SHOWN && `${t.plant.more(values.length - VALUES_SHOWN)} · `}
          <a href={href(['devices', name])}>{t.plant.details}</a>
        </p>
      )}
    </>
  );
}

/** Of a computed metric, for its first device. */
export async function preview(computed: JsonObject): Promise<ComponentChildren> {
  const pieces = String([computed.devices].flat()[0] ?? '').split('*');
  const pattern = patternOf(pieces.join('*'));
  const { devices } = await get<Devices>(path(['devices'], { search: pieces.find(Boolean), limit: 1000 }));
  const device = devices.find((of) => pattern.test(of.device_id))?.device_id;
  if (!device) return said(false, t.setup.noMatch);
  const found = await send<Points & { problems: string[] }>(
    'POST',
    path(['devices', device, 'computed', 'preview']),
    computed,
  );
  const [first, last] = [found.points[0], found.points.at(-1)];
  const line = { name: String(computed.name), points: numbers(found), unit: String(computed.unit ?? '') };
  return (
    <>
      {found.problems.map((problem) => said(false, problem))}
      {last && <p role="status">{t.setup.newest(device, withUnit(last[1], line.unit))}</p>}
      {first && last && line.points.length > 1 && (
        <Chart label={t.setup.preview} lines={[line]} from={first[0]} to={last[0]} height={180} />
      )}
    </>
  );
}

const RESULTS_SHOWN = 10;

/** Its latest results in the last day. */
export async function previewOfStream(stream: JsonObject): Promise<ComponentChildren> {
  const { results, warnings = [] } = await send<Api.StreamPreview>('POST', '/v1/streams/preview', stream);
  const units = objectOf(stream.units);
  const written = (metrics: Api.PreviewedResult['metrics']) =>
    Object.entries(metrics).map(
      ([metric, value]) => `${metric} ${withUnit(value as Scalar, units[metric]?.toString())}`,
    );
  return (
    <>
      {warnings.map(({ message }) => said(false, message))}
      {results.length > 0 && (
        <table aria-label={t.setup.preview}>
          <tbody>
            {results.slice(0, RESULTS_SHOWN).map((result, at) => (
              <tr key={at}>
                <td>{time(result.time)}</td>
                <td class="name">{result.device_id}</td>
                <td class="name">{written(result.metrics).join(' · ')}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
