// What the server sends. `docs/reference/http.md` describes the routes. Times are epoch milliseconds.

export type Severity = 'info' | 'warning' | 'critical';
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
export type JsonObject = { [key: string]: Json };

/** Actions that a login may be allowed to use. */
export type Action =
  | 'acknowledge'
  | 'audit'
  | 'command'
  | 'define'
  | 'configure'
  | 'correct'
  | 'overview'
  | 'plant'
  | 'stops'
  | 'desired'
  | 'diagnose'
  | 'firmware'
  | 'firmware_undo'
  | 'sources'
  | 'sinks'
  | 'sinks_change'
  | 'mute'
  | 'quarantine'
  | 'refusals'
  | 'replay'
  | 'undo';

export interface Session {
  user: string;
  role: string;
  /** The dashboard that the login is limited to. */
  screen?: string;
  anonymous: boolean;
  can: Action[];
  node: { name: string; version: string; is_cloud: boolean };
}

export interface AuditRecord {
  id: string;
  time: number;
  site?: string;
  node: string;
  login: string;
  kind?: string;
  address: string;
  via: string;
  operation: string;
  object: string;
  outcome: 'done' | 'refused' | 'failed' | 'unknown';
  reason?: string;
  request?: Json;
  before: Json;
  after: Json;
  /** The record stands for so many attempts, from `since` on. */
  count: number;
  since?: number;
}

export interface Overview {
  status: 'ok' | 'degraded' | 'failing';
  reasons: string[];
  name: string;
  version: string;
  /** Total since the start of the node. */
  events: number;
  devices: { known: number; connected: number };
  alerts: { firing: number; pending: number };
  dead_letters: number;
  unread_topics: number;
  disk: { used_bytes: number; quota_bytes: number };
  duties: Duty[];
}

/** Work that one node does for the site. */
export interface Duty {
  kind: string;
  name: string;
  holder: string | null;
  candidates: string[];
}

/** Fields are missing when the responding node does not know them. */
export interface Device {
  device_id: string;
  type?: string | null;
  home?: string | null;
  quarantined?: boolean;
  quarantine_reason?: string | null;
  has_clock?: boolean;
  source_down?: boolean;
  registry?: JsonObject | null;
  clock_skew_ms?: number | null;
  connected?: boolean;
  connected_at?: number | null;
  disconnected_at?: number | null;
  first_seen?: number;
  /** When the last event arrived, and the latest time that an event had. */
  last_seen?: number;
  last_time?: number;
  accepted?: number;
  duplicates?: number;
  rejected?: number;
  sites?: string[];
}

export interface Devices {
  devices: Device[];
  /** How many devices match, including those beyond the limit. */
  matches?: number;
}

export type Scalar = number | boolean | string | null;

/** Good readings have none. */
export type Quality = 'uncertain' | 'bad';

/** The response to a query for one device. */
export interface Points {
  points: [number, Scalar][];
  /** Indexes of points. */
  quality?: Partial<Record<Quality, number[]>>;
  truncated?: boolean;
  corrections?: import('./corrections/types').Mark[];
}

export interface Reading {
  metric: string;
  value: Scalar;
  time: number;
  unit?: string | null;
  quality?: Quality | undefined;
}

export interface Alert {
  site?: string;
  id: string;
  rule: string;
  key: string;
  metric: string;
  message: string;
  severity: Severity;
  state: 'pending' | 'firing' | 'resolved';
  value: number;
  peak: number;
  since: number;
  fired: number | null;
  resolved: number | null;
  resolved_by: string | null;
  acknowledged_at: number | null;
  acknowledged_by: string | null;
  note?: string | null;
  /** The node that raised it. */
  node?: string;
}

/** The first alerts that match a request, and the numbers of all that do. */
export interface FoundAlerts {
  alerts: Alert[];
  total: number;
  unacknowledged: number;
}

export interface Mute {
  id: string;
  rule?: string | null;
  device?: string | null;
  place?: string;
  note?: string | null;
  by?: string | null;
  until: number;
}

/** Someone who gets notifications. */
export interface Receiver {
  name: string;
  to: string;
  delivered_at: number | null;
  failed_at: number | null;
  error: string | null;
  waiting: number;
}

export interface NotificationTest {
  to: string;
  delivered: boolean;
  answer: string;
  hint: string | null;
}

export interface Member {
  name: string;
  state: 'up' | 'suspected' | 'down';
  self: boolean;
  address: string;
  devices: number;
  linked?: boolean;
  rtt_ms?: number | null;
  clock_ahead_ms?: number | null;
}

