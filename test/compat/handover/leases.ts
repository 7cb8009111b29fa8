import { message, parse } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";

const LONG_S = 1000;
/** Time to live of the lease that ends. Mostly long enough for the next server to start before. */
const SHORT_S = 4;
/**
 * How often a lease may still be found after its end. Servers look for expired leases every 500 ms,
 * and some extend leases after an election. This counts looks instead of time, because on a busy
 * machine there are fewer of both.
 */
const LATE_LOOKS = 100;
const POLL_MS = 100;
const RENEW_MS = 500;
const ID_MIN = -(2n ** 63n);

interface Lease {
  readonly ttl: number;
  readonly keys: Set<string>;
}

/** Leases in a data directory that several servers use in turn. */
export class HandedLeases {
  readonly #leases = new Map<bigint, Lease>();
  #life = 0;
  /** When the current server was started. Each server gives all leases their full time again. */
  #sinceMs = 0;
  #renewal: { readonly client: RawClient; readonly timer: NodeJS.Timeout } | null = null;

  /**
   * To be called after each start of a server, with the time at which it began. Checks that all
   * leases exist with their keys, and that the short one ends. Then changes some leases for the
   * next server to find.
   */
  async live(endpoint: string, sinceMs: number): Promise<void> {
    this.#sinceMs = sinceMs;
    const client = new RawClient(endpoint);
    try {
      await this.#expectAll(client);
      const short = [...this.#leases].find(([, { ttl }]) => ttl === SHORT_S)?.[0];
      if (short !== undefined) await this.#expectEnd(client, short);
      await this.#change(client);
      await this.#expectAll(client);
    } finally {
      client.close();
    }
  }

  /**
   * Grants a lease that ends soon after the next start. To be called last, before the server is
   * ended; however long that takes, the lease is renewed until `release`.
   */
  async leaveShort(endpoint: string): Promise<void> {
    const client = new RawClient(endpoint);
    const id = BigInt(1000 + this.#life);
    await this.#grant(client, id, SHORT_S, [`short ${this.#life}`]);
    // The last renewals meet a server that is gone.
    const renew = () => void call(client, "Lease/LeaseKeepAlive", message([1, id])).catch(() => {});
    this.#renewal = { client, timer: setInterval(renew, RENEW_MS).unref() };
  }

  /** The server has ended. */
  release(): void {
    clearInterval(this.#renewal?.timer);
    this.#renewal?.client.close();
    this.#renewal = null;
  }

  async #change(client: RawClient): Promise<void> {
    this.#life += 1;
    const life = this.#life;
    // Every other id is negative, as these have another order in the database.
    const id = life % 2 === 0 ? BigInt(life) : ID_MIN + BigInt(life);
    const keys = ["a", "b", "c"].map((name) => `lease ${life} ${name}`);
    await this.#grant(client, id, LONG_S + life, keys);
    const [oldest, second] = [...this.#leases.keys()];
    const moved = [...this.#leases.get(oldest!)!.keys][0];
    if (oldest !== id && moved !== undefined) {
      await call(client, "KV/Put", message([1, moved], [3, id]));
      this.#leases.get(oldest!)!.keys.delete(moved);
      this.#leases.get(id)!.keys.add(moved);
    }
    if (this.#leases.size <= 3 || second === undefined) return;
    await call(client, "Lease/LeaseRevoke", message([1, second]));
    this.#leases.delete(second);
  }

  async #grant(client: RawClient, id: bigint, ttl: number, keys: readonly string[]): Promise<void> {
    await call(client, "Lease/LeaseGrant", message([1, ttl], [2, id]));
    for (const key of keys) await call(client, "KV/Put", message([1, key], [3, id]));
    this.#leases.set(id, { ttl, keys: new Set(keys) });
  }

  async #expectAll(client: RawClient): Promise<void> {
    const list = parse(await call(client, "Lease/LeaseLeases", new Uint8Array(0))).get(2) ?? [];
    const found = list.map((lease) => numberOf(lease as Uint8Array, 1));
    const passedS = this.#passedS;
    const sure = (ids: Iterable<bigint>): string =>
      sorted([...ids].filter((id) => passedS < (this.#leases.get(id)?.ttl ?? LONG_S)).map(String));
    expectEqual("leases", sure(found), sure(this.#leases.keys()));
    for (const [id, { ttl, keys }] of this.#leases) {
      const answer = await call(client, "Lease/LeaseTimeToLive", message([1, id], [2, true]));
      if (this.#passedS >= ttl) continue;
      const there = (parse(answer).get(5) ?? []).map((key) => Buffer.from(key as Uint8Array));
      expectEqual(`lease ${id}`, String(numberOf(answer, 4)), String(ttl));
      expectEqual(`keys of lease ${id}`, sorted(there.map(String)), sorted([...keys]));
      const left = numberOf(answer, 3);
      // The remaining time must be the full one, less what has passed on this server. It is
      // reported in whole seconds.
      if (left < ttl - this.#passedS - 1) throw new Error(`lease ${id} has ${left} s left`);
    }
  }

  /** The most seconds that can have passed for a lease on this server. */
  get #passedS(): number {
    return (performance.now() - this.#sinceMs) / 1000;
  }

  async #expectEnd(client: RawClient, id: bigint): Promise<void> {
    const [key] = this.#leases.get(id)!.keys;
    const startMs = performance.now();
    const isLate = (): boolean => performance.now() > startMs + SHORT_S * 1000;
    for (let late = 0; ; late += isLate() ? 1 : 0) {
      const answer = await call(client, "Lease/LeaseTimeToLive", message([1, id]));
      if (numberOf(answer, 4) === 0n) break;
      if (late > LATE_LOOKS) throw new Error(`lease ${id} does not end`);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    const kvs = parse(await call(client, "KV/Range", message([1, key]))).get(2);
    if (kvs !== undefined) throw new Error(`${key} is there without its lease`);
    this.#leases.delete(id);
  }
}

async function call(client: RawClient, path: string, body: Uint8Array): Promise<Uint8Array> {
  const answer = await client.call({ path: `/etcdserverpb.${path}`, body: frame(body) });
  if (answer.code !== 0) throw new Error(`${path}: ${answer.message}`);
  return answer.messages[0]!;
}

function numberOf(bytes: Uint8Array, number: number): bigint {
  const value = parse(bytes).get(number)?.[0];
  return typeof value === "bigint" ? BigInt.asIntN(64, value) : 0n;
}

function sorted(texts: readonly string[]): string {
  return texts.toSorted((a, b) => (a < b ? -1 : 1)).join();
}

function expectEqual(what: string, found: string, expected: string): void {
  if (found !== expected) throw new Error(`${what}: found ${found} instead of ${expected}`);
}
