// Generated from the OpenAPI document by schemas.mjs. Do not edit.
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };
export type Acceptance = {
  policy?: SharingPolicyRequest;
  token: string;
}
export type ActorFailure = {
  at: number;
  message: string;
}
export type ActorState = {
  last_failure: ActorFailure | null;
  mailbox: number;
  path: string[];
  restarts: number;
  running: number;
}
export type Actors = {
  actors: ActorState[];
  node: string;
}
export type Adopted = {
  former_owner: string | null;
  tenants: {
    [k: string]: string;
  };
  was_own: boolean;
}
export type AffectedMachine = {
  changes: string[];
  machine: string;
  overrides: string[];
}
export type Aggregates = {
  count: number;
  doubts?: DoubtReason[];
  first?: number;
  increase?: number;
  last?: number;
  max?: number;
  mean?: number;
  min?: number;
  quantiles?: [number, number][];
  rate?: number;
  skipped?: number;
  stddev?: number;
  sum?: number;
}
export type Alert = {
  acknowledged_at: number | null;
  acknowledged_by: string | null;
  cause?: AlertCause;
  changed: number;
  facts: {
    [k: string]: string;
  };
  fired: number | null;
  id: string;
  key: string;
  message: string;
  metric: string;
  node?: string;
  note?: string;
  notified: number | null;
  peak: number;
  repeats: number;
  resolved: number | null;
  resolved_by: string | null;
  rule: string;
  severity: Severity;
  shelf?: Mute;
  since: number;
  site?: string;
  state: State;
  status?: AlertStatus;
  value: number;
  waiting?: WaitingInstruction[];
}
export type AlertCause =
  | {
      limit: number;
      type: 'above';
    }
  | {
      limit: number;
      type: 'below';
    }
  | {
      type: 'silence';
    }
  | {
      is: StateKind;
      type: 'state';
    };
export type AlertCount = {
  firing: number;
  listed: number;
  pending: number;
}
export type AlertJournal = {
  alerts: Alert[];
  chattering: AlertRanking;
  frequent: AlertRanking;
  standing: AlertRanking;
  total: number;
  warnings?: Warnings;
}
export type AlertRank = {
  chattering: number;
  count: number;
  key: string;
  longest_ms: number;
  rule: string;
  site?: string;
}
export type AlertRanking = {
  ranks: AlertRank[];
  total: number;
}
export type AlertStatus =
  'pending' | 'unacknowledged' | 'acknowledged' | 'ended_unacknowledged' | 'ended' | 'shelved' | 'out_of_service';
