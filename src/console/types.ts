// What the server sends: the types of schemas.ts, and narrower ones where the API says only "text" or "JSON".
import type * as Api from './schemas';

export type {
  Alert,
  AuditRecord,
  Budgets as Budget,
  DeadLetter,
  Definitions,
  Duty,
  FirmwareImage,
  FirmwareRollout,
  JournalLedger,
  Json,
  Member,
  Mute,
  NamedText,
  Preview,
  PreviewedAlert as PreviewAlert,
  Receiver,
  RefusedClient,
  RefusedItem,
  Severity,
  Sink,
  SinkOutcome,
  SiteOfCloud as CloudSite,
  SiteReport,
  Source,
  Test as NotificationTest,
  UntakenTopic as UnreadTopic,
  UntimedTopic,
  Uplink,
} from './schemas';

/** `T` with narrower types for some of its fields. It can neither add a field nor contradict one. */
export type Narrowed<T, Fields extends { [Key in keyof Fields]: Key extends keyof T ? T[Key] : never }> = Omit<
  T,
  keyof Fields
> &
  Fields;

export type JsonObject = { [key: string]: Api.Json };
export type Scalar = number | boolean | string | null;
/** Good readings have none. */
export type Quality = Exclude<Api.Quality, 'good'>;
export type DefinitionKind = 'rules' | 'windows' | 'schemas' | 'device_types';

/** Actions that a login may be allowed to use. */
export type Action =
  | 'acknowledge'
  | 'shelve'
  | 'actors'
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
  | 'neighbors'
  | 'quarantine'
  | 'losses'
  | 'refusals'
  | 'replay'
  | 'undo'
  | 'update';

export type Session = Narrowed<Api.Session, { can: Action[] }>;
export type Overview = Narrowed<Api.Overview, { status: Api.Health['status'] }>;
export type FoundAlerts = Narrowed<Api.Alerts, { total: number; unacknowledged: number }>;
export type Twin = Narrowed<Api.Twin, { desired: JsonObject; reported: JsonObject; delta: JsonObject }>;
export type Rollout = Narrowed<
  Api.Rollout,
  { step: 'staged' | 'canary' | 'everywhere' | 'done' | 'returned' | 'replaced' }
>;

type FieldsOf<Union> = Union extends unknown ? keyof Union : never;
type FieldOf<Union, Key extends PropertyKey> = Union extends unknown ? Union[Key & keyof Union] : never;
/** An object that may have the fields of each variant. */
export type AnyOf<Union> = { [Key in FieldsOf<Union>]?: FieldOf<Union, Key> };

export type Command = Api.Command & AnyOf<Api.Command>;

/** Fields are missing when the responding node does not know them. */
export type Device = Api.Device;
export type Devices = Api.Devices;

/** The response to a query for one device. */
export type Points = Narrowed<Partial<Api.QueryAnswer>, { points: [number, Scalar][] }>;
export type Reading = Narrowed<
  Partial<Api.LatestValue>,
  { metric: string; time: number; value: Scalar; quality?: Quality }
>;

/** A line of a chart. */
export interface Series {
  name: string;
  points: [number, number | null][];
  unit?: string | null | undefined;
}
