// The console of a node: finds out who is logged in, and shows the page that the address names.

import { effect } from '@preact/signals';
import { render } from 'preact';
import { useErrorBoundary } from 'preact/hooks';
import { startPage } from './operate/places';
import { Operate } from './pages/operate';
import { PlantPage } from './pages/plant';
import { Reports } from './pages/reports';
import { Wall } from './pages/wall';
import { plant, watchPlant } from './plant/model';
import 'uplot/dist/uPlot.min.css';
import { isReachable, needsLogin } from './api';
import { Corrections } from './corrections/list';
import { watchOtherNodes } from './failover';
import { LanguagePage } from './languages/chooser';
import { isWall, watchNode } from './node';
import { Alerts } from './pages/alerts';
import { Overview } from './pages/overview';
import { Empty, Loading, Problem } from './parts/basics';
import { Frame, viewOf } from './parts/frame';
import { WithEditors, WithTools } from './parts/later';
import { LoginAgain, LoginPage } from './parts/login';
import { NodeNotice } from './parts/node-notice';
import { href, route } from './router';
import { isLimited, openSession, session } from './session';
import './parts/parts.css';
import './pages/pages.css';
import './styles.css';
import './plant/plant.css';
import './operate/operate.css';
import './production/production.css';
import './setup/setup.css';
import './help/help.css';
import './languages/languages.css';
import './alerts/alerts.css';
import './print.css';
import './trend/trend.css';
import { t } from './texts';
import { setPlantZone } from './zone';

function Page() {
  const [page = startPage(), name, ...more] = route.value.path;
  if (page === undefined) return <Loading />;
  if (page === 'operate') return <Operate name={name} />;
  if (page === 'plant') {
    return (
      <>
        {name === undefined && !isLimited() && <NodeNotice />}
        <PlantPage name={name} />
      </>
    );
  }
  if (page === 'reports') return <Reports />;
  if (page === 'setup') {
    const fresh = route.value.params.get('new');
    return <WithEditors>{({ Setup }) => <Setup key={fresh} kind={name} name={more[0]} />}</WithEditors>;
  }
  if (page === 'overview') return <Overview />;
  const site = route.value.params.get('site');
  if (page === 'devices' && name && site)
    return (
      <WithTools>
        {({ SiteDevicePage }) => <SiteDevicePage key={`${site}/${name}`} site={site} device={name} />}
      </WithTools>
    );
  if (page === 'devices' && name !== undefined)
    return <WithTools>{({ DevicePage }) => <DevicePage key={name} device={name} />}</WithTools>;
  if (page === 'devices') return <WithTools>{({ Devices }) => <Devices />}</WithTools>;
  if (page === 'alerts') return <Alerts />;
  if (page === 'explore') return <WithTools>{({ Explore }) => <Explore />}</WithTools>;
  if (page === 'rules') {
    if (name === undefined) return <WithTools>{({ Definitions }) => <Definitions />}</WithTools>;
    return <WithEditors>{({ Definition }) => <Definition kind={name} name={more[0]} />}</WithEditors>;
  }
  if (page === 'firmware') return <WithTools>{({ Firmware }) => <Firmware />}</WithTools>;
  if (page === 'updates') return <WithTools>{({ Updates }) => <Updates />}</WithTools>;
  if (page === 'sources') return <WithTools>{({ Sources }) => <Sources />}</WithTools>;
  if (page === 'sinks') return <WithTools>{({ Sinks }) => <Sinks />}</WithTools>;
  if (page === 'state') return <WithTools>{({ SharedState }) => <SharedState />}</WithTools>;
  if (page === 'corrections') return <Corrections />;
  if (page === 'export') return <WithTools>{({ Export }) => <Export />}</WithTools>;
  if (page === 'help') return <WithTools>{({ Help }) => <Help />}</WithTools>;
  if (page === 'language') return <LanguagePage />;
  if (page === 'actors') return <WithTools>{({ Actors }) => <Actors />}</WithTools>;
  if (page === 'audit') return <WithTools>{({ Audit }) => <Audit />}</WithTools>;
  if (page === 'cloud') return <WithTools>{({ Cloud }) => <Cloud />}</WithTools>;
  return (
    <Empty title={t.noPage}>
      <a href={href([])}>{t.home}</a>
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
        <WithTools>{({ Help }) => <Help />}</WithTools>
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
effect(() => setPlantZone(plant.value?.time_zone));
watchOtherNodes();
void openSession();
render(<Console />, document.body);