export type Alerts = {
  alerts: Alert[];
  complete_since?: number;
  total?: number;
  unacknowledged?: number;
  warnings?: Warnings;
}
export type Applied = {
  added: string[];
  affected?: AffectedMachine[];
  base?: string;
  change_set?: string;
  changed: string[];
  consequences?: Consequence[];
  edits?: EntryEdit[];
  removed: string[];
  undated?: string[];
  warnings?: Warnings;
}
export type Archive = {
  bytes: number;
  files: ArchiveFile[];
  manifest: number;
  rows: number;
}
export type ArchiveFile = {
  bytes: number;
  day: string;
  path: string;
  rows: number;
  tenant: string;
  tier: string;
}
export type AuditOutcome = 'done' | 'refused' | 'failed' | 'unknown';
export type AuditPage = {
  next?: string;
  records: AuditRecord[];
  warnings?: Warnings;
}
export type AuditRecord = {
  address: string;
  after: Json;
  before: Json;
  change_set?: string;
  count: number;
  id?: string;
  kind?: string;
  login: string;
  node: string;
  object: string;
  operation: string;
  outcome: AuditOutcome;
  reason?: string;
  request?: Json;
  since?: number;
  site?: string;
  tenant?: string;
  time: number;
  via: string;
}
export type BackupState = {
  done_bytes: number;
  error: string | null;
  last: LastBackup | null;
  running: boolean;
  total_bytes: number;
}
export type Base = {
  head: string;
  rollout: number;
  sites: string[];
  step: string;
}
export type Browsing = {
  below?: string;
  first?: number;
  source: Json;
  table?: string;
}
export type Budgets = {
  aggregates: ResolutionBudget[];
  node: string;
  peers: NodeBudget[];
  raw_bytes: number;
  resolutions: ResolutionBudget[];
  summary_bytes: number;
  warnings?: Warnings;
}
export type Certificates = {
  own: string;
  own_thumbprint: string;
  problem: string | null;
  server: ServerCertificate | null;
}
export type Change = {
  base?: Json;
  kind: string;
  name: string;
  secret_version?: string;
  value?: Json;
}
export type ChangeSetUndo = {
  dry_run?: boolean;
}
export type ChangeSets = {
  change_sets: PastChangeSet[];
  warnings?: Warnings;
}
export type Changed = {
  head: string;
  kind: string;
  name: string;
}
export type ChangedDay = {
  date: string;
  figures: ChangedFigure[];
}
export type ChangedFigure = {
  after: PreviewedFigure;
  before: PreviewedFigure;
  name: string;
}
export type Changes = {
  base?: string;
  changes?: Change[];
  covers_past?: boolean;
  dry_run?: boolean;
  prune?: boolean;
}
export type Choice = {
  kind: string;
  name: string;
  path?: string;
  stamp?: string;
  version: number;
}
export type Claim = {
  code: string;
  secret?: string;
}
export type ClaimCode = {
  code: string;
  expires: number;
}
export type Class = 'alert' | 'state' | 'pane' | 'raw';
export type ClassUsage = {
  bytes: number;
  dropped_events: number;
  dropped_records: number;
  events: number;
  first_seq: number;
  last_seq: number;
  records: number;
}
export type Client = {
  address: string | null;
  client: string;
  connected: boolean;
  dropped_messages: number;
  expires_in_s: number | null;
  keep_alive_s: number;
  node: string;
  subscriptions: string[];
  user: string;
  waiting_bytes: number;
  waiting_messages: number;
}
export type Clients = {
  clients: Client[];
  warnings?: Warnings;
}
export type ClockGuess = {
  device: string;
  is_time: boolean;
  path: string;
  since: number;
  version: number;
}
export type ClockSynchronization = {
  error_max_ms: number | null;
  offset_ms: number;
  synchronized: boolean;
}
export type ClockVerdict = {
  message: string;
  state: string;
}
export type CloudDefinition = {
  kind: string;
  name: string;
  text: string;
}
export type CloudDefinitions = {
  head: string;
  number: number;
  problems: string[];
  replaced: string[];
  state: string;
}
export type Command = {
  body: Json;
  created: number;
  deadline: number;
  id: string;
  name: string;
} & (
  | {
      status: 'queued';
    }
  | {
      status: 'sent';
    }
  | {
      answer: Json;
      status: 'delivered';
    }
  | {
      error: string;
      status: 'failed';
    }
  | {
      status: 'expired';
    }
);
export type CommandStatus = {
  id: string;
} & (
  | {
      status: 'queued';
    }
  | {
      status: 'sent';
    }
  | {
      answer: Json;
      status: 'delivered';
    }
  | {
      error: string;
      status: 'failed';
    }
  | {
      status: 'expired';
    }
);
export type Commands = {
  commands: Command[];
  device_id: string;
}
export type ComputedPreview = {
  points: [number, Json][];
  problems: string[];
  warnings?: Warnings;
}
export type ComputedSpec = {
  devices: string[];
  expr: string;
  metric?: string;
  name: string;
  unit?: string;
}
export type ConcurrentValue = {
  at: number | null;
  by: string | null;
  field?: string;
  value: Json;
}
export type Conflict = {
  kind: string;
  name: string;
  path: string;
  versions: Version[];
}
export type Conflicts = {
  conflicts: Conflict[];
}
export type Consequence = {
  about: ConsequenceSubject;
  is_question: boolean;
  message: string;
}
export type ConsequenceSubject = 'alarms' | 'logins' | 'metrics' | 'messages' | 'figures' | 'addresses';
export type Consoles = {
  others: string[];
  pass: string | null;
  site_address: string | null;
}
export type Correction = {
  action: string;
  amount?: number;
  at: number;
  by: string;
  device_id: string;
  end: number;
  factor?: number;
  id: string;
  metric?: string;
  now_of: string[];
  offset?: number;
  order: number;
  reason: string;
  site?: string;
  start?: number;
  stored: StoredRange[];
  to?: string;
  undone?: Signature;
  values?: number;
}
export type CorrectionAction = 'void' | 'scale' | 'add' | 'replace';
export type CorrectionMark = {
  action: string;
  device_id: string;
  end: number;
  id: string;
  metric: string;
  start: number;
}
export type CorrectionPreview = {
  days?: ChangedDay[];
  end: number;
  figures: ChangedFigure[];
  readings: number;
  start: number;
  warnings?: Warnings;
}
export type CorrectionTime = number | string;
export type Corrections = {
  corrections: Correction[];
  truncated: boolean;
}
export type Credentials = {
  pass?: string;
  password?: string;
  token?: string;
  user?: string;
}
export type DashboardSpec = {
  label?: string;
  name: string;
  tiles: TileSpec[];
}
export type DataLoss = {
  count: number;
  first: number;
  last: number;
  message: string;
  node: string;
  revision: number;
  what: LossKind;
  whose: string;
  why: string;
}
export type DataLosses = {
  losses: DataLoss[];
  warnings?: Warnings;
}
export type DeadLetter = {
  bytes: number;
  code: string;
  decoded?: string;
  detail: string;
  device_id: string;
  door: string;
  format: PayloadFormat;
  id: number;
  login: string;
  message?: RejectedMessage;
  node: string;
  payload: string | null;
  payload_base64?: string;
  reason: Reason;
  received: number;
  truncated?: boolean;
}
export type DeadLetters = {
  dead_letters: DeadLetter[];
  warnings?: Warnings;
}
export type Definition = {
  head: string;
  kind: string;
  name: string;
  text: string;
}
export type DefinitionSet = {
  head: string;
  rollout: number;
  sites: string[];
  step: string;
  tenant: string;
  texts: CloudDefinition[] | null;
}
export type DefinitionSets = {
  heads: DefinitionSet[];
}
export type DefinitionStatus = {
  applied: {
    [k: string]: string;
  };
  newest: {
    [k: string]: string;
  };
  problems: string[];
}
export type Definitions = {
  configured: NamedText[];
  definitions: DefinitionStatus;
  head: string;
  kind: string;
  texts: NamedText[];
}
export type Deleted = {
  deleted: boolean;
  device_id: string;
}
export type DeletedEntries = {
  entries: DeletedEntry[];
  warnings?: Warnings;
}
export type DeletedEntry = {
  id: string;
  kind: string;
  login: string;
  name: string;
  time: number;
}
export type DescribedDevice = {
  clock_guesses?: ClockGuess[];
  description: DeviceDescription;
  device_id: string;
  guesses: PayloadGuess[];
}
export type Device = {
  accepted?: number;
  clock_skew_ms?: number;
  connected?: boolean;
  connected_at?: number;
  deleted?: boolean;
  device_id: string;
  disconnected_at?: number;
  duplicates?: number;
  first_seen?: number;
  has_clock?: boolean;
  home?: string;
  last_seen?: number;
  last_time?: number;
  login_expires?: number;
  quarantine_reason?: string;
  quarantined?: boolean;
  registered?: boolean;
  registry?: {
    [k: string]: Json;
  };
  rejected?: number;
  sessions?: number;
  sites?: string[];
  source_down?: boolean;
  tenant?: string;
  type?: string;
  warnings?: Warnings;
}
export type DeviceCount = {
  connected: number;
  known: number;
}
export type DeviceDescription = {
  attributes?: {
    [k: string]: string;
  };
  contacts?: string[];
  label?: string;
  location?: Location;
  metrics?: {
    [k: string]: MetricDescription;
  };
  places?: Surrounding[];
  type?: string;
  withheld?: boolean;
}
export type DeviceToken = {
  device_id: string;
  expires: number;
  token: string;
}
export type Devices = {
  devices: Device[];
  warnings?: Warnings;
}
export type Diagnosis = 'doctor' | 'logs' | 'support';
export type Diagnostics = {
  content?: string;
  id: string;
} & (
  | {
      status: 'queued';
    }
  | {
      status: 'sent';
    }
  | {
      answer: Json;
      status: 'delivered';
    }
  | {
      error: string;
      status: 'failed';
    }
  | {
      status: 'expired';
    }
);
export type Disconnect = {
  client?: string;
  end_sessions?: boolean;
  user?: string;
}
export type Disconnected = {
  connections: number;
  sessions: number;
  warnings?: Warnings;
}
export type DiskUse = {
  quota_bytes: number;
  used_bytes: number;
}
export type DocumentCounts = {
  changes: number;
  documents: number;
  epochs_begun: number;
  epochs_taken: number;
  malformed: number;
  operations: number;
  refused: number;
  repairs: number;
  unreadable: number;
  values: number;
}
export type Doubt = {
  amount?: number;
  end: number;
  reason: DoubtReason;
  start: number;
}
export type DoubtReason =
  | 'dip'
  | 'replacement'
  | 'jump'
  | 'restart'
  | 'gap'
  | 'unit'
  | 'late'
  | 'deleted'
  | 'no_readings'
  | 'no_state'
  | 'performance'
  | 'correction'
  | 'unexplained'
  | 'product'
  | 'clock';
