// Loads the editors, which the first view does not need.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { t } from '../texts';
import { Loading, Problem } from './basics';

type Editors = typeof import('../pages/editors');

let loaded: Editors | undefined;

export function WithEditors({ children }: { children: (editors: Editors) => ComponentChildren }) {
  const [editors, setEditors] = useState(loaded);
  const [hasFailed, setFailed] = useState(false);
  useEffect(() => {
    const take = (found: Editors) => {
      loaded = found;
      setEditors(found);
    };
    // The name of the file changes with its content, so an upgraded node no longer has the one of this page.
    import('../pages/editors').then(take, () => setFailed(true));
  }, []);
  if (editors) return children(editors);
  return hasFailed ? <Problem error={new Error(t.notLoaded)} /> : <Loading />;
}
