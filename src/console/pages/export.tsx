// Exports any number of days, devices and metrics as CSV.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { get, path } from '../api';
import { allDevices, type Listed, type Progress, runExport } from '../export/run';
import { bytes, count } from '../format';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { addDays } from '../languages/days';
import { Field, useAction } from '../parts/action';
import { Card, Loading, Problem } from '../parts/basics';
import { SiteChoice } from '../parts/site-choice';
import { awaitsPlant, everyPart, machinesIn, plant } from '../plant/model';
import { route, setParams, useUnsaved } from '../router';
import type { Latest } from '../schemas';
import { List } from '../setup/suggestions';
import { patternOf, place } from '../setup/tidy';
import type { Sited } from '../sited';
import { t } from '../texts';
import { dayField, zone } from '../zone';

/** The metrics of so many devices are offered. */
const SAMPLED = 20;
const SUGGESTED = 500;

const listed = (text: string): string[] => text.split(',').flatMap((name) => name.trim() || []);

/** The places of the plant are those of the own site. */
function matching(text: string, all: string[], site: string): string[] {
  const machines = new Set(site ? [] : machinesIn(place(text, everyPart())).map(({ name }) => name));
  const pattern = patternOf(text);
  return all.filter((name) => machines.has(name) || pattern.test(name));
}

/** In the order of the names. A name selects its device at every site that has one. */
function selected(names: string[], known: Sited[], site: string): Sited[] {
  const byName = new Map<string, Sited[]>();
  for (const one of known) byName.set(one.device, [...(byName.get(one.device) ?? []), one]);
  const all = [...byName.keys()];
  const found = new Set(names.flatMap((name) => matching(name, all, site)));
  return [...found].flatMap((name) => byName.get(name) ?? []);
}

function lastMonth(): { first: string; last: string } {
  const firstOfMonth = (day: string) => `${day.slice(0, -2)}01`;
  const last = addDays(firstOfMonth(dayField(Date.now())), -1);
  return { first: firstOfMonth(last), last };
}

function useMetrics(devices: Sited[], onError: (error: Error) => void): string[] | undefined {
  const [metrics, setMetrics] = useState<string[]>();
  const sample = devices.filter((_, at) => at % Math.ceil(devices.length / SAMPLED) === 0);
  useEffect(() => {
    const loading = new AbortController();
    Promise.all(
      sample.map(({ site, device }) => get<Latest>(path(['devices', device, 'values'], { site }), loading.signal)),
    ).then(
      (all) => setMetrics([...new Set(all.flatMap(({ values }) => values.map(({ metric }) => metric)))].sort()),
      (error) => loading.signal.aborted || onError(error),
    );
    return () => loading.abort();
  }, [JSON.stringify(sample)]);
  return metrics;
}

export function Export() {
  const site = route.value.params.get('site') ?? '';
  return (
    <>
      <div class="title">
        <h1>{t.pages.export}</h1>
        <HelpLink to={TOPICS.export} />
        <SiteChoice site={site} onChange={(chosen) => setParams({ site: chosen })} />
      </div>
      <OfSite key={site} site={site} />
    </>
  );
}

function OfSite({ site }: { site: string }) {
  const [all, setAll] = useState<Listed>();
  const [error, setError] = useState<Error>();
  useEffect(() => void allDevices(site).then(setAll, setError), []);
  return (
    <>
      <Problem error={error} />
      {all && !awaitsPlant() ? <Form {...all} site={site} onError={setError} /> : !error && <Loading />}
    </>
  );
}

