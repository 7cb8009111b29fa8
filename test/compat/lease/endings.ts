import { message, parse } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";

/**
 * How often a key may still be found after its lease has ended. etcd looks for expired leases every
 * 500 ms. This counts looks instead of time, because on a busy machine there are fewer of both.
 */
const LATE_LOOKS = 32;
const POLL_MS = 50;
const RENEW_EVERY_MS = 700;

/** Leases of a few seconds with their keys. They are renewed until `renewedMs` after the start. */
const LEASES = [
  { id: 101n, ttl: 2, keys: ["two c", "two a", "two b"], renewedMs: 0 },
  { id: 102n, ttl: 3, keys: ["three"], renewedMs: 0 },
  { id: 103n, ttl: 2, keys: ["renewed"], renewedMs: 2800 },
  { id: 104n, ttl: 1, keys: ["one"], renewedMs: 0 },
  { id: 105n, ttl: 2, keys: [], renewedMs: 0 },
  { id: 106n, ttl: 2, keys: ["detached"], renewedMs: 0 },
] as const;
const TTL_LEAST_S = 2;
/** Number of the field with the time to live, in answers to grants and renewals. */
const TTL_FIELD = 3;
const MS_PER_S = 1000;

/** How leases ended on one server. */
export interface Ending {
  /** Describes a key that was removed too early or too late; null when there was none. */
  readonly problem: string | null;
  /** The keys and the revision at the end, as text. */
  readonly left: string;
}

/** When the lease of a key was granted or renewed last: between `fromMs` and `toMs`. */
interface Life {
  readonly fromMs: number;
  readonly toMs: number;
  readonly ttlMs: number;
  /** How often the key was found after the end of its lease. */
  late: number;
}

/** Grants the leases and looks at their keys until all are gone. */
export async function endings(endpoint: string): Promise<Ending> {
  const client = new RawClient(endpoint);
  const call = async (path: string, body: Uint8Array): Promise<Uint8Array> =>
    (await client.call({ path: `/etcdserverpb.${path}`, body: frame(body) })).messages[0]!;
  const lives = new Map<string, Life>();
  const begin = async (
    { ttl, keys }: (typeof LEASES)[number],
    path: string,
    request: Uint8Array,
  ): Promise<void> => {
    const fromMs = performance.now();
    const answer = parse(await call(path, request));
    // The lease had already ended, so it was not renewed.
    if (!answer.has(TTL_FIELD)) return;
    const ttlMs = Math.max(ttl, TTL_LEAST_S) * MS_PER_S;
    const toMs = performance.now();
    for (const key of keys) lives.set(key, { fromMs, toMs, ttlMs, late: 0 });
  };
  const renew = (lease: (typeof LEASES)[number]): Promise<void> =>
    begin(lease, "Lease/LeaseKeepAlive", message([1, lease.id]));
  for (const lease of LEASES) {
    await begin(lease, "Lease/LeaseGrant", message([1, lease.ttl], [2, lease.id]));
    for (const key of lease.keys) await call("KV/Put", message([1, key], [3, lease.id]));
    await renew(lease);
  }
  await call("KV/Put", message([1, "detached"]));
  lives.delete("detached");
  const startMs = performance.now();
  let problem: string | null = null;
  let nextRenewalMs = startMs + RENEW_EVERY_MS;
  while (lives.size > 0 && problem === null) {
    if (performance.now() > nextRenewalMs) {
      nextRenewalMs += RENEW_EVERY_MS;
      const isRenewed = (untilMs: number): boolean => performance.now() < startMs + untilMs;
      for (const lease of LEASES) if (isRenewed(lease.renewedMs)) await renew(lease);
    }
    const askedMs = performance.now();
    const there = keysIn(await call("KV/Range", message([1, "\0"], [2, "\0"])));
    const answeredMs = performance.now();
    for (const [key, life] of lives) {
      const { fromMs, toMs, ttlMs } = life;
      if (!there.has(key)) {
        lives.delete(key);
        if (answeredMs < fromMs + ttlMs) problem ??= `${endpoint}: ${key} went too early`;
      } else if (askedMs > toMs + ttlMs) life.late += 1;
      if (life.late > LATE_LOOKS) problem ??= `${endpoint}: timed out waiting for ${key} to expire`;
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  const last = await call("KV/Range", message([1, "\0"], [2, "\0"]));
  const header = parse(parse(last).get(1)![0] as Uint8Array);
  await call("KV/DeleteRange", message([1, "\0"], [2, "\0"]));
  client.close();
  return { problem, left: `${[...keysIn(last)].join()} at ${String(header.get(3)![0])}` };
}

function keysIn(range: Uint8Array): Set<string> {
  const kvs = (parse(range).get(2) ?? []) as Uint8Array[];
  return new Set(kvs.map((kv) => Buffer.from(parse(kv).get(1)![0] as Uint8Array).toString()));
}
