// Which lines and machines have an operator's page, and who begins there.
import { courseOf, machinesIn, partOf, plant, plantError } from '../plant/model';
import { can, isLimited, session } from '../session';

const KEY = 'millpond.operate';

const hasStates = (place: string): boolean => machinesIn(place).some(courseOf);

/** An empty `place` is the site. */
export const canOperate = (place: string): boolean => can('stops') && hasStates(place);

/** The page of an address without one. It is unknown until an operator's console has the model. */
export function startPage(): 'operate' | 'plant' | 'overview' | undefined {
  if (session.value?.role === 'operator' && can('plant')) {
    if (!plant.value && !plantError.value) return undefined;
    if (canOperate('')) return 'operate';
  }
  return isLimited() ? 'plant' : 'overview';
}

/** The lines with states, and the machines that are in none. */
export function lines(): string[] {
  const machines = machinesIn('').filter(courseOf);
  return [...new Set(machines.map(({ name, place = '' }) => (partOf(place) ? place : name)))];
}

/** The only line, or the one that this browser has shown last. */
export function usualLine(): string | undefined {
  const all = lines();
  if (all.length === 1) return all[0];
  try {
    const last = localStorage.getItem(KEY);
    return last && hasStates(last) ? last : undefined;
  } catch {
    // Without storage, the operator chooses each time.
    return undefined;
  }
}

export function rememberLine(name: string): void {
  try {
    localStorage.setItem(KEY, name);
  } catch {
    // Without storage, the operator chooses each time.
  }
}
