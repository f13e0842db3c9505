// The table of new machines: takes what a spreadsheet has copied, and writes it as the node reads it.

export interface Table {
  titles: string[];
  rows: string[][];
}

/** The titles that the node reads as those of the first columns. */
const SYNONYMS: Record<string, string> = {
  machine: 'name',
  device: 'name',
  device_id: 'name',
  gerät: 'name',
  maschine: 'name',
  nombre: 'name',
  dispositivo: 'name',
  máquina: 'name',
  display_name: 'label',
  anzeigename: 'label',
  nombre_para_mostrar: 'label',
  line: 'place',
  ort: 'place',
  linie: 'place',
  lugar: 'place',
  línea: 'place',
};

function keyOf(title: string): string {
  const key = title.trim().toLowerCase().replace(/\s+/g, '_');
  return SYNONYMS[key] ?? key;
}

/** Spreadsheets separate cells by tabs. Several lines without any are taken as CSV. */
export function cellsOf(pasted: string): string[][] {
  const text = pasted.replace(/\r\n?/g, '\n').replace(/\n+$/, '');
  const lines = text.split('\n');
  const separates = (mark: string) => lines.length > 1 && lines.every((line) => line.includes(mark));
  const mark = text.includes('\t') ? '\t' : ([';', ','].find(separates) ?? '\t');
  const cell = new RegExp(`(?:"((?:[^"]|"")*)"|([^${mark}\\n]*))(${mark}|\\n)`, 'g');
  const rows: string[][] = [];
  let row: string[] = [];
  for (const [, quoted, bare = '', end] of `${text}\n`.matchAll(cell)) {
    row.push((quoted?.replaceAll('""', '"') ?? bare).replace(/\s+/g, ' ').trim());
    if (end !== '\n') continue;
    rows.push(row);
    row = [];
  }
  return rows;
}

/** Fills the table from a cell on. Cells below a row of titles go to the columns with those titles. */
export function withCells(table: Table, cells: string[][], top: number, left: number): Table {
  const titles = [...table.titles];
  const [first = []] = cells;
  const keys = titles.filter(Boolean).map(keyOf);
  const hasTitles =
    first.some((cell) => keyOf(cell) === 'name') ||
    (cells.length > 1 && first.every((cell) => keys.includes(keyOf(cell))));
  const columnOf = (title: string) => {
    const known = title ? titles.findIndex((own) => keyOf(own) === keyOf(title)) : -1;
    return known < 0 ? titles.push(title) - 1 : known;
  };
  const columns = hasTitles ? first.map(columnOf) : [];
  const rows = table.rows.map((row) => [...row]);
  for (const [down, line] of cells.slice(hasTitles ? 1 : 0).entries()) {
    while (rows.length <= top + down) rows.push([]);
    const row = rows[top + down] ?? [];
    for (const [right, text] of line.entries()) {
      if (hasTitles && right === columns.length) columns.push(columnOf(''));
      const column = columns[right] ?? left + right;
      while (titles.length <= column) titles.push('');
      row[column] = text;
    }
  }
  return { titles, rows };
}

/** Empty rows stay, so that the node's lines are the table's. */
export function asCsv({ titles, rows }: Table): string {
  const quoted = (text = '') => (text.trim() ? `"${text.trim().replaceAll('"', '""')}"` : '');
  return [titles, ...rows].map((row) => `${titles.map((_, at) => quoted(row[at])).join(',')}\n`).join('');
}

/** The problems in a message of the node, each with the index of its row or -1. */
export function problemsByRow(message: string, { rows }: Table): [number, string][] {
  return message.split(/; (?=line \d|\w+[ [][^\s:]+[:,\]]|`|and \d+ more)/).map((problem) => {
    const [, line, rest = ''] = /^line (\d+): (.*)$/s.exec(problem) ?? [];
    if (line) return [Number(line) - 2, rest];
    const [, name] = /\b(?:machines|sources)[ []([^:,\]]+)/.exec(problem) ?? [];
    return [name ? rows.findIndex((row) => row[0]?.trim() === name) : -1, problem];
  });
}