export type DropRange = {
  class: Class;
  events: number;
  first: number;
  last: number;
  reason: DropReason;
  records: number;
}
export type DropReason = 'age' | 'quota' | 'disk_full' | 'damaged';
export type DroppedRecords = {
  at: number;
  range: DropRange;
  seq: number;
}
export type Drops = {
  drops: DroppedRecords[];
}
export type Duration = string;
export type Duties = {
  duties: Duty[];
  outdated: string[];
}
export type Duty = {
  candidates: string[];
  holder: string | null;
  kind: string;
  name: string;
}
export type EnergyUnit = 'Wh' | 'kWh' | 'MWh';
export type Entries = {
  entries: Entry[];
  warnings?: Warnings;
}
export type Entry = {
  from: Provenance;
  kind: string;
  name: string;
  nodes: string[];
  problem: string | null;
  secret_version?: string;
  value: Json;
}
export type EntryEdit = {
  changes: string[];
  entry: string;
}
export type EntryHistory = {
  edits: PastEdit[];
  warnings?: Warnings;
}
export type EntryQuestion = {
  kind: QuestionKind;
  message: string;
  number?: number;
}
export type EntryQuestions = {
  questions: EntryQuestion[];
}
export type EntryRename = {
  dry_run?: boolean;
  to: string;
}
export type EntryRestore = {
  before?: boolean;
  dry_run?: boolean;
  id: string;
  seen?: string;
}
export type EntryTemplate = {
  [k: string]: Json;
}
export type Event = {
  device?: string;
  quality?: 'good' | 'uncertain' | 'bad' | null;
  seq?: number;
  ts?: string | number;
}
export type Every = 'shift' | 'day' | 'week' | 'month';
export type FailingItem = {
  item: string;
  reason: string;
  since: number;
}
export type Figure =
  | 'oee'
  | 'availability'
  | 'performance'
  | 'quality'
  | 'pieces'
  | 'scrap'
  | 'energy_total_kwh'
  | 'energy_idle_kwh'
  | 'kwh_per_piece';
export type Figures = {
  approximate?: string;
  availability: number | null;
  break_s: number;
  doubts?: Doubt[];
  energy_approximate?: string;
  energy_idle_approximate?: string;
  energy_idle_kwh?: number;
  energy_kwh?: number;
  energy_outside_kwh?: number;
  energy_total_kwh?: number;
  fault_s: number;
  idle_s: number;
  is_machine: boolean;
  known: number | null;
  kwh_per_piece?: number;
  label: string;
  losses?: Losses;
  name: string;
  no_data_s: number;
  oee: number | null;
  order?: string;
  performance: number | null;
  pieces: number | null;
  pieces_outside?: number;
  planned_stop_s: number;
  product?: string;
  quality: number | null;
  running_s: number;
  scrap: number | null;
  setup_s: number;
  short_stop_s: number;
  states: {
    [k: string]: number;
  };
  target_pieces?: number;
  without_meter?: number;
}
export type Firmware = {
  images: FirmwareImage[];
  rollouts: FirmwareRollout[];
  versions: {
    [k: string]: {
      [k: string]: number;
    };
  };
}
export type FirmwareImage = {
  added: number;
  deltas: {
    [k: string]: number;
  };
  devices: number;
  sha512: string;
  signature: string;
  size: number;
  type: string;
  version: string;
}
export type FirmwarePhase = 'running' | 'rolled_back' | 'done';
export type FirmwarePolicy = {
  devices: string[];
  failures_max: number;
  healthy_for: Duration;
  hours: string | null;
  min_battery: number | null;
  patience: Duration;
  sites: string[];
  tenant: string;
  time_zone: string | null;
  waves: number[];
  when: string | null;
}
export type FirmwarePolicyRequest = {
  devices?: string[];
  failures_max?: number;
  healthy_for?: Duration;
  hours?: string;
  min_battery?: number;
  patience?: Duration;
  sites?: string[];
  tenant?: string;
  time_zone?: string;
  waves?: number[];
  when?: string;
}
export type FirmwareReport = {
  reason?: string;
  state?: {
    [k: string]: Json;
  };
  step?: FirmwareStep;
  type: string;
  version: string;
}
export type FirmwareRollout = {
  begun: number;
  firmware_version: string;
  id: string;
  phase: FirmwarePhase;
  policy: FirmwarePolicy;
  reasons: {
    [k: string]: number;
  };
  steps: {
    downloaded?: number;
    failed?: number;
    healthy?: number;
    installed?: number;
    offered?: number;
    rolled_back?: number;
    running?: number;
    verified?: number;
    waiting?: number;
  };
  stragglers: Straggler[];
  success_rate: number | null;
  type: string;
  wave: number;
  why: string;
}
export type FirmwareStep =
  'waiting' | 'offered' | 'downloaded' | 'verified' | 'installed' | 'running' | 'healthy' | 'failed' | 'rolled_back';
