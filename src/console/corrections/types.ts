// Corrections, as the API has them.
import { signal } from '@preact/signals';

export type ValueAction = 'void' | 'scale' | 'add' | 'replace';

/** A correction that has changed a result. */
export interface Mark {
  id: string;
  start: number;
  end: number;
}

export interface Correction {
  id: string;
  site?: string;
  action: ValueAction | 'rename';
  device_id: string;
  metric?: string;
  start?: number;
  end: number;
  factor?: number;
  offset?: number;
  amount?: number;
  values?: number;
  to?: string;
  by: string;
  at: number;
  reason: string;
  undone?: { by: string };
}

export interface Doubt {
  reason: string;
  start: number;
  end: number;
}

export interface Previewed {
  value: number | null;
  is_doubted: boolean;
}

export interface Preview {
  start: number;
  end: number;
  figures: { name: string; before: Previewed; after: Previewed }[];
}

/** Counts the corrections that were made or undone on this page, so that charts and lists load again. */
export const revision = signal(0);
