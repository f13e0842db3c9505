// What the server says about the plant.
import type { Doubt, Mark } from '../corrections/types';
export type StateKind = 'running' | 'idle' | 'setup' | 'planned_stop' | 'fault' | 'no_data';
export type Figure = 'oee' | 'availability' | 'performance' | 'quality' | 'pieces' | 'scrap';
export type Every = 'shift' | 'day' | 'week';

export interface Place {
  name: string;
  label?: string;
  place?: string;
  lead?: string;
}

/** Of a ratio, they are in percent. */
export type Marks = {
  target?: number | undefined;
  low?: number | undefined;
  high?: number | undefined;
};

export interface Reason {
  name: string;
  label?: string;
  kind?: StateKind;
  places?: string[];
}

export interface Machine extends Place {
  metrics?: Record<string, Marks & { label?: string; unit?: string; decimals?: number }>;
  state?: string;
  states?: Record<string, { label?: string; kind: StateKind }>;
  pieces?: string;
  scrap?: string;
  cycle?: string;
  product?: string;
  cycles?: Record<string, string>;
  /** OEE in percent. */
  target?: number;
  max_gap?: string;
}

export type Source = { device: string; metric: string };

export type Tile = Marks & {
  kind: 'value' | 'chart' | 'timeline' | 'bars' | 'table' | 'alerts';
  title?: string;
  device?: string;
  metric?: string;
  /** Further lines of a chart. */
  more?: Source[];
  place?: string;
  figure?: Figure;
  by?: Every;
  range?: string;
  width?: number;
  height?: number;
};

export interface Dashboard {
  name: string;
  label?: string;
  tiles: Tile[];
}

export interface Plant {
  places: Place[];
  machines: Machine[];
  dashboards: Dashboard[];
  reasons?: Reason[];
  shifts: unknown[];
  time_zone: string | null;
}

export interface Timeline {
  states: { value: string; label: string; kind: StateKind | null; seconds: number }[];
  /** Start, end and index of the state. */
  stays: [number, number, number][];
  no_data_s: number;
  thinned: boolean;
  corrections?: Mark[];
}

export type Loss = 'fault' | 'setup' | 'idle' | 'short_stop' | 'slow' | 'scrap';

/** The losses and `good_s` add up to `planned_s`. `slow_s` is negative when performance is above 100 %. */
export type Losses = Record<`${Loss | 'planned' | 'good'}_s`, number>;

/** `setup_s` is a part of `idle_s`, and `short_stop_s` is a part of `running_s`. */
export interface Figures extends Record<Figure, number | null>, Record<`${StateKind | 'short_stop'}_s`, number> {
  name: string;
  label: string;
  is_machine: boolean;
  states: Record<string, number>;
  /** Why the figures may be wrong. */
  approximate?: string;
  doubts?: Doubt[];
  /** They are not included in `pieces`. */
  pieces_outside?: number;
  /** The good pieces that are expected so far. */
  target_pieces?: number;
  product?: string;
  losses?: Losses;
}

export interface Period {
  label: string;
  start: number;
  end: number;
  rows: Figures[];
  revision: number;
  is_stored: boolean;
}

export interface Stop {
  device_id: string;
  start: number;
  end: number;
  seconds: number;
  state: string;
  kind: StateKind;
  reason: string | null;
  by: string | null;
  is_short?: true;
}

export interface Revision {
  device_id: string;
  shift: string;
  start: number;
  end: number;
  revision: number;
  at: number;
  reason: string;
  oee_before?: number | null;
  oee?: number | null;
  pieces_before?: number | null;
  pieces?: number | null;
}

export interface Report extends Period {
  periods: Period[];
  stops: Stop[];
  outside?: Period[];
  revisions?: Revision[];
  corrections?: Mark[];
  reasons: { reason: string; is_given: boolean; stops: number; seconds: number }[];
}
