// Fails a script when one of its pages has an error that the script has not declared. Each error is one line:
//
//   thrown: MESSAGE           an uncaught exception
//   logged: MESSAGE           an error in the browser's console, such as a violation of the content policy
//   shown: TEXT               an error that the page shows
//   404 GET /v1/path?query    a response with a status of 400 or more
//   failed GET /v1/path       a request without a response

/** The console finds out in this way that it needs a login, and that a login is limited. */
const expected = [/^401 GET \/v1\/session(\?wall=true)?$/, /^403 GET \/v1\/overview$/];
const unexpected = new Set();
/** The console tries a read so often while the node responds with 503. Only the last response is an error. */
const TRIES = 4;

/** For a node that cannot be reached. */
export const OFFLINE = [/^failed /, /^shown: No connection since/, /^shown: The node cannot be reached/];
/** Requests may be on their way when a user logs out, and the node ends the stream of live values. */
export const LOGGED_OUT = /^401 GET |^failed GET \/v1\/tap|^shown: the request has no login/;

/** Permits the errors whose lines match, from now on. */
export const expectErrors = (...patterns) => expected.push(...patterns);

export const hasErrors = () => unexpected.size > 0;

process.on('exit', () => {
  if (hasErrors()) process.exitCode = 1;
});

function note(line, cause = '') {
  if (unexpected.has(line) || expected.some((pattern) => pattern.test(line))) return;
  unexpected.add(line);
  console.error(`unexpected error on the page: ${line} ${cause}`.trimEnd());
}

/** Runs in the page. The console has no `alert`, so a call comes from a text that has become a script. */
function logShownErrors() {
  window.alert = (message) => console.error(`alert(${message})`);
  const texts = new WeakMap();
  const look = () => {
    for (const box of document.querySelectorAll('.problem, [role="alert"]')) {
      if (texts.get(box) !== box.textContent) console.error(`shown: ${box.textContent}`);
      texts.set(box, box.textContent);
    }
  };
  new MutationObserver(look).observe(document, { childList: true, characterData: true, subtree: true });
}

function nameOf(request) {
  const { pathname, search } = new URL(request.url());
  return `${request.method()} ${pathname}${search}`;
}

/** Watches all pages of a browser's context. */
export async function watch(context) {
  /** How often in a row a read has met a busy node. */
  const busy = new Map();
  context.on('weberror', (thrown) => note(`thrown: ${thrown.error().message}`));
  context.on('console', (message) => {
    const text = message.text();
    // The events of requests report these with their addresses.
    if (message.type() !== 'error' || text.startsWith('Failed to load resource')) return;
    note(text.startsWith('shown: ') ? text : `logged: ${text}`);
  });
  context.on('response', (response) => {
    const name = nameOf(response.request());
    const isBusy = response.status() === 503 && name.startsWith('GET ');
    busy.set(name, isBusy ? (busy.get(name) ?? 0) + 1 : 0);
    if (response.status() >= 400 && (!isBusy || busy.get(name) >= TRIES)) note(`${response.status()} ${name}`);
  });
  context.on('requestfailed', (request) => {
    // A page cancels the requests that it no longer needs.
    const cause = request.failure()?.errorText;
    if (cause !== 'net::ERR_ABORTED') note(`failed ${nameOf(request)}`, cause);
  });
  await context.addInitScript(logShownErrors);
}
