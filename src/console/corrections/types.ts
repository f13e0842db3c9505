// Corrections, as the API has them.
import { signal } from '@preact/signals';
import type * as Api from '../schemas';
import type { Narrowed } from '../types';

export type {
  CorrectionMark as Mark,
  CorrectionPreview as Preview,
  Doubt,
  PreviewedFigure as Previewed,
} from '../schemas';
export type ValueAction = 'void' | 'scale' | 'add' | 'replace';
export type Correction = Narrowed<Api.Correction, { action: ValueAction | 'rename' }>;

/** Counts the corrections that were made or undone on this page, so that charts and lists load again. */
export const revision = signal(0);
