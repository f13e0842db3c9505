// Devices and alarms with their sites. Two sites may each have a device of one name.
import type { Alert, Device } from './types';

/** `site` is empty for the site of this node. */
export interface Sited {
  site: string;
  device: string;
}

/** The devices behind a row of a list. `chosen` is the site that the list was requested for. */
export const atEachSite = ({ device_id, sites }: Device, chosen = ''): Sited[] =>
  (sites?.length ? sites : [chosen]).map((site) => ({ site, device: device_id }));

/** In a cloud, the id of an alarm has this after the name of its site. */
const OF_SITE = '~';

/** An alarm from the list of one site, as its cloud knows it. That of a cell already names the site below. */
export const inCloud = (alert: Alert, site: string): Alert => ({
  ...alert,
  id: `${site}${OF_SITE}${alert.id}`,
  site: alert.site ? `${site}/${alert.site}` : site,
});
