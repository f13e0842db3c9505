// Rules, windows, schemas and device types: the list of each.

import { everyDefinition, parsedDefinition, valueAt } from '../definitions/text';
import { stateName } from '../languages/keywords';
import { writeNumber } from '../languages/numbers';
import { useLoaded } from '../loaded';
import { Choice } from '../parts/action';
import { Severe } from '../parts/alert-list';
import { Empty, Loading, Name, Problem } from '../parts/basics';
import { Icon } from '../parts/icon';
import { href, route, setParams } from '../router';
import { can } from '../session';
import { locale, t } from '../texts';
import type { Definitions as Answer, DefinitionKind, JsonObject, NamedText, Severity } from '../types';

export function Definitions() {
  const kind = (route.value.params.get('kind') ?? 'rules') as DefinitionKind;
  const { data, error } = useLoaded<Answer>(`/v1/site/definitions/${encodeURIComponent(kind)}`, 10_000);
  const all = data ? everyDefinition(data) : [];
  const types = useLoaded<Answer>(kind === 'rules' ? '/v1/site/definitions/device_types' : null, 10_000);
  const ofTypes = (kind === 'rules' && types.data ? everyDefinition(types.data) : []).flatMap(({ name, text }) =>
    [readable(text).rules ?? []].flat().map((rule) => ({ type: name, rule: rule as JsonObject })),
  );
  return (
    <>
      <h1>{t.pages.rules}</h1>
      <div class="tools">
        <Choice
          label={t.definitions.kind}
          value={kind}
          options={Object.entries(t.definitions.kinds)}
          onChange={(kind) => setParams({ kind })}
        />
        {can('define') && (
          <a
            class="button primary end"
            href={kind === 'rules' || kind === 'windows' ? href(['rules', kind]) : href(['setup', kind], { new: '1' })}
          >
            <Icon name="plus" />
            {t.definitions.create[kind]}
          </a>
        )}
      </div>
      <Problem error={error ?? types.error} />
      {data?.definitions?.problems.map((problem) => (
        <Problem key={problem} error={new Error(problem)} />
      ))}
      {!data && !error && <Loading />}
      {data && (
        <section class="card" aria-label={t.definitions.kinds[kind]}>
          {all.length + ofTypes.length === 0 ? (
            <Empty title={t.definitions.none}>{t.definitions.help[kind]}</Empty>
          ) : (
            <ul class="rows">
              {all.map((one) => (
                <Row key={one.name} kind={kind} {...one} isConfigured={!data.texts.includes(one)} />
              ))}
              {ofTypes.map((one) => (
                <RuleOfType key={`${one.type} ${one.rule.name}`} {...one} />
              ))}
            </ul>
          )}
        </section>
      )}
    </>
  );
}

interface RowProps extends NamedText {
  kind: DefinitionKind;
  isConfigured: boolean;
}

function Row({ kind, name, text, isConfigured }: RowProps) {
  const definition = readable(text);
  return (
    <li>
      <a href={href(['rules', kind, name])}>
        {kind === 'rules' && <Severe severity={(definition.severity ?? 'warning') as Severity} />}
        <span class="what">
          <Name text={name} />
          <small>{summary(kind, definition)}</small>
        </span>
        {isConfigured && <small class="end">{t.definitions.configured}</small>}
      </a>
    </li>
  );
}

const RuleOfType = ({ type, rule }: { type: string; rule: JsonObject }) => (
  <li>
    <a href={href([can('configure') ? 'setup' : 'rules', 'device_types', type])}>
      <Severe severity={(rule.severity ?? 'warning') as Severity} />
      <span class="what">
        <Name text={String(rule.name)} />
        <small>{summary('rules', rule)}</small>
      </span>
      <small class="end">{t.types.ruleOfType(type)}</small>
    </a>
  </li>
);

function readable(text: string): JsonObject {
  try {
    return parsedDefinition(text);
  } catch {
    return {};
  }
}

function summary(kind: DefinitionKind, definition: JsonObject): string {
  const at = (key: string) => String(valueAt(definition, key) ?? '');
  if (kind === 'windows') return at('size') || at('calendar') || at('kind');
  if (kind === 'schemas') return Object.keys((definition.metrics ?? {}) as JsonObject).join(', ');
  if (kind === 'device_types') return at('devices').replaceAll(',', ', ');
  const holding = definition.for ? ` ${t.rule.holds(at('for'))}` : '';
  const limit = valueAt(definition, 'when.value');
  switch (at('when.type')) {
    case 'threshold':
      return `${at('when.metric')} ${at('when.op')} ${typeof limit === 'number' ? writeNumber(limit, locale) : at('when.value')}${holding}`;
    case 'silence':
      return t.rule.silentFor(at('when.after'));
    case 'state':
      return t.rule.inState(stateName(at('when.is'))) + holding;
    case 'expression':
      return at('when.expr') + holding;
    case 'sequence':
      return valueAt(definition, 'when.then') === undefined
        ? t.rule.notFollowed(at('when.first'), at('when.then_no'), at('when.within'))
        : t.rule.followed(at('when.first'), at('when.then'), at('when.within'));
    default:
      return `${at('when.type')} ${at('when.metric')}${holding}`;
  }
}