export type Forgotten = {
  device: string;
  not_reached: string[];
  rows_in_files_to_be_swept: number;
  site?: string;
  tenant: string;
}
export type ForgottenDevice = {
  device: string;
  names: string[];
  not_reached: string[];
  until: number;
}
export type FormatPreview = {
  messages: PreviewedMessage[];
  warnings?: Warnings;
}
export type FormatTrial = {
  ignore_unknown_fields?: boolean;
  imports?: {
    [k: string]: string;
  };
  message?: string;
  name?: string;
  payloads?: string[];
  schema?: string;
}
export type Health = {
  ready: boolean;
  reasons: string[];
  status: 'ok' | 'degraded' | 'failing';
  upgrade?: string;
}
export type HolidaySpec = {
  first: string;
  from?: string;
  last?: string;
  name: string;
  places?: string[];
}
export type Influx = {
  results: {
    statement_id: number;
  }[];
}
export type Instructed = {
  id: string;
  site: string;
} & (
  | {
      status: 'queued';
    }
  | {
      status: 'sent';
    }
  | {
      answer: Json;
      status: 'delivered';
    }
  | {
      error: string;
      status: 'failed';
    }
  | {
      status: 'expired';
    }
);
export type InstructedAlert = {
  acknowledged_at: number | null;
  acknowledged_by: string | null;
  cause?: AlertCause;
  changed: number;
  facts: {
    [k: string]: string;
  };
  fired: number | null;
  id: string;
  instruction?: Instructed;
  key: string;
  message: string;
  metric: string;
  node?: string;
  note?: string;
  notified: number | null;
  peak: number;
  repeats: number;
  resolved: number | null;
  resolved_by: string | null;
  rule: string;
  severity: Severity;
  shelf?: Mute;
  since: number;
  site?: string;
  state: State;
  status?: AlertStatus;
  value: number;
  waiting?: WaitingInstruction[];
}
export type InstructedDevice = {
  accepted?: number;
  clock_skew_ms?: number;
  connected?: boolean;
  connected_at?: number;
  deleted?: boolean;
  device_id: string;
  disconnected_at?: number;
  duplicates?: number;
  first_seen?: number;
  has_clock?: boolean;
  home?: string;
  instruction?: Instructed;
  last_seen?: number;
  last_time?: number;
  login_expires?: number;
  quarantine_reason?: string;
  quarantined?: boolean;
  registered?: boolean;
  registry?: {
    [k: string]: Json;
  };
  rejected?: number;
  sessions?: number;
  sites?: string[];
  source_down?: boolean;
  tenant?: string;
  type?: string;
  warnings?: Warnings;
}
export type InstructedMute = {
  by: string;
  device: string | null;
  id: string;
  instruction?: Instructed;
  note: string | null;
  place?: string;
  rule: string | null;
  since: number;
  until: number;
}
export type InstructedMutes = {
  instruction?: Instructed;
  mutes: Mute[];
}
export type InstructedTwin = {
  conflicts: Conflict[];
  delta: Json;
  desired: Json;
  device_id: string;
  home: string | null;
  instruction?: Instructed;
  reported: Json;
  reported_at: number | null;
}
export type Invitation = {
  token: string;
}
export type Joined = {
  cloud: string | null;
  site?: string;
}
export type Journal = {
  classes: {
    [k: string]: ClassUsage;
  };
  dead_letters: number;
  dead_letters_dropped: number;
  file_bytes: number;
  history: Reach[];
  in_flight_bytes: number;
  incarnation: number;
  origin: string;
  raw_max_bytes: number;
  sealed: Sealed;
}
export type Journal2 = {
  delivered_by: string | null;
  incarnation: number;
  left: number;
  name: string;
  origin: string;
}
export type JournalLedger = {
  aggregated: number;
  applied: number;
  at_site: number;
  clock_ahead_ms: number;
  closed: boolean;
  delivered: number;
  delivered_by: string | null;
  expired: {
    [k: string]: number;
  };
  incarnation: number;
  missing: number;
  name: string;
  origin: string;
  quarantined: number;
  records: number;
}
export type Lack = {
  after: number | null;
  site: string;
  why: string;
  window: string;
}
export type LastBackup = {
  at: number;
  bytes: number;
  events: number;
  name: string;
  new_bytes: number;
  target: string;
}
export type LateEvent = {
  device: string;
  key: string;
  metrics: {
    [k: string]: number;
  };
  ts: number;
  window: string;
}
export type LateEvents = {
  late: LateEvent[];
  warnings?: Warnings;
  window: string;
}
export type Latest = {
  device_id: string;
  time: number | null;
  values: LatestValue[];
  warnings?: Warnings;
}
export type LatestValue = {
  metric: string;
  quality?: Quality;
  time: number;
  unit: string | null;
  value: Json;
}
export type Ledger = {
  confirmed: number;
  documents: DocumentCounts;
  head: number;
  rows: LedgerRow[];
  self: string;
}
export type LedgerRow = {
  fetching?: number;
  floor?: number;
  head: number;
  head_at: string[];
  held: [number, number][];
  incarnation: number;
  missing: number;
  name: string;
  origin: string;
  own: boolean;
  peers?: [Origin, number][];
  site?: string;
  track: string;
  wanted: boolean;
}
export type Left = {
  raw: number;
  results: number;
}
export type Location = {
  latitude: number;
  longitude: number;
}
export type LoginMethods = {
  oidc: boolean;
}
export type LossKind =
  | 'messages'
  | 'sessions'
  | 'events'
  | 'pane_records'
  | 'alert_records'
  | 'sink_items'
  | 'sink_records'
  | 'source_records'
  | 'source_rewinds'
  | 'source_repeats'
  | 'dead_letters'
  | 'notifications'
  | 'audit_records'
  | 'commits'
  | 'files'
  | 'clones';
export type Losses = {
  fault_s: number;
  good_s: number;
  idle_s: number;
  planned_s: number;
  scrap_s: number;
  setup_s: number;
  short_stop_s: number;
  slow_s: number;
}
export type MachineSpec = {
  attributes?: {
    [k: string]: string | number | boolean;
  };
  contacts?: string[];
  cycle?: Duration;
  cycles?: {
    [k: string]: Duration;
  };
  energy?: string;
  energy_unit?: EnergyUnit;
  from?: string;
  label?: string;
  location?: Location;
  max_gap?: Duration;
  metrics?: {
    [k: string]: MetricLook;
  };
  name: string;
  order?: string;
  order_quantity?: string;
  parameters?: {
    [k: string]: string | number | boolean;
  };
  per_stroke?: number;
  per_stroke_of?: {
    [k: string]: number;
  };
  pieces?: string;
  place?: string;
  product?: string;
  scrap?: string;
  scrap_reasons?: string[];
  short_stop?: Duration;
  silence?: StateKind;
  source?: EntryTemplate;
  state?: string;
  states?: {
    [k: string]: StateSpec;
  };
  stopped_after?: Duration;
  target?: number;
  type?: string;
}
export type MachineState = {
  device_id: string;
  is_longer?: boolean;
  kind: StateKind;
  reason?: string;
  since?: number;
  state?: string;
}
export type MachineStates = {
  machines: MachineState[];
  warnings?: Warnings;
}
export type Member = {
  address: string;
  authority: boolean;
  clock_ahead_ms?: number;
  devices: number;
  incarnation: number | null;
  linked?: boolean;
  name: string;
  origin: string;
  rtt_ms?: number;
  self: boolean;
  sent_bytes?: number;
  state: MemberState;
}
export type MemberState = 'up' | 'suspected' | 'down';
export type Members = {
  ack: string;
  members: Member[];
  site: string;
}
export type MetricDescription = {
  expected_rate?: number;
  from?: string;
  high?: number;
  kind?: MetricKind;
  low?: number;
  max?: number;
  max_gap?: Duration;
  max_rate?: number;
  min?: number;
  type?: QuotedDigits;
  unit?: string;
}
export type MetricKind =
  | 'measurement'
  | 'state'
  | 'counter'
  | 'lifetime_counter'
  | 'resetting_counter'
  | 'net_counter'
  | 'down_counter'
  | 'amount'
  | 'amount_at_start';
