// What the server says about the plant.
import type { Doubt, Mark } from '../corrections/types';
export type StateKind = 'running' | 'idle' | 'planned_stop' | 'fault';
export type Figure = 'oee' | 'availability' | 'performance' | 'quality' | 'pieces' | 'scrap';
export type Every = 'shift' | 'day' | 'week';

export interface Place {
  name: string;
  label?: string;
  place?: string;
}

export interface Machine extends Place {
  metrics?: Record<string, { label?: string; unit?: string; decimals?: number }>;
  state?: string;
  states?: Record<string, { label?: string; kind: StateKind }>;
  pieces?: string;
  scrap?: string;
  cycle?: string;
  max_gap?: string;
}

export type Tile = {
  kind: 'value' | 'chart' | 'timeline' | 'bars' | 'table' | 'alerts';
  title?: string;
  device?: string;
  metric?: string;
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

export interface Figures extends Record<Figure, number | null>, Record<`${StateKind | 'no_data'}_s`, number> {
  name: string;
  label: string;
  is_machine: boolean;
  states: Record<string, number>;
  /** Why the figures may be wrong. */
  approximate?: string;
  doubts?: Doubt[];
}

export interface Period {
  label: string;
  start: number;
  end: number;
  rows: Figures[];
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
}

export interface Report extends Period {
  periods: Period[];
  stops: Stop[];
  corrections?: Mark[];
  reasons: { reason: string; is_given: boolean; stops: number; seconds: number }[];
}
