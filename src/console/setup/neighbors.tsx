// Connects this site with another one by a ticket. Each side chooses what it shares.

import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { HelpLink } from '../help/link';
import { TOPICS } from '../help/topics';
import { useLoaded } from '../loaded';
import { Dialog, Field } from '../parts/action';
import { Card, Copyable, Name, Problem } from '../parts/basics';
import type * as Api from '../schemas';
import { t } from '../texts';
import { ownAddress } from './site';

const USUAL: Api.SharingPolicy = { classes: ['alert', 'pane'], devices: ['*'], masks: [] };
const CLASSES: Api.SharingPolicy['classes'] = ['alert', 'pane', 'raw'];

type Open = { is: 'invite' | 'accept' } | { is: 'change' | 'end'; neighbor: Api.Neighbor };

export function Neighbors() {
  const { data, error, reload } = useLoaded<Api.Neighbors>('/v1/site/neighbors', 5000);
  const [open, setOpen] = useState<Open>();
  const [ticket, setTicket] = useState<string>();
  const close = () => {
    setOpen(undefined);
    void reload();
  };
  return (
    <Card title={t.sites.title} actions={<HelpLink to={TOPICS.otherSites} />}>
      <p>{t.sites.help}</p>
      <Problem error={error} />
      <ul class="rows">
        {data?.neighbors.map((neighbor) => (
          <li key={neighbor.site}>
            <span class="what">
              <Name text={neighbor.site} />
              <small>{summaryOf(neighbor.policy)}</small>
            </span>
            <button type="button" class="end" onClick={() => setOpen({ is: 'change', neighbor })}>
              {t.sites.change}
            </button>
            <button type="button" onClick={() => setOpen({ is: 'end', neighbor })}>
              {t.sites.end}
            </button>
          </li>
        ))}
      </ul>
      <div class="buttons">
        <button type="button" onClick={() => setOpen({ is: 'invite' })}>
          {t.sites.invite}
        </button>
        <button type="button" onClick={() => setOpen({ is: 'accept' })}>
          {t.sites.accept}
        </button>
      </div>
      {ticket && <p role="status">{t.sites.invited}</p>}
      {ticket && <Copyable text={ticket} />}
      {open?.is === 'invite' && <Invite onTicket={setTicket} onClose={close} />}
      {open?.is === 'accept' && <Accept onClose={close} />}
      {open?.is === 'change' && <Change neighbor={open.neighbor} onClose={close} />}
      {open?.is === 'end' && <End site={open.neighbor.site} onClose={close} />}
    </Card>
  );
}

function summaryOf({ classes, devices, masks }: Api.SharingPolicy): string {
  if (classes.length === 0 || devices.length === 0) return t.sites.getsNothing;
  return t.sites.gets(classes.map(classLabel).join(', '), devices.join(', '), masks?.length ?? 0);
}

const classLabel = (name: string): string => t.sites.classes[name] ?? name;

function Invite({ onTicket, onClose }: { onTicket: (ticket: string) => void; onClose: () => void }) {
  const [address, setAddress] = useState(ownAddress);
  const [policy, setPolicy] = useState(USUAL);
  const invite = async () => {
    const { token } = await send<Api.Invitation>('POST', '/v1/site/invitations', { address: address || null, policy });
    onTicket(token);
  };
  return (
    <Dialog title={t.sites.invite} verb={t.sites.makeTicket} help={TOPICS.otherSites} action={invite} onClose={onClose}>
      <Field label={t.setup.address} hint={t.sites.addressHint}>
        <input value={address} onInput={(event) => setAddress(event.currentTarget.value.trim())} />
      </Field>
      <PolicyFields policy={policy} onChange={setPolicy} />
    </Dialog>
  );
}

function Accept({ onClose }: { onClose: () => void }) {
  const [token, setToken] = useState('');
  const [policy, setPolicy] = useState(USUAL);
  const accept = () => send('POST', '/v1/site/join', { token, policy });
  return (
    <Dialog title={t.sites.accept} verb={t.sites.connect} help={TOPICS.otherSites} action={accept} onClose={onClose}>
      <Field label={t.sites.ticket}>
        <input
          required
          value={token}
          placeholder="mpj1-…"
          autoComplete="off"
          onInput={(event) => setToken(event.currentTarget.value)}
        />
      </Field>
      <PolicyFields policy={policy} onChange={setPolicy} />
    </Dialog>
  );
}

function Change({ neighbor, onClose }: { neighbor: Api.Neighbor; onClose: () => void }) {
  const [policy, setPolicy] = useState(neighbor.policy);
  const save = () => send('PUT', path(['site', 'neighbors', neighbor.site]), policy);
  return (
    <Dialog title={`${t.sites.change}: ${neighbor.site}`} verb={t.save} action={save} onClose={onClose}>
      <PolicyFields policy={policy} onChange={setPolicy} />
      <p>{t.sites.changeHelp}</p>
    </Dialog>
  );
}

function End({ site, onClose }: { site: string; onClose: () => void }) {
  const end = () => send('DELETE', path(['site', 'neighbors', site]));
  return (
    <Dialog title={`${t.sites.end}: ${site}`} verb={t.sites.end} isDangerous action={end} onClose={onClose}>
      <p>{t.sites.endHelp}</p>
    </Dialog>
  );
}

const listed = (text: string, separator: string): string[] =>
  text.split(separator).flatMap((part) => part.trim() || []);

interface PolicyProps {
  policy: Api.SharingPolicy;
  onChange: (policy: Api.SharingPolicy) => void;
}

function PolicyFields({ policy, onChange }: PolicyProps) {
  // A command may have shared a further class.
  const [first] = useState(policy);
  const offered = [...new Set([...CLASSES, ...first.classes])];
  const toggle = (toggled: string) =>
    onChange({ ...policy, classes: offered.filter((name) => policy.classes.includes(name) !== (name === toggled)) });
  return (
    <>
      <h3>{t.sites.shares}</h3>
      <div class="buttons">
        {offered.map((name) => (
          <label key={name} class="check">
            <input type="checkbox" checked={policy.classes.includes(name)} onChange={() => toggle(name)} />
            {classLabel(name)}
          </label>
        ))}
      </div>
      <Field label={t.sites.devices} hint={t.sites.devicesHint}>
        <input
          defaultValue={first.devices.join(', ')}
          spellcheck={false}
          autoCapitalize="none"
          onInput={(event) => onChange({ ...policy, devices: listed(event.currentTarget.value, ',') })}
        />
      </Field>
      <Field label={t.sites.masks} hint={t.sites.masksHint}>
        <textarea
          class="code"
          rows={2}
          defaultValue={first.masks?.join('\n')}
          spellcheck={false}
          onInput={(event) => onChange({ ...policy, masks: listed(event.currentTarget.value, '\n') })}
        />
      </Field>
    </>
  );
}