export type MetricLook = {
  decimals?: number;
  from?: string;
  high?: number;
  kind?: MetricKind;
  label?: string;
  low?: number;
  max_gap?: Duration;
  max_rate?: number;
  target?: number;
  type?: QuotedDigits;
  unit?: string;
}
export type Missing =
  'events' | 'panes' | 'alerts' | 'devices' | 'device_state' | 'audit' | 'node_state' | 'shared_state';
export type MovedSite = {
  earlier_tenant: string;
  site: string;
  tenant: string;
}
export type Mute = {
  by: string;
  device: string | null;
  id: string;
  note: string | null;
  place?: string;
  rule: string | null;
  since: number;
  until: number;
}
export type Mutes = {
  mutes: Mute[];
}
export type NamedText = {
  name: string;
  text: string;
}
export type Neighbor = {
  addresses: string[];
  fetched: boolean;
  policy: SharingPolicy;
  site: string;
}
export type Neighbors = {
  neighbors: Neighbor[];
}
export type NewAlert = {
  device_id: string;
  message?: string;
  rule: string;
  severity?: Severity;
}
export type NewBackup = {
  files?: {
    [k: string]: string;
  };
  keep?: number;
  target: string;
}
export type NewClaimCode = {
  code_lasts?: Duration;
  token_lasts?: Duration;
}
export type NewCommand = {
  body?: Json;
  deadline_s?: number;
  id?: string;
  name: string;
}
export type NewCorrection = {
  action: CorrectionAction;
  amount?: number;
  end?: CorrectionTime;
  factor?: number;
  id?: string;
  metric: string;
  offset?: number;
  reason?: string;
  start: CorrectionTime;
  unit?: string;
  values?: [CorrectionTime, Json][];
}
export type NewDiagnostics = {
  kind: Diagnosis;
  node?: string;
}
export type NewFirmwareRollout = {
  firmware_version: string;
  policy?: FirmwarePolicyRequest;
  type?: string;
}
export type NewImage = {
  pieces: string[];
  public_key: string;
  signed: Signed;
}
export type NewInvitation = {
  address?: string;
  expires?: Duration;
  for_site?: boolean;
  policy?: SharingPolicyRequest;
  replaces?: string;
  tenant?: string;
}
export type NewMachineType = {
  dry_run?: boolean;
  machine: string;
  name: string;
}
export type NewMute = {
  device?: string;
  for: Duration;
  note?: string;
  place?: string;
  rule?: string;
}
export type NewPassword = {
  old_password: string;
  password: string;
}
export type NewRollout = {
  canary?: string;
  dry_run?: boolean;
  max_alert_rate?: number;
  patience?: Duration;
  sites?: string[];
  tenant?: string;
  texts: CloudDefinition[];
  watch?: Duration;
}
export type NewSecret = {
  password?: string;
}
export type NewTenant = {
  tenant: string;
}
export type NewUpdate = {
  canary?: string;
  patience?: Duration;
  sites?: string[];
  tenant?: string;
  trial?: Duration;
  version: string;
  waves?: number[];
}
export type Node = {
  is_cloud: boolean;
  is_site: boolean;
  name: string;
  site?: string;
  version: string;
}
export type NodeBudget = {
  aggregates: ResolutionBudget[];
  node: string;
  raw_bytes: number;
  resolutions: ResolutionBudget[];
  summary_bytes: number;
}
export type NodeHealth = {
  health: string;
  reasons?: {
    [k: string]: string;
  };
  version: string;
  warnings?: Warnings;
}
export type NoteBody = {
  note?: string;
}
export type Offered = {
  delta?: string;
  file?: string;
  roll_back_to?: string;
  sha512?: string;
  signature?: string;
  size?: number;
  type?: string;
  version?: string;
}
export type OpenApi = {
  [k: string]: unknown;
}
export type OrderEntry = {
  at: number | null;
  order: string;
  product: string | null;
  quantity: number | null;
}
export type OrderEntryRequest = {
  at?: number;
  order: string;
  product?: string;
  quantity?: number;
}
export type OrderProgress = {
  approximate?: string;
  device_id: string;
  end: number;
  good: number | null;
  is_present: boolean;
  order: string;
  pieces: number | null;
  product: string | null;
  quantity: number | null;
  scrap: number | null;
  start: number;
}
export type Orders = {
  orders: OrderProgress[];
  warnings?: Warnings;
}
export type Origin = number[];
export type Overview = {
  alerts: AlertCount;
  clock: ClockSynchronization | null;
  clock_verdict: ClockVerdict;
  dead_letters: number;
  devices: DeviceCount;
  disk: DiskUse;
  duties: Duty[];
  events: number;
  name: string;
  reasons: string[];
  status: string;
  unread_topics: number;
  upgrade?: string;
  version: string;
  warnings?: Warnings;
}
export type Pane = {
  end: number;
  key: string;
  lacks?: string[];
  metrics: {
    [k: string]: Aggregates;
  };
  open: boolean;
  revision: number;
  start: number;
  window: string;
}
export type Panes = {
  panes: Pane[];
  warnings?: Warnings;
  window: string;
}
export type PastChangeSet = {
  edits: EntryEdit[];
  id: string;
  login: string;
  time: number;
}
export type PastEdit = {
  change_set: string;
  changes: string[];
  id: string;
  login: string;
  time: number;
}
export type PayloadFormat = 'json' | 'ndjson' | 'msgpack' | 'unknown' | 'block';
export type PayloadGuess = {
  device: string;
  has_decimals?: boolean;
  metric: string;
  type: QuotedDigits;
}
export type Piece = {
  hash: string;
}
export type PlaceKind = 'line' | 'area';
export type PlaceSpec = {
  attributes?: {
    [k: string]: string | number | boolean;
  };
  formerly?: string[];
  from?: string;
  kind: PlaceKind;
  label?: string;
  lead?: string;
  location?: Location;
  main_meter?: string;
  name: string;
  place?: string;
}
export type Planned = {
  base: Base | null;
  before: CloudDefinition[];
  covers: {
    [k: string]: string[] | null;
  };
  head: string;
  meant: string[];
  rollout: number | null;
  texts: CloudDefinition[];
  unchanged: boolean;
}
export type PlantModel = {
  computed: ComputedSpec[];
  dashboards: DashboardSpec[];
  holidays: HolidaySpec[];
  machines: MachineSpec[];
  places: PlaceSpec[];
  reasons?: ReasonSpec[];
  reports: ReportSpec[];
  shifts: ShiftSpec[];
  time_zone: string | null;
}
export type PlantValues = {
  devices: Latest[];
  now: number;
  warnings?: Warnings;
}
export type Preset =
  | 'chirpstack'
  | 'esphome'
  | 'homie'
  | 'opc-ua'
  | 'ruuvi'
  | 'shelly'
  | 'siemens-edge'
  | 'sparkplug-json'
  | 'tasmota'
  | 'telegraf'
  | 'things-stack'
  | 'thingsboard'
  | 'victron'
  | 'zigbee2mqtt';