function Form({ site, devices: known, lacking, onError }: Listed & { site: string; onError: (error: Error) => void }) {
  const { params } = route.value;
  const [typed, setTyped] = useState({
    devices: '',
    other: '',
    step: '',
    aggregate: 'mean',
    ...lastMonth(),
    ...Object.fromEntries(params),
  });
  const [checked, setChecked] = useState(params.get('metrics')?.split('\n') ?? []);
  const [progress, setProgress] = useState<Progress>();
  const [files, setFiles] = useState<File[]>();
  const running = useRef<AbortController | undefined>(undefined);
  const { run, isBusy, error } = useAction();
  useUnsaved(isBusy);
  useEffect(() => () => running.current?.abort(), []);
  const all = useMemo(() => [...new Set(known.map(({ device }) => device))], [known]);
  const names = all.includes(typed.devices) ? [typed.devices] : listed(typed.devices);
  const devices = useMemo(
    () => (names.length > 0 ? selected(names, known, site) : known),
    [typed.devices, plant.value],
  );
  const offered = [...new Set([...(useMetrics(devices, onError) ?? []), ...checked])];
  const metrics = [...new Set([...checked, ...listed(typed.other)])];
  const field = (key: keyof typeof typed) => ({
    value: typed[key],
    onInput: (event: { currentTarget: { value: string } }) => setTyped({ ...typed, [key]: event.currentTarget.value }),
  });
  const start = (event: Event) => {
    event.preventDefault();
    // A bookmark then repeats the export for the month that has ended.
    setParams({ ...typed, site, first: '', last: '', metrics: checked.join('\n') });
    setFiles(undefined);
    void run(async () => {
      running.current = new AbortController();
      const unknown = names.find((name) => matching(name, all, site).length === 0);
      const isEachNamed = names.length > 0 && names.every((name) => all.includes(name));
      if (unknown) throw new Error(t.export.noDevice(unknown));
      setFiles(
        await runExport(
          { ...typed, site, devices, metrics },
          isEachNamed ? [] : lacking,
          running.current.signal,
          setProgress,
        ),
      );
    });
  };
  return (
    <form onSubmit={start}>
      <Card title={t.export.what}>
        <fieldset class="plain" disabled={isBusy}>
          <div class="fields">
            <Field class="wide" label={t.export.devices} hint={t.export.devicesHint}>
              <input type="text" list="names" autoCapitalize="none" {...field('devices')} />
            </Field>
            <Field label={t.export.first} hint={t.export.zone(zone.value)}>
              <input type="date" required {...field('first')} />
            </Field>
            <Field label={t.export.last}>
              <input type="date" required min={typed.first} {...field('last')} />
            </Field>
            <fieldset class="field whole">
              <legend>{t.export.metrics}</legend>
              {devices.length === 0 && <small>{t.export.noMetrics}</small>}
              {devices.length > SAMPLED && <small>{t.export.sampled(count(devices.length))}</small>}
              <div class="buttons">
                {offered.map((metric) => (
                  <label key={metric} class="check">
                    <input
                      type="checkbox"
                      checked={checked.includes(metric)}
                      onChange={() => setChecked(offered.filter((one) => checked.includes(one) !== (one === metric)))}
                    />
                    {metric}
                  </label>
                ))}
              </div>
            </fieldset>
            <Field label={t.export.other} hint={t.export.otherHint}>
              <input type="text" autoCapitalize="none" {...field('other')} />
            </Field>
            <Field label={t.export.rows}>
              <select {...field('step')}>{options(t.export.steps)}</select>
            </Field>
            {typed.step && (
              <Field label={t.explore.aggregate}>
                <select {...field('aggregate')}>{options(Object.entries(t.explore.aggregates))}</select>
              </Field>
            )}
          </div>
        </fieldset>
        <List id="names" names={[...new Set([...everyPart().map(({ name }) => name), ...all.slice(0, SUGGESTED)])]} />
        <div class="buttons">
          <button type="submit" class="primary" disabled={isBusy || metrics.length === 0}>
            {t.pages.export}
          </button>
          {isBusy && (
            <button type="button" onClick={() => running.current?.abort()}>
              {t.cancel}
            </button>
          )}
        </div>
        {isBusy && progress && (
          <>
            <progress value={progress.share} />
            <p>{t.export.progress(count(progress.rows))}</p>
          </>
        )}
        {error && <p role="status">{t.export.stopped}</p>}
        {!running.current?.signal.aborted && <Problem error={error} />}
        {files && progress && <Result files={files} {...progress} />}
      </Card>
    </form>
  );
}

const options = (all: [string, string][]) =>
  all.map(([value, text]) => (
    <option key={value} value={value}>
      {text}
    </option>
  ));

const Result = ({ files, rows, warnings }: Progress & { files: File[] }) => (
  <>
    <p role="status">
      {rows > 0 ? t.export.done(count(rows)) : t.export.nothing} {files.length > 1 && t.export.several}
    </p>
    {warnings.length > 0 && (
      <p class="bad">
        {t.export.incomplete} {warnings.join(' ')}
      </p>
    )}
    {files.map((file) => (
      <Download key={file.name} file={file} />
    ))}
  </>
);

function Download({ file }: { file: File }) {
  const link = useRef<HTMLAnchorElement>(null);
  const url = useMemo(() => URL.createObjectURL(file), [file]);
  useEffect(() => {
    link.current?.click();
    return () => URL.revokeObjectURL(url);
  }, [url]);
  return (
    <p>
      <a ref={link} href={url} download={file.name}>
        {file.name}
      </a>{' '}
      <small>{bytes(file.size)}</small>
    </p>
  );
}
