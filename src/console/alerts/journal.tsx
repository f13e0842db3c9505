// The alarms of some days, and those of them that a review should look at.
import { useState } from 'preact/hooks';
import { path } from '../api';
import { count, decimalMark, duration, MINUTE } from '../format';
import { addDays } from '../languages/days';
import { useLoaded } from '../loaded';
import { Choice, Field } from '../parts/action';
import { AlertList } from '../parts/alert-list';
import { Card, Empty, Loading, Name, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { LeftOut } from '../parts/left-out';
import { labelOf, parts } from '../plant/model';
import { route, setParams } from '../router';
import type * as Api from '../schemas';
import { isAdministrator } from '../session';
import { t } from '../texts';
import { dayEnd, dayField, fieldTime } from '../zone';
import { AlertDetail } from './detail';
import { LISTED_MAX } from './present';

const FIRST_LISTED = 100;
const FIRST_RANKED = 10;

export function Journal({ site, search, id }: { site: string; search: string; id: string | undefined }) {
  const params = Object.fromEntries(route.value.params);
  const { first = addDays(dayField(Date.now()), -29), last = dayField(Date.now()) } = params;
  const { place = '', rule = '', device = '', about = 'plant' } = params;
  const [limit, setLimit] = useState(FIRST_LISTED);
  const asked = { start: fieldTime(first), end: dayEnd(last), place, rule, device, about, search, site };
  const url = asked.start < asked.end ? path(['alerts', 'journal'], { ...asked, limit }) : null;
  const { data, error, reload } = useLoaded<Api.AlertJournal>(url, 5 * MINUTE);
  const rules = new Set([...(data?.frequent.ranks.map((rank) => rank.rule) ?? []), ...(rule ? [rule] : [])]);
  const chosen = data?.alerts.find((alert) => alert.id === id);
  const field = (name: string, value: string) => ({
    value,
    onChange: (event: Event) => setParams({ [name]: (event.currentTarget as HTMLInputElement).value }),
  });
  return (
    <>
      <div class="tools journal">
        <Field label={t.alarms.first}>
          <input type="date" max={last} {...field('first', first)} />
        </Field>
        <Field label={t.alarms.last}>
          <input type="date" min={first} {...field('last', last)} />
        </Field>
        {parts().length > 0 && (
          <Field label={t.alarms.place}>
            <select {...field('place', place)}>
              <option value="">{t.plant.site}</option>
              {parts().map(([name, label]) => (
                <option key={name} value={name}>
                  {label}
                </option>
              ))}
            </select>
          </Field>
        )}
        <Field label={t.alerts.rule}>
          <select {...field('rule', rule)}>
            <option value="">{t.alarms.allRules}</option>
            {[...rules].sort().map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </Field>
        {device && (
          <button type="button" onClick={() => setParams({ device: '' })}>
            {labelOf(device)}
            <Icon name="close" />
          </button>
        )}
        {isAdministrator() && (
          <Choice
            label={t.alerts.views}
            value={about}
            options={[
              ['plant', t.alarms.ofPlant],
              ['nodes', t.alarms.ofNodes],
            ]}
            onChange={(about) => setParams({ about })}
          />
        )}
        {url && (
          <a class="button end" download href={path(['alerts', 'journal.csv'], { ...asked, decimal: decimalMark })}>
            <Icon name="download" />
            CSV
          </a>
        )}
      </div>
      <Problem error={error} />
      {url && !data && !error && <Loading />}
      {data && !error && (
        <>
          <div class="columns rankings">
            <Ranking title={t.alarms.frequent} of={data.frequent} figure={(rank) => `${count(rank.count)} ×`} />
            <Ranking
              title={t.alarms.chattering}
              help={t.alarms.chatteringHelp}
              of={data.chattering}
              figure={(rank) => `${count(rank.chattering)} ×`}
            />
            <Ranking
              title={t.alarms.standing}
              help={t.alarms.standingHelp}
              of={data.standing}
              figure={(rank) => duration(rank.longest_ms)}
            />
          </div>
          <div class={`split ${chosen ? 'has-detail' : ''}`}>
            <div>
              <Card title={t.alarms.all(count(data.total))}>
                {data.total === 0 && <Empty title={t.alarms.none} />}
                <AlertList alerts={data.alerts} chosen={id} params={params} />
                <Rest
                  shown={data.alerts.length}
                  total={data.total}
                  onMore={limit < LISTED_MAX ? () => setLimit(Math.min(limit * 4, LISTED_MAX)) : undefined}
                />
              </Card>
            </div>
            {chosen && <AlertDetail key={chosen.id} alert={chosen} back={params} onChange={reload} />}
          </div>
        </>
      )}
    </>
  );
}

interface RankingProps {
  title: string;
  help?: string;
  of: Api.AlertRanking;
  figure: (rank: Api.AlertRank) => string;
}

function Ranking({ title, help, of: { ranks, total }, figure }: RankingProps) {
  const [isWhole, setWhole] = useState(false);
  const shown = isWhole ? ranks : ranks.slice(0, FIRST_RANKED);
  return (
    <Card title={title}>
      {total === 0 ? <Empty title={t.alarms.none} /> : help && <small>{help}</small>}
      <ul class="rows">
        {shown.map((rank) => (
          <li key={`${rank.site} ${rank.rule} ${rank.key}`}>
            <button type="button" onClick={() => setParams({ rule: rank.rule, device: rank.key })}>
              <Name
                text={[rank.site, rank.site ? rank.key : labelOf(rank.key), rank.rule].filter(Boolean).join(' · ')}
              />
              <b class="end">{figure(rank)}</b>
            </button>
          </li>
        ))}
      </ul>
      <Rest shown={shown.length} total={total} onMore={isWhole ? undefined : () => setWhole(true)} />
    </Card>
  );
}

const Rest = (list: { shown: number; total: number; onMore: (() => void) | undefined }) => (
  <>
    <LeftOut {...list} />
    {list.total > list.shown && !list.onMore && <small>{t.alarms.inFile}</small>}
  </>
);
