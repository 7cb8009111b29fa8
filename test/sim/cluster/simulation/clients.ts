import type { Prng } from "../../../../src/base/prng.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import {
  type Compare,
  createCompactionRequest,
  createCompare,
  createDeleteRangeRequest,
  createPutRequest,
  createRangeRequest,
  createTxnRequest,
  decodeCompactionResponse,
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodePutRequestToBytes,
  encodeRangeRequestToBytes,
  encodeTxnRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import { type Draw, mix } from "../../../../src/sim/workload/timeline.ts";
import type { VirtualClock } from "../../../../src/sim/world/clock.ts";
import type { Tally } from "../../seeds/tally.ts";
import type { Outcome } from "../../sim-member.ts";
import { LARGE_BYTES_MAX, largeSize, padText, PAIRED_BYTES_MAX } from "../../../value-sizes.ts";
import type { Calls } from "./calls.ts";
import type { HistoryChecker, Write } from "./history-checker.ts";
import { type Change, isRange, type Keys, text } from "./keys.ts";

const KEYS = 9;
/**
 * Upper limits for the size of values. Most are small; some exceed a sector of the log, and a few
 * exceed several pages of the database.
 */
const VALUE_BYTES_MAX = [200, 200, 200, 2000, 2000, 20_000] as const;
/** The share of writes of 4 KiB to 1 MiB: a few in each run, as every list returns them again. */
const LARGE_CHANCE = 0.005;
const PAUSE_MS = 90;
/** A steady client's deadline outlasts every fault. */
const STEADY_DEADLINE_MS = 60_000;
/** The longest gap between steady gets. Each member gets several while a leader is replaced. */
const STEADY_GET_GAP_MS = 30;
const STEADY_GET_DEADLINE_MS = 2000;
/**
 * Number of writes and of readers in a rush, in which many clients use one key at the same time.
 */
const RUSH_WRITES = 12;
const RUSH_READERS = 5;
/** Longest pause of a reader in a rush, in ms. */
const RUSH_GAP_MS = 1;
/** How many revisions reads and compactions go back at most. */
const PAST_REVISIONS = 40;
/** The range of all keys, including those with leases. */
const ALL = ["k", "m"] as const;

const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

/** A request, and functions that take its answer. */
interface Request {
  readonly kind: string;
  readonly method: string;
  readonly bytes: Uint8Array;
  readonly take: (reply: Uint8Array) => void;
  readonly refused?: (error: string) => void;
}

/** What all clients of a cluster simulation share. */
export interface ClientContext {
  readonly clock: VirtualClock;
  readonly calls: Calls;
  readonly checker: HistoryChecker;
  readonly prng: Prng;
  readonly tally: Tally;
}

/** Clients that read and write keys all the time. Each makes one request after another. */
export class Clients {
  readonly #clock: VirtualClock;
  readonly #calls: Calls;
  readonly #checker: HistoryChecker;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #draw: Draw<Request>;
  /** For each key, the revision of its last known change. */
  readonly #seen = new Map<string, number>();
  #written = 0;
  #isOver = false;
  /** Number of requests that were not answered yet. */
  busy = 0;
  readonly #next = (isDone: boolean): void => this.#goOn(isDone);

