// The other sites whose records this node has: those that deliver to a cloud, or those from which a site fetches.

import { type Loaded, useLoaded } from '../loaded';
import type * as Api from '../schemas';
import { can, isLimited, session } from '../session';

export const isCloud = (): boolean => session.value?.node.is_cloud ?? false;

export function useOtherSites(): { names: string[]; error: Loaded<unknown>['error'] } {
  const ofCloud = useLoaded<Api.Sites>(isCloud() && !isLimited() ? '/v1/cloud/sites' : null);
  const ofSite = useLoaded<Api.Neighbors>(!isCloud() && can('neighbors') ? '/v1/site/neighbors' : null);
  const sites = ofCloud.data?.sites ?? ofSite.data?.neighbors.filter(({ fetched }) => fetched) ?? [];
  return { names: sites.map(({ site }) => site), error: ofCloud.error ?? ofSite.error };
}
