// What the clients do, with the checks of their results. The checks see only replies.

import { Code, CreateMode, Op } from "../../../src/programs/zookeeper/protocol/codes.ts";
import { create, readStat } from "../../../src/programs/zookeeper/testing/peer.ts";
import { Violation } from "../seeds/violation.ts";
import type { SimZkClient } from "./client.ts";

function check(holds: boolean, message: string): void {
  if (!holds) throw new Violation("answer", message);
}

/** Clients create sequential nodes `/list/CLIENT-NUMBER-SUFFIX`, whose suffixes show the order. */
export class AppendList {
  /** The names of the acknowledged nodes. */
  readonly acknowledged: string[] = [];
  /** The list has at least this length. */
  #knownLength = 0;
  #sent = 0;

  /** Sends a create, and a read behind it. */
  async append(client: SimZkClient): Promise<void> {
    const known = this.#knownLength;
    const path = `/list/${client.name}-${++this.#sent}-`;
    const write = client.call(create(path, CreateMode.sequential));
    const read = client.call([Op.exists, "/list", false]);
    const reply = await write;
    if (reply === null) return;
    check(reply.code === Code.ok, `a create failed with ${reply.code}`);
    const created = reply.body.string();
    const suffix = Number(created.slice(path.length));
    check(created.startsWith(path), `${path} was answered with ${created}`);
    check(suffix >= known, `reordered: ${created} precedes a write that was complete`);
    this.acknowledged.push(created.slice("/list/".length));
    this.#knownLength = Math.max(this.#knownLength, suffix + 1);
    const seen = await read;
    if (seen) check(readStat(seen.body).numChildren > suffix, `a read overtook ${created}`);
  }

  async syncAndRead(client: SimZkClient): Promise<void> {
    const known = this.#knownLength;
    void client.call([Op.sync, "/list"]);
    const seen = await client.call([Op.exists, "/list", false]);
    if (seen) check(readStat(seen.body).numChildren >= known, "a read after sync is stale");
  }

  /** Call it before a backup, and its result when the backup is restored. */
  mark(): () => void {
    const count = this.acknowledged.length;
    const known = this.#knownLength;
    return () => {
      this.acknowledged.length = count;
      this.#knownLength = known;
    };
  }

  /** Checks the final children of `/list`. */
  verify(names: readonly string[]): void {
    const present = new Set(names);
    for (const name of this.acknowledged) check(present.has(name), `lost: ${name}`);
    const rows = names.map((name) => name.split("-")).sort((a, b) => Number(a[2]) - Number(b[2]));
    check(
      new Set(rows.map((row) => row[1])).size === rows.length,
      "doubled: a write has two nodes",
    );
    const lastOf = new Map<string, number>();
    for (const [at, [client, number, suffix]] of rows.entries()) {
      check(Number(suffix) === at, `lost: the suffix ${at}`);
      check(Number(number) > (lastOf.get(client) ?? 0), `reordered: ${client}-${number}`);
      lastOf.set(client, Number(number));
    }
  }
}

/** A lock is an ephemeral node. A client holds it until it releases it or learns of its expiry. */
export class EphemeralLock {
  readonly #path: string;
  /** The session in which each client has taken the lock. */
  readonly #sessions = new Map<SimZkClient, number>();

  constructor(path: string) {
    this.#path = path;
  }

  /** The clients that believe that they hold the lock, and that they are connected. */
  get holders(): SimZkClient[] {
    return [...this.#sessions.keys()].filter((client) => client.isConnected && this.#has(client));
  }

  async tryToTake(client: SimZkClient): Promise<void> {
    if (this.#has(client)) return;
    const { session } = client;
    // A create whose reply was lost may have succeeded.
    const found = await client.call([Op.exists, this.#path, false]);
    const isOwner =
      found?.code === Code.ok
        ? readStat(found.body).ephemeralOwner === session
        : (await client.call(create(this.#path, CreateMode.ephemeral)))?.code === Code.ok;
    if (!isOwner) return;
    client.tally.count("lock taken");
    this.#sessions.set(client, session);
    this.verify();
  }

  async release(client: SimZkClient): Promise<void> {
    if (!this.#has(client)) return;
    this.#sessions.delete(client);
    await client.call([Op.delete, this.#path, -1]);
  }

  verify(): void {
    const names = this.holders.map(({ name }) => name);
    check(names.length <= 1, `two holders: ${names.join(" and ")} have ${this.#path}`);
  }

  #has(client: SimZkClient): boolean {
    return this.#sessions.get(client) === client.session;
  }
}