  constructor({ clock, calls, checker, prng, tally }: ClientContext) {
    this.#clock = clock;
    this.#calls = calls;
    this.#checker = checker;
    this.#prng = prng;
    this.#tally = tally;
    this.#draw = mix<Request>(
      [30, () => this.#put()],
      [10, () => this.#create()],
      [10, () => this.#swap()],
      [8, () => this.#delete()],
      [25, () => this.#read("read", 0)],
      [8, () => this.#read("read stale", 0)],
      [7, () => this.#read("read the past", this.#past())],
      [2, () => this.#compact()],
    );
  }

  start(count: number): void {
    for (let at = 0; at < count; at += 1) this.#live();
  }

  /** Starts a client that makes requests at a steady rate, also while earlier ones wait. */
  startSteady(): void {
    if (this.#isOver) return;
    this.#ask(this.#draw(this.#prng), () => {}, STEADY_DEADLINE_MS);
    this.#clock.startTimer((PAUSE_MS / 2) * this.#prng.float(), () => this.startSteady());
  }

  /** Starts a client that gets single keys at a high rate, also while earlier gets wait. */
  startSteadyGets(): void {
    if (this.#isOver) return;
    const key = this.#key();
    this.#ask(this.#read("get", 0, [key, `${key}\0`]), () => {}, STEADY_GET_DEADLINE_MS);
    this.#clock.startTimer(STEADY_GET_GAP_MS * this.#prng.float(), () => this.startSteadyGets());
  }

  /** Stops making requests. Answers that are in flight still count. */
  stop(): void {
    this.#isOver = true;
  }

  /** Writes one key several times in quick succession, while others read it through all members. */
  rush(readsMax = Infinity): void {
    let reads = 0;
    const key = this.#key();
    let left = RUSH_WRITES;
    const write = (): void => {
      left -= 1;
      if (left >= 0 && !this.#isOver) this.#ask(this.#put(key), write);
    };
    const read = (): void => {
      reads += 1;
      if (left < 0 || reads > readsMax || this.#isOver) return;
      this.#ask(this.#read("get", 0, [key, `${key}\0`]), () => {
        this.#clock.startTimer(RUSH_GAP_MS * this.#prng.float(), read);
      });
    };
    write();
    for (let reader = 0; reader < RUSH_READERS; reader += 1) read();
  }

  #live(): void {
    if (!this.#isOver) this.#ask(this.#draw(this.#prng), this.#next);
  }

  #ask(
    { kind, method, bytes, take, refused }: Request,
    next: (isDone: boolean) => void,
    deadlineMs?: number,
  ): void {
    this.busy += 1;
    const done = (outcome: Outcome | null): void => {
      this.busy -= 1;
      if (outcome?.ok === true) {
        take(outcome.message);
        this.#tally.count(kind);
      } else if (outcome !== null) refused?.(outcome.text);
      next(outcome?.ok === true);
    };
    this.#calls.ask(method, bytes, done, deadlineMs);
  }

  #goOn(isDone: boolean): void {
    // Sometimes read right after a write: every member must return it, even if it has not applied
    // it yet.
    if (isDone && this.#prng.chance(0.3)) this.#ask(this.#read("read", 0), this.#next);
    else this.#clock.startTimer(PAUSE_MS * (0.5 + this.#prng.float()), () => this.#live());
  }

  #key(): string {
    return `k${this.#prng.below(KEYS)}`;
  }

  /** A new name for a write, and a function that makes values from it. */
  #name(largeBytesMax = LARGE_BYTES_MAX): {
    readonly name: string;
    readonly value: (at: string) => string;
  } {
    this.#written += 1;
    const name = String(this.#written);
    const prng = this.#prng;
    if (prng.chance(LARGE_CHANCE)) {
      const largeBytes = largeSize(prng, largeBytesMax);
      return { name, value: (at) => padText(`${name}-${at}`, largeBytes) };
    }
    const bytes = prng.below(VALUE_BYTES_MAX[prng.below(VALUE_BYTES_MAX.length)]!);
    return { name, value: (at) => `${name}-${at}`.padEnd(bytes, "x") };
  }

  #put(key = this.#key()): Request {
    const { name, value } = this.#name();
    const change = { key, value: value(""), lease: 0n };
    const write = this.#checker.began(name, () => [change]);
    const put = { ...createPutRequest(), key: utf8(change.key), value: utf8(change.value) };
    const take = (reply: Uint8Array): void => {
      const { revision } = decodePutResponse(reply, 0, reply.length).header!;
      this.#checker.wrote(write, revision, true);
      this.#seen.set(change.key, revision);
    };
    return { kind: "put", method: "Put", bytes: encodePutRequestToBytes(put), take };
  }

  /** Creates two keys at once, unless the first exists. */
  #create(): Request {
    const { name, value } = this.#name(PAIRED_BYTES_MAX);
    const key = this.#key();
    const changes = [
      { key, value: value("a"), lease: 0n },
      { key: `${key}b`, value: value("b"), lease: 0n },
    ];
    const write = this.#checker.began(name, (before) => (before.has(key) ? [] : changes));
    const isAbsent = { target: 0, targetUnion: { case: "version" as const, value: 0 } };
    return this.#transact("create", write, changes, {
      ...createCompare(),
      key: utf8(key),
      ...isAbsent,
    });
  }

  /** Writes a key if it was not changed since it was last seen. */
  #swap(): Request {
    const { name, value } = this.#name();
    const key = this.#key();
    const seen = this.#seen.get(key) ?? 0;
    const changes = [{ key, value: value(""), lease: 0n }];
    const isSeen = (before: Keys): boolean => (before.get(key)?.modRevision ?? 0) === seen;
    const write = this.#checker.began(name, (before) => (isSeen(before) ? changes : []));
    const compared = { target: 2, targetUnion: { case: "modRevision" as const, value: seen } };
    return this.#transact("swap", write, changes, {
      ...createCompare(),
      key: utf8(key),
      ...compared,
    });
  }