export type Preview = {
  alerts: PreviewedAlert[];
  end: number;
  events: number;
  start: number;
  truncated: boolean;
  warnings?: Warnings;
}
export type PreviewedAlert = {
  fired: number;
  key: string;
  peak: number;
  resolved: number | null;
  since: number;
  site?: string;
}
export type PreviewedDevice = {
  device_id: string | null;
  exists: boolean;
  merges_topics: boolean;
  topics: string[];
}
export type PreviewedFigure = {
  is_doubted: boolean;
  value: number | null;
}
export type PreviewedMessage = {
  dead_letter: number | null;
  events: string[];
  problem: string | null;
  topic: string | null;
}
export type PreviewedResult = {
  device_id: string;
  metrics: {
    [k: string]: Json;
  };
  time: number;
}
export type Problem = {
  accepted?: number;
  code: string;
  duplicates?: number;
  error: string;
  hint: string;
  kept_as?: string;
  message?: string;
  reason?: string;
  rejected?: number;
}
export type ProductChoice = {
  at: number | null;
  product: string;
}
export type ProductChoiceRequest = {
  at?: number;
  product: string;
}
export type ProductionEntries = {
  entries: ProductionEntry[];
  omitted: number;
}
export type ProductionEntry = {
  at: number;
  by: string;
  device_id: string;
  id: string;
  kind: ProductionEntryKind;
  order?: string;
  pieces?: number;
  product?: string;
  quantity?: number;
  reason?: string;
  version: number;
}
export type ProductionEntryChange = {
  at?: number;
  order?: string;
  pieces?: number;
  product?: string;
  quantity?: number;
  reason?: string;
  version?: number;
}
export type ProductionEntryKind = 'scrap' | 'product' | 'order';
export type Prometheus = {
  data?: Json;
  error?: string;
  errorType?: string;
  infos?: string[];
  status: 'success' | 'error';
  warnings?: string[];
}
export type Provenance = 'site' | 'file';
export type Quality = 'good' | 'uncertain' | 'bad';
export type QueryAnswer = {
  corrections?: CorrectionMark[];
  cursor?: string;
  device_id?: string;
  doubts?: (Doubt & {
    point: number;
  })[];
  known?: number[];
  metric: string;
  points?: [number, Json][];
  quality?: {
    bad?: number[];
    uncertain?: number[];
  };
  series?: {
    doubts?: (Doubt & {
      point: number;
    })[];
    known?: number[];
    metric?: string;
    name?: string;
    points?: [number, Json][];
    quality?: {
      bad?: number[];
      uncertain?: number[];
    };
    step?: string;
    summarized?: {
      end?: number;
      resolution?: '1s' | '1m' | '5m' | '1h' | 'extremes';
      start?: number;
    }[];
  }[];
  step?: string;
  summarized?: {
    end?: number;
    resolution?: '1s' | '1m' | '5m' | '1h' | 'extremes';
    start?: number;
  }[];
  truncated?: boolean;
  warnings?: Warning[];
}
export type QuestionKind =
  | 'outside_shifts'
  | 'more_than_shift'
  | 'more_than_order'
  | 'large_share'
  | 'repeated'
  | 'far_away'
  | 'unknown_product'
  | 'other_product'
  | 'long_order'
  | 'already_made'
  | 'unchecked';
export type QuotedDigits = 'number' | 'text';
export type RankedReason = {
  is_given: boolean;
  reason: string;
  seconds: number;
  stops: number;
}
export type Reach = {
  bytes: number;
  resolution: string;
  since: number;
}
export type Reason =
  | 'malformed'
  | 'bad_device'
  | 'unknown_device'
  | 'quarantined'
  | 'wrong_type'
  | 'out_of_range'
  | 'missing_metric'
  | 'unknown_metric'
  | 'wrong_unit'
  | 'future_time'
  | 'ancient_time'
  | 'too_large'
  | 'poison';
