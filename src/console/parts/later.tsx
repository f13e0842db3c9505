// Loads the pages that the first view does not need.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { t } from '../texts';
import { Loading, Problem } from './basics';

function later<Pages>(load: () => Promise<Pages>) {
  let loaded: Pages | undefined;
  return ({ children }: { children: (pages: Pages) => ComponentChildren }) => {
    const [pages, setPages] = useState(loaded);
    const [hasFailed, setFailed] = useState(false);
    useEffect(() => {
      const take = (found: Pages) => {
        loaded = found;
        setPages(found);
      };
      // The name of the file changes with its content, so an upgraded node no longer has the one of this page.
      load().then(take, () => setFailed(true));
    }, []);
    if (pages) return children(pages);
    return hasFailed ? <Problem error={new Error(t.notLoaded)} /> : <Loading />;
  };
}

export const WithEditors = later(() => import('../pages/editors'));
export const WithTools = later(() => import('../pages/tools'));
export const WithEntries = later(() => import('../production/editing'));
export const WithTileDialog = later(() => import('../plant/tile-dialog'));
