// The other sites whose records this node has: those that deliver to a cloud, or those from which a site fetches.

import { ApiError, get, path } from '../api';
import { type Loaded, useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { can, isLimited, session } from '../session';
import type { Device } from '../types';

export const isCloud = (): boolean => session.value?.node.is_cloud ?? false;

interface OtherSites {
  names: string[];
  error: Loaded<unknown>['error'];
}

/** A site that is not a cloud loads nothing. */
export const useCloudSites = (everyMs = 0): Loaded<Api.Sites> =>
  useLoaded<Api.Sites>(isCloud() && !isLimited() ? '/v1/cloud/sites' : null, everyMs);

export function useOtherSites(): OtherSites {
  const ofCloud = useCloudSites();
  const ofSite = useLoaded<Api.Neighbors>(!isCloud() && can('neighbors') ? '/v1/site/neighbors' : null);
  const sites = ofCloud.data?.sites ?? ofSite.data?.neighbors.filter(({ fetched }) => fetched) ?? [];
  return { names: sites.map(({ site }) => site), error: ofCloud.error ?? ofSite.error };
}

/** The sites of a cloud that share the name of a device. The list is empty if the name is enough for a query. */
export async function sitesSharing(device: string, signal: AbortSignal): Promise<string[]> {
  if (!isCloud()) return [];
  const { sites = [] } = (await findDevice<Device>(path(['devices', device]), signal)) ?? {};
  return sites.length > 1 ? sites : [];
}

/** Requests a route of a device that need not exist. A role may also allow queries without these routes. */
export async function findDevice<T>(url: string, signal: AbortSignal): Promise<T | undefined> {
  try {
    return await get<T>(url, signal);
  } catch (error) {
    if (error instanceof ApiError && [403, 404].includes(error.status)) return undefined;
    throw error;
  }
}