  /** A transaction that writes `changes` if `compare` holds, and otherwise reads the key. */
  #transact(kind: string, write: Write, changes: readonly Change[], compare: Compare): Request {
    const key = text(compare.key);
    const success = changes.map((change) => ({
      request: {
        case: "requestPut" as const,
        value: { ...createPutRequest(), key: utf8(change.key), value: utf8(change.value!) },
      },
    }));
    const range = { ...createRangeRequest(), key: compare.key };
    const failure = [{ request: { case: "requestRange" as const, value: range } }];
    const request = { ...createTxnRequest(), compare: [compare], success, failure };
    const take = (reply: Uint8Array): void => {
      const { header, succeeded, responses } = decodeTxnResponse(reply, 0, reply.length);
      const { revision } = header!;
      this.#checker.wrote(write, revision, succeeded);
      const response = responses[0]?.response;
      if (response === undefined) this.#checker.problems.push("a transaction without answers");
      if (succeeded) this.#seen.set(key, revision);
      else if (response?.case === "responseRange") {
        const { kvs } = response.value;
        const holds = (keys: Keys): boolean => isRange(kvs, keys, [key, `${key}\0`]);
        this.#checker.saw(write.floor, revision, `a transaction read ${key}`, holds);
        this.#seen.set(key, kvs[0]?.modRevision ?? 0);
      }
    };
    return { kind, method: "Txn", bytes: encodeTxnRequestToBytes(request), take };
  }

  /** Deletes one key or several. */
  #delete(): Request {
    const key = this.#key();
    const end = this.#prng.below(3) === 0 ? `k${this.#prng.below(KEYS)}c` : `${key}\0`;
    const write = this.#checker.began(null, (before) => {
      const gone = [...before.keys()].filter((each) => each >= key && each < end).toSorted();
      return gone.map((each) => ({ key: each, value: null, lease: 0n }));
    });
    const request = { ...createDeleteRangeRequest(), key: utf8(key), rangeEnd: utf8(end) };
    const take = (reply: Uint8Array): void => {
      const { header, deleted } = decodeDeleteRangeResponse(reply, 0, reply.length);
      this.#checker.wrote(write, header!.revision, deleted > 0);
    };
    const bytes = encodeDeleteRangeRequestToBytes(request);
    return { kind: "delete", method: "DeleteRange", bytes, take };
  }

  #past(): number {
    return Math.max(1, this.#checker.shown - this.#prng.below(PAST_REVISIONS));
  }

  /**
   * Reads the keys in [from, end), at `revision` or, with 0, in the current state. A "get" names
   * its single key without an end: members answer those in batches, on a path of their own.
   */
  #read(kind: string, revision: number, [from, end]: readonly [string, string] = ALL): Request {
    const { shown: floor, ledger } = this.#checker;
    const serializable = kind === "read stale";
    const rangeEnd = utf8(kind === "get" ? "" : end);
    const range = { ...createRangeRequest(), key: utf8(from), rangeEnd };
    const bytes = encodeRangeRequestToBytes({ ...range, revision, serializable });
    const take = (reply: Uint8Array): void => {
      const { header, kvs } = decodeRangeResponse(reply, 0, reply.length);
      const now = header!.revision;
      const holds = (keys: Keys): boolean => isRange(kvs, keys, [from, end]);
      if (serializable) this.#checker.sawPast(now, "a stale read saw", holds);
      else if (revision === 0) this.#checker.saw(floor, now, "a read saw", holds);
      else {
        this.#checker.saw(floor, now, "a read of the past was answered", () => true);
        this.#checker.sawPast(revision, "a read of the past saw", holds);
      }
      for (const { key, modRevision } of kvs) this.#seen.set(text(key), modRevision);
    };
    const refused = (error: string): void => {
      const isFair =
        !error.includes("mvcc") || (error === COMPACTED && revision < ledger.compacted);
      if (!isFair) this.#checker.problems.push(`a read at ${revision} was refused: ${error}`);
    };
    return { kind, method: "Range", bytes, take, refused };
  }

  #compact(): Request {
    const revision = this.#past();
    const { ledger } = this.#checker;
    ledger.compacted = Math.max(ledger.compacted, revision);
    const physical = this.#prng.chance(0.5);
    const request = { ...createCompactionRequest(), revision, physical };
    const take = (reply: Uint8Array): void => {
      decodeCompactionResponse(reply, 0, reply.length);
    };
    const refused = (error: string): void => {
      if (!error.includes("future")) return;
      this.#checker.problems.push(`a compaction at ${revision} was refused: ${error}`);
    };
    return {
      kind: "compact",
      method: "Compact",
      bytes: encodeCompactionRequestToBytes(request),
      take,
      refused,
    };
  }
}
