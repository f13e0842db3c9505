// The figures of lines and machines in any range, and the reasons of their stops. Other sites have those of their stored shifts.

import { type Params, path } from '../api';
import { Applied } from '../corrections/list';
import { count, DAY, decimalMark, duration, fullTime, SECOND } from '../format';
import { useLoaded } from '../loaded';
import { canOperate } from '../operate/places';
import { Choice, Field } from '../parts/action';
import { Card, Empty, Loading, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { WithEntries } from '../parts/later';
import { isCloud, useOtherSites } from '../parts/other-sites';
import { Bars } from '../plant/bars';
import { Energy, hasMeter } from '../plant/energy';
import { ALL_SITES, Approximations, FigureTable, figureOf, nameOf, TimeTable } from '../plant/figures';
import { isEnergy, marksOf } from '../plant/marks';
import { awaitsPlant, hasProducts, labelOf, machinesIn, parts, plant } from '../plant/model';
import { isMonth, lastMonths, monthName, rangeOfMonth } from '../plant/months';
import { Outside, Revisions, Standing, Waterfall } from '../plant/sections';
import { Ranking, type StopOrder, Stops } from '../plant/stops';
import type { Every, Figure, Figures, Report } from '../plant/types';
import { isPrinting } from '../printing';
import { OrderList } from '../production/progress';
import type { Orders } from '../production/types';
import { href, route, setParams } from '../router';
import { session } from '../session';
import { t } from '../texts';
import { fieldTime, minuteField, zone } from '../zone';

const ORDERS_SHOWN = 10;
/** Longer ranges are divided into days. The shifts of a month of 200 machines exceed the memory of a query. */
const BY_SHIFT_MAX = 15 * DAY;

/** What the address asks for. A cloud without machines of its own compares its sites. */
function viewOf() {
  const params = Object.fromEntries(route.value.params);
  const hasOwnPlant = !isCloud() || plant.value?.machines.length !== 0;
  const { site = hasOwnPlant ? '' : ALL_SITES, product = '', order = '', from = '', to = '' } = params;
  const month = isMonth(params.month ?? '') ? (params.month ?? '') : '';
  const place = site ? '' : (params.place ?? '');
  const last = params.last ?? (site && !from && !month ? '7d' : '');
  const isLong = month !== '' || last === '30d' || (from !== '' && Number(to) - Number(from) > BY_SHIFT_MAX);
  const by = params.by ?? (isLong ? 'day' : 'shift');
  const figure = (params.figure ?? 'oee') as Figure;
  const stops: StopOrder = (params.stops ?? (month && 'longest')) === 'longest' ? 'longest' : 'newest';
  const hasAllStops = params.all === 'stops';
  return { hasOwnPlant, site, place, product, order, last, from, to, month, by, figure, stops, hasAllStops };
}

type View = ReturnType<typeof viewOf>;

/** Changes parameters of the present report. */
const linkWith = (changes: Record<string, string>) =>
  href(['reports'], { ...Object.fromEntries(route.value.params), ...changes });

/** A node knows where a month of its own plant ends, which may be after a night shift. */
function timeOf({ site, last, from, to, month, by }: View) {
  if (!month) return { last, start: from, end: to, by: last || from ? by : '' };
  const { start, end } = rangeOfMonth(month);
  return site ? { start, end, by } : { end, by: 'month' };
}

export function Reports() {
  const view = viewOf();
  const { site, place, product, order, last, from, to, month, by } = view;
  const isLive = !last && !from && !month;
  const asked = { site, place, ...timeOf(view), product, order };
  const stops = site === ALL_SITES ? '' : view.hasAllStops ? 'all' : view.stops;
  const everyMs = isLive ? 10 * SECOND : 0;
  const awaitsModel = isCloud() && awaitsPlant();
  const { data, error, isCurrent, reload } = useLoaded<Report>(
    awaitsModel ? null : path(['plant', 'report'], { ...asked, stops }),
    everyMs,
  );
  const hasRange = !month || isCurrent;
  const range = month
    ? { site, place, start: data?.start, end: data?.end }
    : { site, place, last, start: from, end: to };
  const ofPeriods = month && !site && by !== 'month' ? { ...range, product, order, by } : undefined;
  const periods = useLoaded<Report>(ofPeriods && hasRange ? path(['plant', 'report'], ofPeriods) : null);
  const knowsProducts = site || product || machinesIn(place).some(hasProducts) || data?.rows.some((row) => row.product);
  const ofProducts = { ...range, order, by: 'product' };
  const products = useLoaded<Report>(knowsProducts && hasRange ? path(['plant', 'report'], ofProducts) : null, everyMs);
  const names = products.data?.periods.map(({ label }) => label) ?? [];
  const ofOrders = { ...range, product, by: 'order' };
  const knowsOrders = order || data?.has_orders;
  const orders = useLoaded<Report>(knowsOrders && hasRange ? path(['plant', 'report'], ofOrders) : null, everyMs);
  const orderNames = orders.data?.periods.map(({ label }) => label) ?? [];
  // Sites that are compared have no rows of machines, and no progress.
  const hasProgress = isCurrent && data?.has_orders && data.rows.some((row) => row.is_machine);
  const ofProgress = { ...range, order, start: isLive ? data?.start : range.start };
  const progress = useLoaded<Orders>(hasProgress ? path(['plant', 'orders'], ofProgress) : null, everyMs);
  const reloadAll = () =>
    Promise.all([reload(), periods.reload(), products.reload(), orders.reload(), progress.reload()]);
  const ofShifts = plant.value?.time_zone ?? 'UTC';
  const hasFigures = site === ALL_SITES ? (data?.rows.length ?? 0) > 1 : data?.rows.some((row) => row.is_machine);
  return (
    <>
      <div class="title">
        <h1>{t.pages.reports}</h1>
        <div class="buttons end">
          {!site && canOperate(place) && (
            <a class="button" href={href(place ? ['operate', place] : ['operate'])}>
              {t.operate.link}
            </a>
          )}
          <Csv asked={ofPeriods ?? asked} />
          <button type="button" onClick={() => print()}>
            {t.plant.print}
          </button>
        </div>
      </div>
      {data && isCurrent && <PaperHead view={view} report={data} />}
      <Filters view={view} report={data} products={names} orders={orderNames} />
      {!site && plant.value && ofShifts !== zone.value && <p class="type">{t.plant.zone(ofShifts)}</p>}
      <Problem error={error ?? periods.error ?? products.error ?? orders.error ?? progress.error} />
      {!data || !isCurrent ? (
        !error && <Loading />
      ) : !hasFigures ? (
        <Empty title={site ? t.plant.noShifts : t.plant.noFigures} />
      ) : (
        <>
          <Totals view={view} report={data} />
          <Energy rows={data.rows} {...rowLinks(view)} />
          {products.data && products.isCurrent && !product && names.some(Boolean) && (
            <Divided by="product" report={products.data} asked={ofProducts} />
          )}
          {orders.data && orders.isCurrent && !order && orderNames.some(Boolean) && (
            <Divided by="order" report={orders.data} asked={ofOrders} />
          )}
          {progress.data && progress.isCurrent && (
            <Card title={t.production.progress}>
              <OrderList
                orders={progress.data.orders}
                shown={ORDERS_SHOWN}
                namesMachines
                linkOf={(order) => linkWith({ order })}
              />
            </Card>
          )}
          <Details view={view} report={data} divided={ofPeriods ? periods.data : data} onChange={reloadAll} />
          {!site && (
            <WithEntries>
              {({ EntriesCard }) => (
                <EntriesCard asked={{ place, start: data.start, end: isLive ? '' : data.end }} onChange={reloadAll} />
              )}
            </WithEntries>
          )}
        </>
      )}
    </>
  );
}

/** What the fields of the screen say. */
function PaperHead({ view: { site, place, product, order }, report }: { view: View; report: Report }) {
  const ofSite = site === ALL_SITES ? t.plant.allSites : site || session.value?.node?.site || session.value?.node?.name;
  const ofWork = [product && `${t.plant.product} ${product}`, order && `${t.production.order} ${order}`];
  const where = [ofSite, place ? labelOf(place) : !site && t.plant.site, ...ofWork];
  const standing = report.is_stored ? t.plant.stored : t.plant.provisional;
  return (
    <div class="on-paper">
      <h2>{where.filter(Boolean).join(' · ')}</h2>
      <p>
        {fullTime(report.start)} – {fullTime(report.end)}
      </p>
      <p>
        {t.plant.revision(report.revision)} · {standing} ·{' '}
        {t.plant.printed(fullTime(isPrinting.value ? Date.now() : report.end))}
      </p>
    </div>
  );
}

interface SelectProps {
  label: string;
  /** The parameter that it sets. */
  of: string;
  value: string;
  options: [string, string][];
  /** Further parameters that a choice sets. */
  also?: Record<string, string>;
}

const Select = (props: SelectProps) => (
  <Field label={props.label}>
    <select
      value={props.value}
      onChange={(event) => setParams({ ...props.also, [props.of]: event.currentTarget.value })}
    >
      {props.options.map(([name, label]) => (
        <option key={name} value={name}>
          {label}
        </option>
      ))}
    </select>
  </Field>
);

const Csv = ({ asked }: { asked: Params }) => (
  <a
    class="button"
    download
    href={path(['plant', 'report.csv'], { ...asked, decimal: decimalMark, certainty: 'true' })}
  >
    <Icon name="download" />
    CSV
  </a>
);

/** Each name once, as its own label. */
const optionsOf = (names: string[]) =>
  [...new Set(names)].filter(Boolean).map((name): [string, string] => [name, name]);

function Filters(props: { view: View; report: Report | undefined; products: string[]; orders: string[] }) {
  const { hasOwnPlant, site, place, product, order, last, from, to, month } = props.view;
  const months = [...new Set([...lastMonths(Date.now()), month])].filter(Boolean);
  const sites = useOtherSites();
  const siteOptions = optionsOf([...sites.names, site].filter((name) => name !== ALL_SITES));
  const hasSites = isCloud() || siteOptions.length > 0;
  if (isCloud()) siteOptions.unshift([ALL_SITES, t.plant.allSites]);
  if (hasOwnPlant) siteOptions.unshift(['', t.plant.ownPlant]);
  const products = optionsOf([...props.products, product]);
  const orders = optionsOf([...props.orders, order]);
  const range = { from: Number(from) || props.report?.start, to: Number(to) || props.report?.end };
  const pick = (key: string, ms: number) =>
    ms > 0 &&
    setParams({ last: '', month: '', from: String(range.from ?? ''), to: String(range.to ?? ''), [key]: String(ms) });
  return (
    <>
      <div class="inline on-screen">
        {hasSites && <Select label={t.plant.ofSite} of="site" value={site} options={siteOptions} />}
        {!site && (
          <Select label={t.plant.fields.place} of="place" value={place} options={[['', t.plant.site], ...parts()]} />
        )}
        {products.length > 0 && (
          <Select
            label={t.plant.product}
            of="product"
            value={product}
            options={[['', t.plant.allProducts], ...products]}
          />
        )}
        {orders.length > 0 && (
          <Select
            label={t.production.order}
            of="order"
            value={order}
            options={[['', t.production.allOrders], ...orders]}
          />
        )}
        <Choice
          label={t.range.label}
          value={from || month ? 'own' : last}
          options={Object.entries(t.plant.ranges).filter(([length]) => length || !site)}
          onChange={(last) => setParams({ last, from: '', to: '', month: '', all: '' })}
        />
        <Select
          label={t.plant.every.month}
          of="month"
          value={month}
          options={[['', '–'], ...months.map((one): [string, string] => [one, monthName(one)])]}
          also={{ last: '', from: '', to: '', all: '' }}
        />
        {(['from', 'to'] as const).map((key) => (
          <Field key={key} class="date" label={t.plant[key]}>
            <input
              type="datetime-local"
              value={range[key] ? minuteField(range[key]) : ''}
              onChange={(event) => pick(key, fieldTime(event.currentTarget.value, range[key]))}
            />
          </Field>
        ))}
      </div>
      <Problem error={sites.error} />
    </>
  );
}

/** A site leads to its report. The cloud has no dashboards of its machines. */
function rowLinks({ site }: View): { linkOf?: (row: Figures) => string } {
  if (!site) return {};
  return { linkOf: ({ name }) => (site === ALL_SITES && name ? linkWith({ site: name }) : '') };
}

function Totals({ view, report }: { view: View; report: Report }) {
  const { site, figure } = view;
  const [all, ...sites] = report.rows;
  const title = site === ALL_SITES ? t.plant.allSites : t.plant.machines;
  const compared = sites.map((row) => ({ name: row.label, size: row[figure] ?? 0, text: figureOf(row, figure) }));
  return (
    <>
      <Card
        title={(view.month && monthName(view.month)) || nameOf(report) || title}
        actions={<Standing report={report} />}
      >
        <FigureTable rows={report.rows} outside={all?.pieces_outside} {...rowLinks(view)} />
        <Approximations rows={report.rows} site={site} />
        <Applied marks={report.corrections} />
      </Card>
      {site === ALL_SITES && (
        <Ranking
          title={t.plant.bySite(t.plant.figures[figure])}
          rows={compared.sort((a, b) => b.size - a.size)}
          shown={Infinity}
          full={1}
        />
      )}
      {all?.losses && all.losses.planned_s > 0 && <Waterfall losses={all.losses} />}
    </>
  );
}

function Divided({ by, report, asked }: { by: 'product' | 'order'; report: Report; asked: Params }) {
  const none = by === 'order' ? t.production.noOrder : t.plant.noProduct;
  const rows = report.periods.flatMap(({ label, rows }) => {
    const row = rows.find(({ name }) => name === report.rows[0]?.name);
    // Machines without products or orders make a period too, also where they do not count for the place.
    const counts = row && (row.pieces !== null || Object.keys(row.states).length > 0);
    return counts ? [{ ...row, name: label, label: label || none, is_machine: true }] : [];
  });
  return (
    <Card title={by === 'order' ? t.production.byOrder : t.plant.byProduct} actions={<Csv asked={asked} />}>
      <FigureTable rows={rows} linkOf={({ name }) => name && linkWith({ [by]: name })} />
    </Card>
  );
}

/** The rest of the scrap has no reason. Reasons are those of all machines, also where a line has a lead. */
function scrapOf({ scrap_reasons = [], rows }: Report) {
  const all = scrap_reasons.map(({ reason, pieces }) => ({ name: reason, size: pieces }));
  const scrap = rows.some((row) => row.is_machine) ? rows.filter((row) => row.is_machine) : rows.slice(0, 1);
  const rest = scrap.reduce((sum, row) => sum + (row.scrap ?? 0), 0) - all.reduce((sum, { size }) => sum + size, 0);
  if (rest >= 1) all.push({ name: t.production.withoutReason, size: rest });
  return all.map((row) => ({ ...row, text: count(row.size) }));
}

interface DetailsProps {
  view: View;
  report: Report;
  /** The same, with the periods that the view asks for. */
  divided: Report | undefined;
  onChange: () => void;
}

const secondsOf = (rows: Report['rows']): number =>
  rows.flatMap((row) => Object.values(row.states ?? {})).reduce((sum, seconds) => sum + seconds, 0);

function Details({ view, report, divided, onChange }: DetailsProps) {
  const { site, place, product, order, last, from, month, by, figure } = view;
  const figures = Object.entries(t.plant.figures).filter(
    ([name]) => !isEnergy(name as Figure) || report.rows.some(hasMeter),
  );
  const reasons = (report.reasons ?? []).map(({ reason, is_given, stops, seconds }) => ({
    name: is_given ? reason : t.plant.unexplained(reason),
    size: seconds,
    text: `${count(stops)} × · ${duration(seconds * SECOND)}`,
  }));
  const states = Object.entries(report.rows[0]?.states ?? {})
    .map(([name, size]) => ({ name, size, text: duration(size * SECOND) }))
    .sort((a, b) => b.size - a.size);
  const ofMachines = report.rows.filter((row) => row.is_machine);
  const lacksMachines = secondsOf(report.rows.slice(0, 1)) + 1 < secondsOf(ofMachines);
  const rankings = [
    reasons.length > 0 || site !== ALL_SITES ? <Ranking key="reasons" title={t.plant.ranking} rows={reasons} /> : null,
    <Ranking key="states" title={t.plant.states} rows={states} note={lacksMachines ? t.plant.onlyLeads : undefined} />,
    report.scrap_reasons && <Ranking key="scrap" title={t.production.scrapReasons} rows={scrapOf(report)} />,
  ];
  return (
    <>
      <Card title={t.plant.timeInStates}>
        <TimeTable rows={report.rows} {...rowLinks(view)} />
      </Card>
      {(last || from || month) && divided && (
        <section class="card periods">
          <header>
            <h2 class="on-paper">{t.plant.by(t.plant.figures[figure], t.plant.every[by as Every] ?? by)}</h2>
            <Choice
              label={t.plant.fields.figure}
              value={figure}
              options={figures}
              onChange={(figure) => setParams({ figure })}
            />
            <Choice
              label={t.plant.fields.by}
              value={by}
              options={Object.entries(t.plant.every)}
              onChange={(by) => setParams({ by })}
            />
          </header>
          <Bars
            report={divided}
            figure={figure}
            marks={marksOf({ kind: 'bars', place, figure })}
            params={{ site, place, product, order }}
          />
        </section>
      )}
      {report.outside?.length ? <Outside periods={report.outside} /> : null}
      {report.revisions?.length ? <Revisions report={report} /> : null}
      <div class="columns">
        {site === ALL_SITES ? (
          rankings
        ) : (
          <>
            <div class="stack">{rankings}</div>
            <Stops report={report} order={view.stops} hasAll={view.hasAllStops} onChange={onChange} />
          </>
        )}
      </div>
    </>
  );
}
