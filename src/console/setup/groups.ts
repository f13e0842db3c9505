// Puts the machines together that a change affects in the same way.
import type { AffectedMachine } from '../schemas';

export interface Group {
  machines: string[];
  words: string[];
}

/** Each change is in one group, with all machines that get it. The largest group comes first. */
export function grouped(affected: AffectedMachine[], key: 'changes' | 'overrides'): Group[] {
  const byWords = new Map<string, string[]>();
  for (const one of affected) {
    for (const words of one[key]) {
      const machines = byWords.get(words) ?? [];
      machines.push(one.machine);
      byWords.set(words, machines);
    }
  }
  const groups = new Map<string, Group>();
  for (const [words, machines] of byWords) {
    machines.sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
    const group = groups.get(machines.join()) ?? { machines, words: [] };
    group.words.push(words);
    groups.set(machines.join(), group);
  }
  return [...groups.values()].sort((a, b) => b.machines.length - a.machines.length);
}
