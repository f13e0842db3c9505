// The texts about shared state, in the language of the page. They are not in `t`, which the first view loads.
import { t } from '../texts';
import { state as en } from './texts';
import { state as de } from './texts.de';
import { state as es } from './texts.es';

export const words = { de, es }[t.language] ?? en;

export type StateType = keyof typeof en.types;

export const typeName = (type: string | null): string => words.types[type as StateType] ?? type;
