/** The requests of a Kubernetes API server, with a record of all answers. */
import { hash } from "node:crypto";
import type { Prng } from "../../src/base/prng.ts";
import { utf8Text } from "../../src/base/testing/bytes.ts";
import { Client, compare, EtcdError, type KeyValue, ops } from "../../src/client/index.ts";
import type { Process } from "../compat/cluster/processes.ts";
import { ask, CALL_MS } from "../compat/cluster/raft-snapshots.ts";
import { History, type Write } from "../sim/history.ts";
import { waitFor } from "../until.ts";
import { largeSize } from "../value-sizes.ts";
import { type Deployment, PREFIX } from "./deployment.ts";
import { digestOf, type Entry, type Listing } from "./verdicts.ts";

/** A light load, which fills a WAL file in five minutes. */
export const WRITES_PER_SECOND = 100;
const VALUE_BYTES = 2048;
/** The share of values of 4 KiB to 1 MiB. It is small, so that the measured levels stay steady. */
const LARGE_CHANCE = 0.002;
/** Enough to keep the rate while a write takes a fifth of a second. */
const WRITERS = 20;
const PODS_PER_WRITER = 100;
/** The share of writes that create an event, and of the others that delete a pod. */
const CHURN = 0.1;
const EVENT_TTL_SECONDS = 60;
/** A compaction keeps this many. A number instead of a time gives the database a steady size. */
const REVISIONS_KEPT = 5000;
const PAGE_KEYS = 500;
/** After this time, a watcher resumes on a new connection. */
const WATCH_MS = 20_000;

/** A step that the test repeats, and its period in ms. */
export type Loop = readonly [periodMs: number, step: () => Promise<unknown>];

/** An object as its writer knows it. The revision is 0 if the object does not exist. */
interface Cached {
  readonly key: string;
  revision: number;
}

const digest = (value: Uint8Array): string => hash("md5", value, "base64");

function entryOf({ key, value, modRevision, createRevision, version, lease }: KeyValue): Entry {
  return {
    key: utf8Text(key),
    value: version === 0 ? null : digest(value),
    revision: modRevision,
    details: [createRevision, version, lease].join(),
  };
}

/** Reads all keys of one member in pages. Revision 0 is the newest. */
export function list(member: Process, source: string, wanted = 0): Promise<Listing> {
  return ask(member, CALL_MS, async ({ kv }) => {
    const entries: Entry[] = [];
    for (let from = PREFIX, revision = wanted; ; from = `${entries.at(-1)!.key}\0`) {
      const page = await kv.range(from, { fromKey: true, limit: PAGE_KEYS, revision });
      revision ||= page.header.revision;
      entries.push(...page.kvs.map(entryOf));
      if (!page.more) return { source, revision, digest: digestOf(entries) };
    }
  });
}

/** Pods that change by compare-and-swap, events with leases, lists, watches and compactions. */
export class Load {
  readonly history = new History();
  readonly listings: Listing[] = [];
  /** The events of two watchers of the primary, and of one of the standby. */
  readonly watched: readonly Entry[][] = [[], [], []];
  /** The number of failed calls, by error code. */
  readonly errors = new Map<string, number>();
  compactions = 0;
  readonly #deployment: Deployment;
  readonly #prng: Prng;
  readonly #speed: number;
  readonly #client: Client;
  #names = 0;
  #compacted = 0;
  #lease = 0n;

  /** `speed` makes values larger, and periods and the number of keys smaller. */
  constructor(deployment: Deployment, prng: Prng, speed: number) {
    this.#deployment = deployment;
    this.#prng = prng;
    this.#speed = speed;
    this.#client = this.#connect(deployment.members);
  }

