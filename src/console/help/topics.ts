// Which section of the manual explains what. A test follows each of these links.
import type { DoubtReason } from '../schemas';

export const TOPICS = {
  start: 'start/connect',
  login: 'guides/logins#a-forgotten-password',
  trouble: 'operations/troubleshooting#in-the-console',
  incomplete: 'reference/http#incomplete-responses',
  expressions: 'reference/expressions',
  dashboards: 'guides/dashboards',
  screen: 'guides/dashboards#put-it-on-a-wall-screen',
  corrections: 'guides/corrections#in-the-console',
  mutes: 'guides/alarms#shelve-during-maintenance',
  export: 'guides/export',
  replace: 'guides/replace',
  upgrade: 'operations/upgrade#confirm-the-upgrade',
  losses: 'errors/MP0408',
  zone: 'guides/plant#the-time-zone',
  address: 'guides/address',
  trust: 'guides/tls#trust-the-site',
  nodes: 'guides/site#in-the-console',
  makeType: 'guides/machine-types#make-a-type',
  addMachines: 'guides/machine-types#add-machines',
  otherSites: 'guides/other-sites#in-the-console',
  state: 'guides/state',
};

export const OF_PAGES: Record<string, string> = {
  plant: TOPICS.dashboards,
  operate: 'guides/operators',
  reports: 'guides/shifts',
  devices: 'guides/console#a-device',
  alerts: 'guides/alarms',
  explore: 'guides/trends',
  export: TOPICS.export,
  rules: 'guides/rules',
  firmware: 'guides/firmware',
  updates: 'operations/updates',
  sources: 'guides/connect/sources',
  sinks: 'guides/connect/sinks#when-the-destination-fails',
  state: TOPICS.state,
  corrections: TOPICS.corrections,
  cloud: 'guides/fleet',
  setup: 'guides/plant',
  actors: 'operations/troubleshooting#which-actor-is-slow-or-fails',
  audit: 'guides/audit',
  language: 'guides/console#languages',
};

/** By the kind of an entry or a definition. `KIND/VARIANT` comes before `KIND`. */
export const OF_FORMS: Record<string, string> = {
  sources: 'guides/connect/servers',
  'sources/modbus': 'guides/connect/modbus',
  'sources/opcua': 'guides/connect/opcua',
  'sources/s7': 'guides/connect/s7',
  'sources/ethernet_ip': 'guides/connect/ethernet-ip',
  'sources/sparkplug': 'guides/connect/sparkplug',
  'sources/kafka': 'guides/connect/kafka-source',
  'sources/coap': 'guides/connect/coap',
  topics: 'guides/connect/devices#store-its-messages',
  formats: 'guides/connect/formats',
  device_types: 'guides/machine-types#change-a-type',
  schemas: 'guides/plant#device-types-and-schemas',
  places: 'guides/plant#lines-and-areas',
  machines: 'guides/plant#machines',
  computed: 'guides/plant#compute-a-metric',
  streams: 'guides/streams',
  shifts: 'guides/shifts#set-up-shifts-and-breaks',
  holidays: 'guides/shifts#calendars',
  reasons: 'guides/operators#set-it-up',
  receivers: 'guides/notifications',
  reports: 'guides/shifts#by-mail',
  sinks: 'guides/connect/sinks',
  'sinks/kafka': 'guides/connect/kafka',
  'sinks/nats': 'guides/connect/nats',
  'sinks/postgres': 'guides/connect/postgres',
  'sinks/mqtt': 'guides/connect/mqtt',
  'sinks/influxdb': 'guides/connect/influxdb',
  'sinks/prometheus': 'guides/connect/prometheus',
  'sinks/s3': 'guides/connect/s3',
  'sinks/sparkplug': 'guides/connect/sparkplug#present-devices-to-a-host',
  users: 'guides/logins#add-a-user',
  roles: 'guides/logins#a-role-of-your-own',
  blocked: 'guides/logins#take-access-away',
  rules: 'guides/rules',
  windows: 'guides/rules#windows',
};

export const ofForm = (kind: string, variant = ''): string | undefined =>
  OF_FORMS[`${kind}/${variant}`] ?? OF_FORMS[kind];

/** These are about one step of a counter. An amount at the end of the step decides them. */
export const OF_STEPS: DoubtReason[] = ['jump', 'dip', 'replacement', 'restart', 'unit'];

export function ofDoubt(reason: DoubtReason | undefined): string {
  if (!reason) return 'guides/counters#how-long-a-value-holds';
  return `guides/counters#${OF_STEPS.includes(reason) ? 'what-a-counter-counts' : 'other-doubts'}`;
}

/** Only the alerts that a node raises by itself have a section. */
export const ofAlert = (rule: string): string | undefined =>
  rule.startsWith('millpond-') ? `reference/alerts#${rule}` : undefined;

/** The page of the first error code in a text. */
export function ofError(text: string): string {
  const code = /\bMP\d{4}\b/.exec(text);
  return code ? `errors/${code[0]}` : TOPICS.trouble;
}

/** By the words in a reason of a node's health. */
export const OF_HEALTH: Record<string, string> = {
  'node remove': TOPICS.replace,
  'the clock ': 'operations/clocks',
  'MQTT client': 'reference/mqtt#sessions',
  'the source ': 'guides/connect/sources',
  'the sink ': 'guides/connect/sinks#when-the-destination-fails',
  'sent `': 'guides/counters#a-name-that-nothing-sends',
  acknowledges: 'reference/site#when-a-node-acknowledges',
  copies: 'reference/site#history-and-its-copies',
  majority: 'reference/site#what-a-partition-or-a-lost-box-costs',
  backup: 'operations/backup',
};

export function ofHealth(reason: string): string {
  const ofCode = ofError(reason);
  if (ofCode !== TOPICS.trouble) return ofCode;
  return Object.entries(OF_HEALTH).find(([words]) => reason.includes(words))?.[1] ?? TOPICS.trouble;
}
