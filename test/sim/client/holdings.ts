/** Every recipe that holds something, and the ways to take it away. Also for real servers. */
import {
  type Client,
  Election,
  Mutex,
  ops,
  Queue,
  ReadWriteLock,
  Semaphore,
  type Session,
} from "../../../src/client/index.ts";

/** Longer than any test, so that no periodic renewal and no expiry tells a holder. */
export const TTL = { ttl: 3600 };

/** What a holder has. */
export interface Holding extends AsyncDisposable {
  readonly key: string;
  readonly signal: AbortSignal;
}

/** Takes something under `NAME/`. Only the recipes that say so use `session`. */
export type Hold = (client: Client, name: string, session: Session) => Promise<Holding>;

async function takeJob(client: Client, name: string): Promise<Holding> {
  const queue = new Queue(client, name, TTL);
  await queue.push(1);
  const job = await queue.take();
  const key = `${name}/claims/${job.id}`;
  return { key, signal: job.signal, [Symbol.asyncDispose]: () => job.release() };
}

export const HOLDS: Record<string, Hold> = {
  mutex: (client, name) => new Mutex(client, name, TTL).lock(),
  "mutex of a session": (_, name, session) => new Mutex(session, name).lock(),
  campaign: (client, name) => new Election(client, name).campaign("v", TTL),
  "campaign of a session": (client, name, session) =>
    new Election(client, name).campaign(session, "v"),
  semaphore: (client, name) => new Semaphore(client, name, 2, TTL).acquire(),
  "read lock": (client, name) => new ReadWriteLock(client, name, TTL).readLock(),
  "write lock": (client, name) => new ReadWriteLock(client, name, TTL).writeLock(),
  job: takeJob,
};

/** What an operator does to a holder's key, which has `lease`. */
export type Theft = (operator: Client, key: string, lease: bigint) => Promise<unknown>;

export const THEFTS: Record<string, Theft> = {
  "a deletion": ({ kv }, key) => kv.delete(key),
  "a deletion and a new key": async ({ kv }, key, lease) => {
    await kv.delete(key);
    await kv.put(key, "2", { lease });
  },
  "a deletion and a compaction": async ({ kv }, key) => {
    await kv.runTxn({ success: [ops.delete(key)] });
    await kv.put("other", "");
    await kv.compact((await kv.put("other", "")).header.revision);
  },
  "a revocation": (operator, _, lease) => operator.lease.revoke(lease),
};