  /** Everything but the watches. A call may fail, because members are killed. */
  requestLoops(): Loop[] {
    const writers = Array.from({ length: WRITERS }, (): Loop => {
      const length = Math.ceil(PODS_PER_WRITER / this.#speed);
      const pods = Array.from({ length }, () => this.#newObject("pods"));
      return [(1000 * WRITERS) / WRITES_PER_SECOND, () => this.#change(pods)];
    });
    const ttl = Math.ceil(EVENT_TTL_SECONDS / this.#speed);
    const loops: Loop[] = [
      ...writers,
      [(1000 * ttl) / 4, async () => (this.#lease = (await this.#client.lease.grant(ttl)).id)],
      [5000, () => this.#listAnywhere()],
      [200, () => this.#compact()],
    ];
    const count = (error: unknown): void => {
      if (!(error instanceof EtcdError)) throw error;
      this.errors.set(error.code, (this.errors.get(error.code) ?? 0) + 1);
    };
    return loops.map(([periodMs, step]) => [periodMs, () => step().catch(count)]);
  }

  /** The watches, which end with `signal`. Any error of a watch fails the test. */
  watchLoops(signal: AbortSignal): Loop[] {
    const { members, standby } = this.#deployment;
    const sources = [members, members, [standby]];
    return this.watched.map((events, at) => [0, () => this.#watch(sources[at]!, events, signal)]);
  }

  /** Waits until every watcher has `revision`. */
  async watchersReach(revision: number): Promise<void> {
    await waitFor(`event of revision ${revision}`, async () => this.#watchedRevision() >= revision);
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }

  #connect(members: readonly Process[]): Client {
    const first = this.#prng.below(members.length);
    const endpoints = members.map((_, at) => members[(first + at) % members.length]!.endpoint);
    return new Client({ endpoints, tls: this.#deployment.userTls, timeoutMs: CALL_MS });
  }

  /** No name is used twice, so a member that keeps a trace of deleted keys grows. */
  #newObject(kind: string): Cached {
    return { key: `${PREFIX}${kind}/${this.#prng.below(50)}/${this.#names++}`, revision: 0 };
  }

  #announce(puts: Write["puts"], deletes: Write["deletes"]): Write {
    const write = { puts, deletes, ackRevision: 0, foundRevision: 0 };
    this.history.invoked(write);
    return write;
  }

  async #change(pods: Cached[]): Promise<void> {
    const isLarge = this.#prng.chance(LARGE_CHANCE);
    const bytes = isLarge ? largeSize(this.#prng) : Math.round(VALUE_BYTES * this.#speed);
    const value = new Uint8Array(bytes);
    this.#prng.fill(value);
    if (this.#lease !== 0n && this.#prng.chance(CHURN)) {
      const event = this.#newObject("events");
      // The end of the lease deletes the key.
      this.#announce([], [event.key]);
      return this.#swap(event, value, this.#lease);
    }
    const at = this.#prng.below(pods.length);
    const pod = pods[at]!;
    await this.#swap(pod, pod.revision > 0 && this.#prng.chance(CHURN) ? null : value);
    if (pod.revision === 0) pods[at] = this.#newObject("pods");
  }

  /** Writes the object if its cached revision is current. A null value deletes it. */
  async #swap(object: Cached, value: Uint8Array | null, lease = 0n): Promise<void> {
    const { key } = object;
    const write =
      value === null
        ? this.#announce([], [key])
        : this.#announce([{ key, value: digest(value) }], []);
    const { header, responses } = await this.#client.kv
      .txn()
      .if(compare.modRevision(key, "=", object.revision))
      .then(value === null ? ops.delete(key) : ops.put(key, value, { lease }))
      .else(ops.get(key))
      .commit();
    if (responses[0]?.kind === "range") {
      object.revision = responses[0].result.kvs[0]?.modRevision ?? 0;
      return;
    }
    this.history.acked(write, header.revision, true);
    object.revision = value === null ? 0 : header.revision;
  }

  async #listAnywhere(): Promise<void> {
    const { members, standby } = this.#deployment;
    const member = this.#prng.pick([...members, standby].filter(({ child }) => child !== null));
    this.listings.push(await list(member, member === standby ? "the standby" : member.id));
  }

  #watchedRevision(): number {
    return Math.min(...this.watched.map((events) => events.at(-1)?.revision ?? 0));
  }

  /** Stays behind the slowest watcher, so that no compaction can excuse a missing event. */
  async #compact(): Promise<void> {
    const kept = Math.ceil(REVISIONS_KEPT / this.#speed);
    const revision = this.#watchedRevision() - kept;
    if (revision < this.#compacted + kept) return;
    await this.#deployment.root.kv.compact(revision);
    this.#compacted = revision;
    this.compactions += 1;
  }

  async #watch(members: readonly Process[], events: Entry[], end: AbortSignal): Promise<void> {
    const client = this.#connect(members);
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), WATCH_MS);
    const signal = AbortSignal.any([end, timeout.signal]);
    const startRevision = (events.at(-1)?.revision ?? 0) + 1;
    try {
      const options = { prefix: true, prevKv: true, startRevision, signal };
      for await (const batch of client.watch(PREFIX, options)) {
        for (const { kv } of batch.events) events.push(entryOf(kv));
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
      client.close();
    }
  }
}