export type ReasonSpec = {
  from?: string;
  kind?: StateKind;
  label?: string;
  name: string;
  places?: string[];
}
export type Receipt = {
  accepted: number;
  duplicates: number;
  rejected: number;
}
export type Receiver = {
  delivered_at: number | null;
  error: string | null;
  failed_at: number | null;
  kind: string;
  name: string;
  to: string;
  waiting: number;
}
export type Receivers = {
  receivers: Receiver[];
}
export type RefusedClient = {
  address: string;
  attempts: number;
  client: string;
  last: number;
  publish: string[] | null;
  reason: string;
  topic: string | null;
  user: string;
}
export type RefusedClients = {
  clients: RefusedClient[];
  warnings?: Warnings;
}
export type RefusedItem = {
  body: string;
  class: Class;
  device: string;
  key: string;
  node: string;
  reason: string;
  refused_at: number;
  time: number;
}
export type RefusedItems = {
  refused: RefusedItem[];
  warnings?: Warnings;
}
export type RefusedKeys = {
  keys?: string[];
}
export type RegisterList = {
  notes: string[];
  registers: Json[];
  unreadable: [number, string][];
}
export type RejectedMessage = {
  headers?: [string, string][];
  key?: string;
  time?: number;
  topic: string;
}
export type Reloaded = {
  applied: string[];
  needs_restart: string[];
}
export type Removal = {
  address: string;
  authority: boolean;
  clock_ahead_ms?: number;
  devices: number;
  incarnation: number | null;
  linked?: boolean;
  loses?: Warnings;
  may_lose_more?: boolean;
  name: string;
  origin: string;
  rtt_ms?: number;
  self: boolean;
  sent_bytes?: number;
  state: MemberState;
}
export type RemovedSite = {
  ended_alerts: number;
  site: string;
}
export type Rename = {
  reason?: string;
  to: string;
}
export type Repair = {
  accept_loss?: boolean;
}
export type Repaired = {
  changes: string[];
  problems: string[];
}
export type Replay = {
  format?: string;
  ids?: number[];
  reason?: string;
}
export type ReplayedInSite = {
  events: number;
  remaining: number;
  replayed: number;
  tried: number;
  warnings?: Warnings;
}
export type Report = {
  corrections?: CorrectionMark[];
  end: number;
  has_orders?: boolean;
  is_stored: boolean;
  label: string;
  outside?: ReportPeriod[];
  periods: ReportPeriod[];
  reasons: RankedReason[];
  revision: number;
  revisions?: Revised[];
  rows: Figures[];
  scrap_reasons?: ScrapReason[];
  start: number;
  stops: Stop[];
  warnings?: Warnings;
}
export type ReportPeriod = {
  end: number;
  is_stored: boolean;
  label: string;
  revision: number;
  rows: Figures[];
  start: number;
}
export type ReportSpec = {
  after: Duration;
  decimal_comma: boolean;
  every: Every;
  name: string;
  place?: string;
  receiver: string;
}
export type Reported = {
  device_id: string;
  reported_at: number | null;
}
export type ResolutionBudget = {
  bytes: number;
  bytes_per_day: number | null;
  days: number | null;
  importance: string | null;
  resolution: string;
  since: number | null;
}
export type Resolved = {
  kind: string;
  name: string;
  path: string;
  value: Json;
}
export type Restart = {
  after: number;
  before: number;
}
export type Restarts = {
  restarts: Restart[];
}
export type Revised = {
  at: number;
  device_id: string;
  end: number;
  oee: number | null;
  oee_before: number | null;
  pieces: number | null;
  pieces_before: number | null;
  reason: string;
  revision: number;
  shift: string;
  start: number;
}
export type RevokeCertificates = {
  keep?: string[];
}
export type Revoked = {
  issued_until: number;
  keep: string[];
  unreached: string[];
}
export type Role = 'device' | 'viewer' | 'operator' | 'admin';
export type Rollout = {
  at: RolloutAtSite[];
  begun: number;
  canaries: string[];
  canary: string;
  contents: string[];
  head: string;
  max_alert_rate: number | null;
  patience_s: number;
  rollout: number;
  said: RolloutEvent[];
  since: number;
  sites: string[];
  step: string;
  tenant: string;
  watch_s: number;
  why: string;
}
export type RolloutAtSite = {
  alerts: number;
  canary: boolean;
  connected: boolean;
  problems: string[];
  replaced: string[];
  shadow: ShadowRule[];
  shadow_streams?: ShadowStream[];
  since: number | null;
  site: string;
  starts: number;
  state: string | null;
}
export type RolloutEvent = {
  at: number;
  words: string;
}
export type Rollouts = {
  rollouts: Rollout[];
}
export type ScanBlock = {
  device_id: string;
  metric: string;
  points: [number, Json][];
  site: string;
  unit?: string;
}
export type ScanPage = {
  blocks: ScanBlock[];
  corrections?: CorrectionMark[];
  next?: string;
  summarized?: Summarized[];
  warnings?: Warnings;
}
export type ScanRequest = {
  corrected?: boolean;
  devices?: string[];
  end: CorrectionTime;
  metrics: string[];
  newest?: boolean;
  start: CorrectionTime;
}
export type SchemaTrial = {
  checked: number;
  reasons: TrialRejections[];
  rejected: number;
  schema: string;
  since: number | null;
  type: string;
}
export type SchemaTrials = {
  trials: SchemaTrial[];
  warnings?: Warnings;
}
export type ScrapEntry = {
  at: number | null;
  pieces: number;
  reason?: string;
}
export type ScrapEntryRequest = {
  at?: number;
  pieces: number;
  reason?: string;
}
export type ScrapReason = {
  pieces: number;
  reason: string;
}
export type Sealed = {
  bytes: number;
  events: number;
  segments: number;
}
export type Secret = {
  password_hash?: string;
  token?: string;
  token_hash?: string;
}
export type SeenLosses = {
  revisions?: {
    [k: string]: number;
  };
}
export type ServerCertificate = {
  fingerprint: string;
  name: string;
  thumbprint: string;
  trusted: boolean;
}
export type Session = {
  anonymous: boolean;
  can: string[];
  node: Node;
  role: Role;
  screen?: string;
  tenant: string | null;
  user: string;
}
export type Severity = 'info' | 'warning' | 'critical';
export type ShadowRule = {
  fired_new: number;
  fired_old: number;
  only_new: number;
  only_old: number;
  rule: string;
}
export type ShadowStream = {
  only_new: number;
  only_old: number;
  results_new: number;
  results_old: number;
  stream: string;
}
export type SharedState = {
  conflicts?: ConcurrentValue[];
  path: string;
  type: string | null;
  value: Json;
  version: string;
  warnings?: Warnings;
}
export type SharedStates = {
  next?: string;
  states: SharedState[];
  warnings?: Warnings;
}
export type SharingPolicy = {
  classes: Class[];
  devices: string[];
  masks: string[];
}
export type SharingPolicyRequest = {
  classes: Class[];
  devices: string[];
  masks?: string[];
}
export type Shelving = {
  for: Duration;
  reason: string;
}
export type ShiftSpec = {
  breaks: string[];
  dates?: string[];
  days: Weekday[];
  from?: string;
  hours: string;
  label?: string;
  name: string;
  places?: string[];
}
export type Signature = {
  at: number;
  by: string;
  reason: string;
}
export type Signed = {
  sha512: string;
  signature: string;
  size: number;
  type: string;
  version: string;
}
export type Sink = {
  accepted: number;
  kind: string;
  lag_s: number;
  last_error: string | null;
  last_error_at: number | null;
  lost: number;
  name: string;
  node: string;
  refused: number;
  state: SinkState;
  waiting_records: number;
  waiting_topics: string[];
}
export type SinkOutcome = {
  message: string;
  node: string;
  ok: boolean;
}
export type SinkOutcomes = {
  outcomes: SinkOutcome[];
}
export type SinkRewind = {
  to: string;
}
export type SinkSkip = {
  only_waiting_topics?: boolean;
}
export type SinkState = 'up' | 'down' | 'behind' | 'partial';
export type Sinks = {
  sinks: Sink[];
  warnings?: Warnings;
}
export type SiteLedger = {
  rows: JournalLedger[];
  site: string;
  warnings?: Warnings;
}
export type SiteOfCloud = {
  at_site: number;
  connected: number;
  delivered: number;
  firing: number;
  head: string | null;
  head_since: number | null;
  heard_at: number | null;
  missing: number;
  nodes: number;
  place: string;
  records: number;
  region: string;
  report: SiteReport | null;
  rollout: number | null;
  site: string;
  state: string;
  tenant: string;
  wanted: string | null;
}
export type SiteReport = {
  health: string;
  lacks?: Lack[];
  members: {
    [k: string]: string;
  };
  nodes?: {
    [k: string]: NodeHealth;
  };
  pause_s: number;
  permits: string[];
  shares_mutes?: boolean;
  sharing?: Json;
  unmet?: number;
  version: string;
}
export type Sites = {
  sites: SiteOfCloud[];
  warnings?: Warnings;
}
export type Source = {
  failing: FailingItem[];
  kind: string;
  last_error: string | null;
  last_error_at: number | null;
  last_stored_at: number | null;
  name: string;
  node: string;
  state: SourceState;
  unreachable?: Unreachable[];
}
export type SourceOffer = {
  columns: string[];
  notes: string[];
  rows: Json[][];
}
export type SourceState = 'connecting' | 'up' | 'down' | 'partial';
export type Sources = {
  sources: Source[];
  warnings?: Warnings;
}
export type SqlAnswer = {
  columns: SqlColumn[];
  corrected?: boolean;
  rows: Json[][];
  truncated?: boolean;
  warnings?: Warnings;
}
export type SqlColumn = {
  name: string;
  type: string;
}
export type SqlQuery = {
  limit?: number;
  sql: string;
  tenant?: string;
}
export type State = 'pending' | 'firing' | 'resolved';
export type State2 = {
  kind: StateKind | null;
  label: string;
  seconds: number;
  value: string;
}
export type StateChange = {
  add?: number;
  delete?: boolean;
  fields?: {
    [k: string]: Json;
  };
  id?: string;
  if_match?: string;
  insert?: Json[];
  remove?: Json[];
  value?: Json;
}
export type StateKind = 'running' | 'idle' | 'planned_stop' | 'fault' | 'setup' | 'no_data';
export type StateSpec = {
  kind: StateKind;
  label?: string;
}
export type Stop = {
  by: string | null;
  device_id: string;
  end: number;
  is_short?: boolean;
  kind: StateKind;
  reason: string | null;
  seconds: number;
  site?: string;
  start: number;
  state: string;
}
export type StopReason = {
  end: number;
  part?: boolean;
  reason: string;
  start: number;
}
export type StoredRange = {
  device_id: string;
  end: number;
  start: number;
}
export type Straggler = {
  device_id: string;
  reason: string;
  site: string;
  step: FirmwareStep;
  version: string;
}
export type StreamPreview = {
  end: number;
  results: PreviewedResult[];
  start: number;
  truncated: boolean;
  warnings?: Warnings;
}
export type Summarized = {
  end: number;
  resolution: SummaryResolution;
  start: number;
}
export type SummaryResolution = '1s' | '1m' | '5m' | '1h' | 'extremes';
export type Surrounding = {
  kind: PlaceKind;
  name: string;
}
export type Test = {
  answer: string;
  delivered: boolean;
  hint: string | null;
  to: string;
}
export type Tests = {
  tests: Test[];
}
export type TileKind = 'value' | 'chart' | 'timeline' | 'bars' | 'table' | 'alerts';
export type TileSeries = {
  device: string;
  metric: string;
}
export type TileSpec = {
  by?: Every;
  device?: string;
  figure?: Figure;
  height?: number;
  high?: number;
  kind: TileKind;
  low?: number;
  metric?: string;
  more?: TileSeries[];
  place?: string;
  range?: Duration;
  target?: number;
  title?: string;
  width?: number;
}
export type Timeline = {
  assumed_s: number;
  corrections?: CorrectionMark[];
  doubts?: Doubt[];
  no_data_s: number;
  states: State2[];
  stays: [number, number, number][];
  thinned: boolean;
  warnings?: Warnings;
}
export type TopicPreview = {
  devices: PreviewedDevice[];
  warnings?: Warnings;
}
export type TopicSettings = {
  device?: string;
  format?: string;
  metric?: string;
  name?: string;
  pattern?: string;
  preset?: Preset;
  rows?: string;
  time?: string;
  time_zone?: string;
  value?: string;
}
export type Topics = {
  topics: UntakenTopic[];
  warnings?: Warnings;
}
export type TrialRejections = {
  count: number;
  device: string;
  example: string;
  reason: string;
}
export type Twin = {
  conflicts: Conflict[];
  delta: Json;
  desired: Json;
  device_id: string;
  home: string | null;
  reported: Json;
  reported_at: number | null;
}
export type Undo = {
  reason?: string;
}
export type Unreachable = {
  node: string;
  reason: string;
  source: string;
}
export type UntakenTopic = {
  entry: string;
  first: number;
  last: number;
  messages: number;
  payload: string;
  payload_base64?: string;
  per_minute: number;
  topic: string;
}
export type UntimedTopic = {
  entry: TopicSettings | null;
  last: number;
  path: string;
  topic: string;
  value: string;
}
export type UntimedTopics = {
  topics: UntimedTopic[];
  warnings?: Warnings;
}
export type UpdateNode = {
  node: string;
  reason: string;
  site: string;
  step: FirmwareStep;
  version: string;
}
export type UpdateProgram = {
  added: number;
  architecture: string;
  deltas: {
    [k: string]: number;
  };
  size: number;
  type: string;
  version: string;
}
export type UpdateRollout = {
  begun: number;
  canary: string;
  id: string;
  nodes: UpdateNode[];
  paused: boolean;
  phase: FirmwarePhase;
  steps: {
    downloaded?: number;
    failed?: number;
    healthy?: number;
    installed?: number;
    offered?: number;
    rolled_back?: number;
    running?: number;
    verified?: number;
    waiting?: number;
  };
  version: string;
  wave: number;
  waves: number;
  why: string;
}
export type Updates = {
  programs: UpdateProgram[];
  refusing: UpdateNode[];
  rollouts: UpdateRollout[];
  versions: {
    [k: string]: number;
  };
}
export type Upgrade = {
  confirms_in_ms: number | null;
  earliest_version: string;
  highest_level: number;
  level: number;
  obstacles: string[];
  summary: string;
  waiting: string[];
}
export type Uplink = {
  cloud: string;
  connected: string | null;
  eta_s: number | null;
  left: Left;
  lives: Journal2[];
  order: CloudDefinitions | null;
  over_tcp: boolean;
  refill_left: number;
  why: string;
}
export type Uplinks = {
  uplinks: Uplink[];
}
export type Version = {
  at: number;
  author: string;
  author_name: string;
  removed: boolean;
  stamp: string;
  value: Json;
}
export type WaitingAction = 'acknowledge' | 'resolve' | 'shelve' | 'unshelve';
export type WaitingInstruction = {
  action: WaitingAction;
  instruction: string;
}
export type WantedForDevice = {
  desired: {
    [k: string]: Json;
  };
  registry: {
    [k: string]: Json;
  } | null;
}
export type Warning = {
  after?: number;
  before?: number;
  doubt?: DoubtReason;
  message: string;
  missing: Missing;
  node: string;
}
export type Warnings = Warning[];
export type Weekday = 'mon' | 'tue' | 'wed' | 'thu' | 'fri' | 'sat' | 'sun';
