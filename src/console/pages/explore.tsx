// A trend: tags of several machines with their states, alarms and orders. The address keeps the view.

import { useEffect, useState } from 'preact/hooks';
import { revision } from '../corrections/types';
import { dateTime, MINUTE } from '../format';
import { HelpLink } from '../help/link';
import { OF_PAGES } from '../help/topics';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { isCloud } from '../parts/other-sites';
import { RangeBar } from '../parts/range-bar';
import { awaitsPlant, labelOf, plant } from '../plant/model';
import { useRange } from '../range';
import { href, route, setParams } from '../router';
import { isLimited } from '../session';
import { t } from '../texts';
import { comparisonIn, markIn, paramsOf, type Row, rangeAround, rowsIn, type Span } from '../trend/address';
import { Drawn, EventList } from '../trend/drawing';
import { loadEvents } from '../trend/events';
import { timesOf } from '../trend/lanes';
import { overlaps } from '../trend/layout';
import { loadDrawing } from '../trend/load';
import { useResult } from '../trend/result';
import { Rows } from '../trend/rows';
import { SaveDialog, SavedTrends, TrendLink } from '../trend/save';
import { knowsStates, resolve, rowsOfMachine } from '../trend/senders';
import { Times } from '../trend/times';
import { useUnits } from '../units';

type Units = Map<string, string> | undefined;

export function Explore() {
  const { params } = route.value;
  const units = useUnits();
  const rows = rowsIn(params);
  const awaitsModel = awaitsPlant();
  return (
    <>
      <h1>{t.pages.explore}</h1>
      <SavedTrends />
      {awaitsModel && <Loading />}
      {!awaitsModel && rows.length === 0 && <Opening key={String(params)} units={units} />}
      {!awaitsModel && rows.length > 0 && <Trend rows={rows} units={units} />}
    </>
  );
}

/** Completes an address without tags: by those of its machine, of the first machine, or by one tag of all devices. */
function Opening({ units }: { units: Units }) {
  const { params } = route.value;
  const named = params.get('machine');
  const machine = named ?? plant.value?.machines[0]?.name;
  const { data, error } = useResult(async () => (machine ? rowsOfMachine(machine, params.get('tag') ?? '') : []), []);
  const metrics = [...(units?.keys() ?? [])];
  const metric = metrics.find((metric) => units?.get(metric)) ?? metrics[0];
  const rows = data?.length === 0 && !named && metric ? [{ metric, of: '*', by: isCloud() ? 'site' : 'type' }] : data;
  useEffect(() => {
    if (!rows?.length) return;
    const mark = markIn(params);
    const hasRange = params.has('from') || params.has('range');
    const around = mark && !hasRange ? rangeAround(mark, Date.now()) : undefined;
    setParams({ ...paramsOf(rows), ...(around && { from: String(around.from), to: String(around.to) }) });
  }, [rows?.length]);
  if (error) return <Problem error={error} />;
  const awaitsUnits = !named && !units && !isLimited();
  if (!rows || rows.length > 0 || awaitsUnits) return <Loading />;
  return <Empty title={named ? t.trend.noTagsOf(labelOf(named)) : t.trend.noTags} />;
}

function Trend({ rows, units }: { rows: Row[]; units: Units }) {
  const { params } = route.value;
  const aggregate = params.get('aggregate') ?? undefined;
  const comparison = comparisonIn(params);
  const mark = markIn(params);
  const range = useRange('1h');
  const { from, to } = range;
  const [isSaving, setSaving] = useState(false);
  const [hasLink, setHasLink] = useState(false);

  const rowsKey = JSON.stringify(rows);
  const found = useResult((signal) => resolve(rows, signal), [rowsKey, plant.value, Math.floor(to / MINUTE)]);
  const resolved = found.data;
  const anchor = mark && overlaps(mark, range) ? mark.from : (from + to) / 2;
  const drawn = useResult(
    resolved && ((signal) => loadDrawing({ resolved, range, aggregate, units, comparison, anchor }, signal)),
    [JSON.stringify(resolved), from, to, aggregate, comparison, anchor, units?.size, revision.value],
  );
  // Alarms and orders are selected by the name alone, which is not enough in a cloud.
  const senders = isCloud() ? [] : (resolved?.flatMap(({ senders }) => senders) ?? []);
  const devices = [...new Set(senders.map(({ device }) => device))];
  const events = useResult((signal) => loadEvents(devices, range, signal), [devices.join(), from, to]);

  const drawing = found.error ? undefined : drawn.data;
  const errors = [found.error, drawn.error, events.error, ...(drawing?.errors ?? [])].flatMap((error) => error ?? []);
  const notes = [...(drawing?.notes ?? []), ...(events.data?.notes ?? [])];
  if (!knowsStates()) notes.push(t.trend.withoutStates);
  const isEmpty = drawing?.curves.length === 0 && drawing.bands.length === 0;
  return (
    <>
      <Card
        class="trend"
        title={devices.length > 0 && devices.length <= 4 ? devices.map(labelOf).join(', ') : metricsOf(rows)}
        actions={
          <>
            <HelpLink to={OF_PAGES.explore} />
            <button type="button" aria-pressed={hasLink} onClick={() => setHasLink(!hasLink)}>
              {t.trend.link}
            </button>
            {!isLimited() && (
              <button type="button" disabled={!drawing || isEmpty} onClick={() => setSaving(true)}>
                {t.trend.save}
              </button>
            )}
          </>
        }
      >
        {hasLink && <TrendLink />}
        <div class="controls">
          <RangeBar range={range} />
          <Times range={range} comparison={comparison} />
        </div>
        <Captions mark={mark} range={range} backMs={drawing?.backMs ?? 0} />
        {[...new Map(errors.map((error) => [error.message, error]))].map(([message, error]) => (
          <Problem key={message} error={error} />
        ))}
        {!drawing && errors.length === 0 && <Loading />}
        {isEmpty && errors.length === 0 && <Empty title={t.chart.empty}>{t.chart.emptyHelp}</Empty>}
        {drawing && <Drawn drawing={drawing} events={events.data} range={range} mark={mark} />}
        {notes.map((note) => (
          <p key={note} class="note">
            <Icon name="info" />
            {note}
          </p>
        ))}
        {drawing?.isCorrected && (
          <p class="type">
            {t.corrections.applied} <a href={href(['corrections'])}>{t.corrections.show}</a>
          </p>
        )}
      </Card>
      {events.data && <EventList events={events.data} />}
      <Rows
        rows={rows}
        resolved={resolved ?? []}
        metrics={[...(units?.keys() ?? [])]}
        range={range}
        aggregate={aggregate ?? (drawing?.isUnweighted ? 'mean' : 'time_mean')}
      />
      {isSaving && drawing && <SaveDialog drawing={drawing} lengthMs={to - from} onClose={() => setSaving(false)} />}
    </>
  );
}

const metricsOf = (rows: Row[]): string => [...new Set(rows.map(({ metric }) => metric))].join(', ');

/** Says which time is shaded, and which one is dashed. */
function Captions({ mark, range, backMs }: { mark: Span | undefined; range: Span; backMs: number }) {
  if (!mark && backMs === 0) return null;
  return (
    <p class="captions">
      {mark && (
        <span class="share">
          <i class="marked" />
          {t.trend.marked(timesOf(mark))}
        </span>
      )}
      {backMs > 0 && (
        <span class="share">
          <i class="dashed" />
          {t.trend.compared(`${dateTime(range.from - backMs)} – ${dateTime(range.to - backMs)}`)}
        </span>
      )}
    </p>
  );
}