export interface Uplink {
  cloud: string;
  connected: string | null;
  why: string;
  left: { results: number; raw: number };
  eta_s: number | null;
}

export interface Budget {
  resolutions: Reach[];
  aggregates: Reach[];
}

/** How far back a resolution reaches, and how many days of it the node will keep. */
export interface Reach {
  resolution: string;
  since: number | null;
  days: number | null;
}

export interface DeadLetter {
  id: number;
  node: string;
  code: string;
  reason: string;
  detail: string;
  device_id: string;
  payload: string | null;
  decoded?: string;
  received: number;
}

export interface UnreadTopic {
  topic: string;
  entry: string;
  payload: string;
  per_minute: number;
  last: number;
}

export interface UntimedTopic {
  topic: string;
  path: string;
  value: string;
  entry: JsonObject | null;
}

export interface RefusedClient {
  client: string;
  user: string;
  address: string;
  reason: string;
  topic: string | null;
  publish: string[] | null;
  attempts: number;
  last: number;
}

export interface Twin {
  desired: JsonObject;
  reported: JsonObject;
  delta: JsonObject;
  reported_at: number | null;
}

export interface Command {
  id: string;
  name: string;
  body: Json;
  created: number;
  deadline: number;
  status: 'queued' | 'sent' | 'delivered' | 'failed' | 'expired';
  answer?: Json;
  error?: string;
}

export type DefinitionKind = 'rules' | 'windows' | 'schemas' | 'device_types';

export interface NamedText {
  name: string;
  text: string;
}

export interface Definitions {
  texts: NamedText[];
  /** Those in the configuration file of the node. One in `texts` replaces the one with its name. */
  configured?: NamedText[];
  definitions?: { problems: string[] };
}

export interface Series {
  name: string;
  points: [number, number | null][];
  unit?: string | null | undefined;
}

export interface PreviewAlert {
  key: string;
  since: number;
  fired: number | null;
  resolved: number | null;
  peak: number;
}

export interface Preview {
  alerts: PreviewAlert[];
  events: number;
  start: number;
  end: number;
  /** There were too many events or alerts: the rest is missing. */
  truncated?: boolean;
  warnings?: { message: string }[];
}

export interface SiteReport {
  members: Record<string, string>;
  version: string;
  health: string;
  /** Sites of version 0.3 have none. */
  nodes?: Record<string, { version: string; health: string; reasons?: Record<string, string> }>;
  permits: string[];
  unmet?: number;
}

export interface CloudSite {
  firing: number;
  report: SiteReport | null;
  site: string;
  tenant: string;
  region: string;
  place: string;
  nodes: number;
  connected: number;
  records: number;
  delivered: number;
  at_site: number;
  missing: number;
  state: string;
}

export interface JournalLedger {
  name: string;
  incarnation: number;
  records: number;
  delivered: number;
  at_site: number;
  missing: number;
  aggregated: number;
  expired: Record<string, number>;
  closed: boolean;
}

export interface Rollout {
  rollout: number;
  sites: string[];
  step: 'staged' | 'canary' | 'everywhere' | 'done' | 'returned' | 'replaced';
  begun: number;
  since: number;
  why: string;
  said: { at: number; words: string }[];
  at: { site: string; canary: boolean; connected: boolean; state: string | null; alerts: number; problems: string[] }[];
}

export interface FirmwareImage {
  type: string;
  version: string;
  added: number;
  devices: number;
}

export interface FirmwareRollout {
  id: string;
  type: string;
  firmware_version: string;
  policy: { waves: number[] };
  begun: number;
  phase: 'running' | 'done' | 'rolled_back';
  wave: number;
  why: string;
  steps: Record<string, number>;
  success_rate: number | null;
  reasons: Record<string, number>;
  stragglers: { site: string; device_id: string; step: string; reason: string }[];
}

export interface Sink {
  name: string;
  node: string;
  kind: string;
  state: 'up' | 'behind' | 'partial' | 'down';
  lag_s: number;
  waiting_topics: string[];
  accepted: number;
  refused: number;
  lost: number;
  last_error: string | null;
  last_error_at: number | null;
}

export interface RefusedItem {
  key: string;
  node: string;
  device: string;
  time: number;
  reason: string;
  body: string;
}

export interface SinkOutcome {
  node: string;
  ok: boolean;
  message: string;
}

export interface Source {
  name: string;
  node: string;
  kind: string;
  state: 'connecting' | 'up' | 'partial' | 'down';
  last_stored_at: number | null;
  last_error: string | null;
  last_error_at: number | null;
  failing: { item: string; reason: string; since: number }[];
  unreachable?: { node: string; reason: string }[];
}
