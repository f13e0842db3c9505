// A record of the audit trail as a sentence: "anna changed the rule hot".
import { isObject } from '../device/patch';
import type { AuditRecord } from '../types';

/** By the method and route, without `/v1/` and with `*` for a name. In a phrase, `%` is the name of the object. */
const PHRASES: Record<string, string> = {
  login: 'log in',
  'POST session': 'log in',
  'GET session/oidc/callback': 'log in with a company account',
  'DELETE session': 'log out',
  'PUT session/password': 'change their password',
  'POST alerts': 'raise an alert',
  'POST alerts/*/acknowledge': 'acknowledge the alert %',
  'POST alerts/*/resolve': 'resolve the alert %',
  'POST alerts/*/shelve': 'shelve an alert',
  'POST alerts/*/unshelve': 'unshelve the alert %',
  'POST mutes': 'mute alerts',
  'DELETE mutes/*': 'end the mute %',
  'POST backup': 'start a backup',
  'POST certificates/*/revoke': 'revoke the certificates of %',
  'POST claim': 'claim the device %',
  'POST clients/disconnect': 'disconnect the client %',
  'POST cloud/archive': 'archive the waiting events',
  'POST cloud/lake/repair': 'repair the archive',
  'DELETE cloud/devices/*/events': 'erase the events of %',
  'PUT cloud/heads': 'roll out definitions',
  'POST cloud/rollouts/*/undo': 'undo the rollout %',
  'DELETE cloud/sites/*': 'remove the site %',
  'POST cloud/sites/*/diagnostics': 'request diagnostics of the site %',
  'PUT cloud/sites/*/tenant': 'move the site % to another tenant',
  'POST corrections/*/undo': 'undo the correction %',
  'POST dead-letters/replay': 'resubmit rejected input',
  'DELETE devices/*': 'delete the device %',
  'POST devices/*/claim-code': 'create a claim code for %',
  'POST devices/*/commands': 'send a command to %',
  'POST devices/*/corrections': 'correct readings',
  'PATCH devices/*/entries/*': 'change an entry of %',
  'DELETE devices/*/entries/*': 'remove an entry of %',
  'POST devices/*/firmware': 'offer firmware to %',
  'POST devices/*/order': 'change the order of %',
  'POST devices/*/product': 'change the product of %',
  'POST devices/*/quarantine': 'quarantine %',
  'POST devices/*/release': 'release % from quarantine',
  'POST devices/*/rename': 'rename a device',
  'POST devices/*/scrap': 'enter scrap for %',
  'POST devices/*/stops': 'explain a stop of %',
  'PATCH devices/*/twin/desired': 'change the desired state of %',
  'PATCH devices/*/twin/reported': 'change the reported state of %',
  'POST site/upgrade/confirm': 'confirm the upgrade',
  'POST losses/acknowledge': 'acknowledge the losses',
  'POST journal/seal': 'seal the journal',
  'POST notifications/*/test': 'test the receiver %',
  'POST plant/reports/*/test': 'test the report %',
  'POST ota/images': 'add the firmware %',
  'DELETE ota/images/*/*': 'delete the firmware %',
  'POST ota/rollout': 'roll out firmware',
  'POST ota/rollout/*/undo': 'roll back firmware',
  'POST updates': 'start the update %',
  'POST updates/*/pause': 'pause the update %',
  'POST updates/*/resume': 'resume the update %',
  'POST updates/*/undo': 'undo the update %',
  update: 'change its program for the update %',
  'POST reload': 'reload the configuration file',
  'POST setup/browse': 'browse a device',
  'POST setup/certificates': 'request the certificate of a server',
  'POST sinks/*/discard': 'discard the refused items of the sink %',
  'POST sinks/*/resubmit': 'resubmit the refused items of the sink %',
  'POST sinks/*/rewind': 'rewind the sink %',
  'POST sinks/*/skip': 'skip what waited for the sink %',
  'POST sinks/*/test': 'test the sink %',
  'POST site/changes/*/undo': 'undo a change of the setup',
  'POST site/config': 'change the setup',
  'POST site/config/*/*/rename': 'rename an entry',
  'POST site/conflicts/resolve': 'resolve a conflict',
  'POST site/invitations': 'create an invitation',
  'POST site/join': 'join a site or a cloud',
  'PUT site/neighbors/*': 'change what the site % gets',
  'DELETE site/neighbors/*': 'disconnect the site %',
  'DELETE site/members/*': 'remove the node %',
};

const PAST: Record<string, string> = {
  log: 'logged',
  send: 'sent',
  undo: 'undid',
  rewind: 'rewound',
  skip: 'skipped',
  resubmit: 'resubmitted',
};
/** Other routes would ignore `dry_run`, and make their change. */
const WITH_TRIALS = /\/site\/config$|\/site\/members\/|\/cloud\/heads$/;
const NOUNS: Record<string, string> = { computed: 'computed metric', blocked: 'blocked person', trust: 'trusted site' };

function phraseOf({ operation, object, outcome, before, after, request }: AuditRecord): string {
  const [kind = '', ...rest] = object.replace(/^(site|plant|ota)\//, '').split('/');
  const name = kind === 'members' && isObject(after) ? String(after.name) : rest.join('/');
  const key = operation.replace('/v1/', '').replace(/\{\w+\}/g, '*');
  if (key === 'POST devices/*/commands' && isObject(request) && request.name)
    return `send the command ${request.name} to ${name}`;
  const known = PHRASES[key];
  if (known) return known.replace('%', () => name);
  if (operation.startsWith('publish ')) return operation.replace(' ', ' on ');
  if (/^(GET|POST) /.test(operation)) return `request ${operation.split(' ')[1]}`;
  const thing = `the ${NOUNS[kind] ?? kind.replace(/s$/, '').replaceAll('_', ' ')} ${name}`.trim();
  if (operation === 'instruction') return `send an instruction for ${thing}`;
  if (operation.startsWith('DELETE') || (outcome === 'done' && before && !after)) return `delete ${thing}`;
  return `${after && !before ? 'add' : 'change'} ${thing}`;
}

export function sentenceOf(who: string, record: AuditRecord): string {
  const phrase = phraseOf(record);
  if (record.outcome !== 'done') return `${who} tried to ${phrase}`;
  const isTrial = WITH_TRIALS.test(record.operation) && isObject(record.request) && record.request.dry_run === true;
  if (isTrial) return `${who} checked what it would do to ${phrase}`;
  return `${who} ${phrase.replace(/^\w+/, (verb) => PAST[verb] ?? verb.replace(/e?$/, 'ed'))}`;
}
