// The console of a node: finds out who is logged in, and shows the page that the address names.

import { render } from 'preact';
import { useErrorBoundary } from 'preact/hooks';
import { startPage } from './operate/places';
import { Operate } from './pages/operate';
import { PlantPage } from './pages/plant';
import { Reports } from './pages/reports';
import { Wall } from './pages/wall';
import { watchPlant } from './plant/model';
import 'uplot/dist/uPlot.min.css';
import { isReachable, needsLogin } from './api';
import { Corrections } from './corrections/list';
import { watchOtherNodes } from './failover';
import { isWall, watchNode } from './node';
import { Alerts } from './pages/alerts';
import { Audit } from './pages/audit';
import { Cloud } from './pages/cloud';
import { Definitions } from './pages/definitions';
import { DevicePage } from './pages/device';
import { Devices } from './pages/devices';
import { Explore } from './pages/explore';
import { Export } from './pages/export';
import { Firmware } from './pages/firmware';
import { Help } from './pages/help';
import { Overview } from './pages/overview';
import { Sinks } from './pages/sinks';
import { SiteDevicePage } from './pages/site-device';
import { Sources } from './pages/sources';
import { Empty, Loading, Problem } from './parts/basics';
import { Frame, viewOf } from './parts/frame';
import { LoginAgain, LoginPage } from './parts/login';
import { WithEditors } from './parts/with-editors';
import { href, route } from './router';
import { openSession, session } from './session';
import './parts/parts.css';
import './pages/pages.css';
import './styles.css';
import './plant/plant.css';
import './operate/operate.css';
import './setup/setup.css';
import './help/help.css';
import { t } from './texts';

function Page() {
  const [page = startPage(), name, ...more] = route.value.path;
  if (page === undefined) return <Loading />;
  if (page === 'operate') return <Operate name={name} />;
  if (page === 'plant') return <PlantPage name={name} />;
  if (page === 'reports') return <Reports />;
  if (page === 'setup') {
    const fresh = route.value.params.get('new');
    return <WithEditors>{({ Setup }) => <Setup key={fresh} kind={name} name={more[0]} />}</WithEditors>;
  }
  if (page === 'overview') return <Overview />;
  const site = route.value.params.get('site');
  if (page === 'devices' && name && site) return <SiteDevicePage key={`${site}/${name}`} site={site} device={name} />;
  if (page === 'devices') return name === undefined ? <Devices /> : <DevicePage key={name} device={name} />;
  if (page === 'alerts') return <Alerts />;
  if (page === 'explore') return <Explore />;
  if (page === 'rules') {
    if (name === undefined) return <Definitions />;
    return <WithEditors>{({ Definition }) => <Definition kind={name} name={more[0]} />}</WithEditors>;
  }
  if (page === 'firmware') return <Firmware />;
  if (page === 'sources') return <Sources />;
  if (page === 'sinks') return <Sinks />;
  if (page === 'corrections') return <Corrections />;
  if (page === 'export') return <Export />;
  if (page === 'help') return <Help />;
  if (page === 'audit') return <Audit />;
  if (page === 'cloud') return <Cloud />;
  return (
    <Empty title={t.noPage}>
      <a href={href([])}>{t.pages.overview}</a>
    </Empty>
  );
}

/** Shows an error of a page in its place. The other pages still work. */
function SafePage() {
  const [error] = useErrorBoundary();
  return error instanceof Error ? <Problem error={error} /> : <Page />;
}

function Console() {
  if (session.value === undefined) return isReachable.value ? <Loading /> : <Empty title={t.reconnecting} />;
  if (isWall.value && (session.value || route.value.params.has('key'))) return <Wall name={route.value.path[1]} />;
  if (session.value === null && route.value.path[0] === 'help') {
    return (
      <main>
        <a class="back" href={href([])}>
          {t.login.title}
        </a>
        <Help />
      </main>
    );
  }
  if (session.value === null) return <LoginPage />;
  return (
    <>
      <Frame>
        <SafePage key={viewOf(route.value.path)} />
      </Frame>
      {needsLogin.value && <LoginAgain />}
    </>
  );
}

watchNode();
watchPlant();
watchOtherNodes();
void openSession();
render(<Console />, document.body);
