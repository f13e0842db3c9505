// Joins the pages of several metrics into the rows of a CSV file. It holds one page of each, whatever the size of the export.

import type { Sited } from '../sited';
import { t } from '../texts';
import type { Points, Scalar } from '../types';
import { secondField } from '../zone';

/** Loads the first page of a metric, or the one after a cursor. */
export type Pages = (metric: string, cursor: string | undefined) => Promise<Points>;

/** Integers that a double cannot hold become text, so that they keep their digits. */
export function parsedPage(text: string): Points {
  if (!/,-?\d{16,}\]/.test(text)) return JSON.parse(text);
  return JSON.parse(
    text.replace(/"(?:[^"\\]|\\.)*"|,(-?\d{16,})\]/g, (all, digits) => (digits ? `,"${digits}"]` : all)),
  );
}

class Column {
  private page: Points | undefined;
  private notes = new Map<number, string[]>();
  private at = 0;

  constructor(readonly metric: string) {}

  get time(): number {
    return this.page?.points[this.at]?.[0] ?? Infinity;
  }

  get needsPage(): boolean {
    return !this.page || (this.at === this.page.points.length && this.page.cursor !== undefined);
  }

  async load(pages: Pages): Promise<void> {
    const page = await pages(this.metric, this.page?.cursor);
    if (page.truncated && !page.cursor) throw new Error(t.export.cut(this.metric));
    this.page = page;
    this.at = 0;
    this.notes.clear();
    const note = (at: number, text: string) =>
      this.notes.set(at, [...(this.notes.get(at) ?? []), `${this.metric}: ${text}`]);
    for (const [quality, indexes] of Object.entries(page.quality ?? {})) for (const at of indexes) note(at, quality);
    for (const { point, reason } of page.doubts ?? []) note(point, `doubt ${reason}`);
    for (const [at, share] of page.known?.entries() ?? [])
      if (share < 1) note(at, `${Math.floor(share * 100)} % known`);
  }

  take(notes: string[]): Scalar {
    notes.push(...(this.notes.get(this.at) ?? []));
    return this.page?.points[this.at++]?.[1] ?? null;
  }
}

/** A spreadsheet would run text that begins like a formula, so such text gets an apostrophe. */
function cell(value: Scalar, hasComma: boolean): string {
  if (typeof value !== 'string') return hasComma ? String(value ?? '').replace('.', ',') : String(value ?? '');
  const text = /^[=+\-@\t\r]/.test(value) ? `'${value}` : value;
  return /[",;\t\r\n]|^ | $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

const line = (cells: Scalar[], hasComma: boolean): string =>
  `${cells.map((value) => cell(value, hasComma)).join(hasComma ? ';' : ',')}\r\n`;

export interface Layout {
  metrics: string[];
  hasSite: boolean;
  hasComma: boolean;
}

/** A device with the unit of each metric of the layout. */
export interface Exported extends Sited {
  units: string[];
}

/** With the byte order mark by which Excel knows UTF-8. New columns come last, because sheets refer to columns by position. */
export function head({ metrics, hasSite, hasComma }: Layout): string {
  const titles = ['time', 'device', ...metrics, 'notes', 'epoch_ms', ...metrics.map((metric) => `${metric} unit`)];
  if (hasSite) titles.push('site');
  return `\ufeff${line(titles, hasComma)}`;
}

/** In a form that spreadsheets read as a time: `2026-03-02 08:15:00`. */
const localTime = (ms: number): string => secondField(ms).replace('T', ' ');

/** Passes the rows of a device to `write`, in the order of time. */
export async function writeRows(
  { site, device, units }: Exported,
  { metrics, hasSite, hasComma }: Layout,
  pages: Pages,
  write: (row: string, time: number) => void,
): Promise<void> {
  const columns = metrics.map((metric) => new Column(metric));
  const ofDevice = hasSite ? [...units, site] : units;
  for (;;) {
    let time = Infinity;
    for (const column of columns) {
      while (column.needsPage) await column.load(pages);
      time = Math.min(time, column.time);
    }
    if (time === Infinity) return;
    const notes: string[] = [];
    const values = columns.map((column) => (column.time === time ? column.take(notes) : null));
    write(line([localTime(time), device, ...values, notes.join(', '), time, ...ofDevice], hasComma), time);
  }
}
