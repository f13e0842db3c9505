// Gives each request that writes an Idempotency-Key, so that it can be sent again when its response is lost.

const randomKey = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');

/** What a user wants with one dialog or button. Each try gives its requests the keys that they had before. */
export class Intent {
  private keys = new Map<string, string>();
  private counts = new Map<string, number>();

  async try<T>(action: () => Promise<T>): Promise<T> {
    this.counts.clear();
    running = this;
    try {
      return await action();
    } finally {
      if (running === this) running = undefined;
    }
  }

  /** The next try is a new wish. */
  end(): void {
    this.keys.clear();
  }

  keyFor(request: string): string {
    const count = (this.counts.get(request) ?? 0) + 1;
    this.counts.set(request, count);
    const key = this.keys.get(`${count} ${request}`) ?? randomKey();
    this.keys.set(`${count} ${request}`, key);
    return key;
  }
}

let running: Intent | undefined;

/** `undefined` for a request that changes nothing, and for a piece of a file, which its content names. */
export function keyFor(method: string, url: string, body: unknown): string | undefined {
  const isDryRun = /[?&]dry_run=true/.test(url) || (body as { dry_run?: boolean } | undefined)?.dry_run;
  if (method === 'GET' || isDryRun || url === '/v1/ota/pieces') return undefined;
  return running?.keyFor(`${method} ${url}`) ?? randomKey();
}
