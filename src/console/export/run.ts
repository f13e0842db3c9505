// Carries out an export: requests its pages, and cuts the rows into files.
import { ApiError, get, path, request } from '../api';
import { decimalMark, SECOND } from '../format';
import { isCloud } from '../parts/other-sites';
import { unitFor } from '../plant/model';
import type { Latest } from '../schemas';
import { atEachSite, type Sited } from '../sited';
import { t } from '../texts';
import type { Devices } from '../types';
import { dayEnd, fieldTime, zone } from '../zone';
import { head, parsedPage, writeRows } from './table';

/** A sheet of Excel has 1,048,576 rows. */
const FILE_ROWS = 1_000_000;
/** The browser may keep a blob on disk, but no string. */
const BLOB_ROWS = 20_000;
/** Of all metrics together. */
const PAGE_POINTS = 100_000;
const DEVICES_PAGE = 5000;
const TRIES = 10;

export interface Wanted {
  /** Empty for the own one, and for all sites of a cloud. */
  site: string;
  devices: Sited[];
  metrics: string[];
  /** As `2026-03-01`. */
  first: string;
  last: string;
  /** Empty for single readings. */
  step: string;
  aggregate: string;
}

export interface Progress {
  share: number;
  rows: number;
  warnings: string[];
}

export interface Listed {
  devices: Sited[];
  /** What the list may lack. */
  lacking: string[];
}

export async function allDevices(site: string): Promise<Listed> {
  const all: Sited[] = [];
  const lacking: string[] = [];
  for (;;) {
    const { devices, warnings = [] } = await get<Devices>(
      path(['devices'], { site, limit: DEVICES_PAGE, after: all.at(-1)?.device }),
    );
    lacking.push(...warnings.map(({ message }) => message));
    if (devices.length === 0) return { devices: all, lacking };
    all.push(...devices.flatMap((device) => atEachSite(device, site)));
  }
}

/** A long export outlasts a busy node and a short loss of the connection. */
async function load(url: string, signal: AbortSignal): Promise<string> {
  for (let tries = 1; ; tries++) {
    try {
      return await (await request('GET', url, undefined, signal)).text();
    } catch (error) {
      const isFinal = error instanceof ApiError && ![0, 429, 503].includes(error.status);
      if (isFinal || signal.aborted || tries === TRIES) throw error;
      await new Promise((resume) => setTimeout(resume, tries * SECOND));
    }
  }
}

/** The unit of each exported figure of a device. A count has none. */
async function unitsOf({ site, device }: Sited, { metrics, step, aggregate }: Wanted, signal: AbortSignal) {
  if (step && aggregate === 'count') return metrics.map(() => '');
  const { values }: Latest = JSON.parse(await load(path(['devices', device, 'values'], { site }), signal));
  return metrics.map((metric) => unitFor(device, values.find((one) => one.metric === metric) ?? { metric }, site));
}

/** Returns the files only when all are whole. `lacking` is what the list of devices may lack. */
export async function runExport(
  wanted: Wanted,
  lacking: string[],
  signal: AbortSignal,
  onProgress: (progress: Progress) => void,
): Promise<File[]> {
  const { site, devices, metrics, first, last, step, aggregate } = wanted;
  const start = fieldTime(first);
  const end = dayEnd(last);
  const asked = {
    start,
    end,
    limit: Math.ceil(PAGE_POINTS / metrics.length),
    ...(step && { step, aggregate, tz: zone.value }),
  };
  const layout = { metrics, hasSite: isCloud() || site !== '', hasComma: decimalMark === 'comma' };
  const warnings = new Set(lacking);
  const files: BlobPart[][] = [];
  const lines: string[] = [];
  const flush = () => files.at(-1)?.push(new Blob([lines.splice(0).join('')]));
  let rows = 0;
  for (const [done, sited] of devices.entries()) {
    const { device } = sited;
    let reached = start;
    const pages = async (metric: string, cursor: string | undefined) => {
      onProgress({ share: (done + (reached - start) / (end - start)) / devices.length, rows, warnings: [...warnings] });
      const url = path(['query'], { ...asked, site: sited.site, device_id: device, metric, cursor });
      const page = parsedPage(await load(url, signal));
      // Doubts are in the notes of their rows.
      for (const { message, doubt } of page.warnings ?? []) if (!doubt) warnings.add(message);
      if (page.summarized && !step) warnings.add(t.export.summarized(device));
      return page;
    };
    const units = await unitsOf(sited, wanted, signal);
    await writeRows({ ...sited, units }, layout, pages, (row, time) => {
      if (rows % FILE_ROWS === 0) files.push([head(layout)]);
      lines.push(row);
      reached = time;
      rows += 1;
      if (rows % BLOB_ROWS === 0) flush();
    });
  }
  flush();
  onProgress({ share: 1, rows, warnings: [...warnings] });
  return files.map((parts, at) => {
    const words = [
      site,
      step ? `${aggregate}-${step}` : 'values',
      first,
      last,
      files.length > 1 && `${at + 1}-of-${files.length}`,
      warnings.size > 0 && 'incomplete',
    ];
    return new File(parts, `${words.filter(Boolean).join('_')}.csv`, { type: 'text/csv' });
  });
}
