import { connect, type ClientHttp2Session } from "node:http2";
import { until } from "../../until.ts";
import { message, parse, type Value } from "../errors/proto-writer.ts";
import { watcherCounts } from "../watcher-counts.ts";
import { LiveCall, show } from "./live-call.ts";

/** A key that was won, by name and lease. `at` replaces its create revision in the request. */
export interface AcquiredKey {
  readonly name: string;
  readonly lease: bigint;
  readonly at?: bigint;
}

/**
 * One step of a program. Calls that have to wait go on in the background, one for each name and
 * lease.
 */
export type Step =
  | { readonly do: "lock"; readonly name: string; readonly lease: bigint }
  | { readonly do: "campaign"; readonly name: string; readonly lease: bigint; readonly to: string }
  | { readonly do: "cancel"; readonly name: string; readonly lease: bigint }
  | { readonly do: "unlock"; readonly key: string }
  | { readonly do: "proclaim"; readonly won: AcquiredKey; readonly to: string }
  | { readonly do: "resign"; readonly won: AcquiredKey }
  | { readonly do: "leader"; readonly name: string }
  | { readonly do: "observe"; readonly name: string }
  | { readonly do: "grant"; readonly lease: bigint }
  | { readonly do: "revoke"; readonly lease: bigint }
  | { readonly do: "put"; readonly key: string; readonly to: string }
  | { readonly do: "delete"; readonly key: string }
  | { readonly do: "compact" };

interface Key {
  readonly name: string;
  readonly created: bigint;
  readonly modified: bigint;
}

interface Waiting {
  readonly call: LiveCall;
  readonly prefix: string;
  readonly key: string;
  /** Create revision of its key; null until the key was seen. */
  created: bigint | null;
  isGivenUp: boolean;
}

const LOCK = "/v3lockpb.Lock";
const ELECTION = "/v3electionpb.Election";
const LEASE = "/etcdserverpb.Lease";
const KV = "/etcdserverpb.KV";
/** A server that does not reach the expected state within this time is stuck. */
const POLLING = { timeoutMs: 30_000, intervalMs: 1 };

/** One server, with the calls that are open on it and what they received. */
export class LockDriver {
  readonly #endpoint: string;
  readonly #isEtcd: boolean;
  readonly #session: ClientHttp2Session;
  readonly #waiting = new Map<string, Waiting>();
  readonly #observers = new Map<string, LiveCall>();
  /** All calls that may stay open. */
  readonly #longLived: LiveCall[] = [];

  /** `isEtcd`: the server has a watcher for each call that waits or observes. */
  constructor(endpoint: string, isEtcd: boolean) {
    this.#endpoint = endpoint;
    this.#isEtcd = isEtcd;
    this.#session = connect(`http://${endpoint}`);
    this.#session.on("error", () => {});
  }

  /**
   * Takes a step and waits until everything that must follow from it has happened. Returns all of
   * that as text.
   */
  async say(step: Step): Promise<string> {
    if (step.do === "compact") await until(() => this.#hasAllWatchers(), POLLING);
    const call = this.#begin(step);
    const said = call === null ? "" : await this.#end(call);
    const settled = await this.#settle();
    return [said, ...settled, show(this.#seen)].join("\n    ");
  }

  /**
   * True when the server has a watcher for each open call, and none lags behind. A compaction
   * before that would end some calls in etcd.
   */
  async #hasAllWatchers(): Promise<boolean> {
    const { all, behind } = await watcherCounts(this.#endpoint);
    const wanted = this.#longLived.filter((call) => !call.isOver).length;
    if (this.#isEtcd && all !== wanted) return false;
    return behind === 0;
  }

  /** Closes all calls and returns what the observers received. */
  close(): string[] {
    const seen = [...this.#observers].map(([name, call]) => `${name}: ${seenBy(call)}`);
    this.#session.destroy();
    return seen;
  }

  /**
   * Starts a call. Returns it when the step has to wait for its end, or null when it goes on in the
   * background.
   */
  #begin(step: Step): LiveCall | null {
    switch (step.do) {
      case "lock":
        return this.#wait(step, `${LOCK}/Lock`, message([1, step.name], [2, step.lease]));
      case "campaign": {
        const request = message([1, step.name], [2, step.lease], [3, step.to]);
        return this.#wait(step, `${ELECTION}/Campaign`, request);
      }
      case "cancel":
        this.#giveUp(this.#waiting.get(idOf(step)));
        return null;
      case "unlock":
        return this.#call(`${LOCK}/Unlock`, [1, step.key]);
      case "proclaim":
        return this.#call(`${ELECTION}/Proclaim`, [1, this.#won(step.won)], [2, step.to]);
      case "resign":
        return this.#call(`${ELECTION}/Resign`, [1, this.#won(step.won)]);
      case "leader":
        return this.#call(`${ELECTION}/Leader`, [1, step.name]);
      case "observe": {
        const call = this.#call(`${ELECTION}/Observe`, [1, step.name]);
        this.#longLived.push(call);
        this.#observers.set(step.name, call);
        return null;
      }
      case "grant":
        return this.#call(`${LEASE}/LeaseGrant`, [1, 500], [2, step.lease]);
      case "revoke":
        return this.#call(`${LEASE}/LeaseRevoke`, [1, step.lease]);
      case "put":
        return this.#call(`${KV}/Put`, [1, step.key], [2, step.to]);
      case "delete":
        return this.#call(`${KV}/DeleteRange`, [1, step.key]);
      case "compact":
        return this.#call(`${KV}/Compact`, [1, this.#revision]);
    }
  }

  /** All keys as of the last look, the answer that contained them, and its revision. */
  #keys: readonly Key[] = [];
  #seen: Uint8Array = new Uint8Array(0);
  #revision = 0n;

  #wait(step: { name: string; lease: bigint }, path: string, request: Uint8Array): null {
    // A waiter outlives its key. If a second call put that key again, etcd could have two holders,
    // and Skein differs on purpose (docs/concepts/leases.md#locks-and-elections). test/sim/lock
    // covers that case.
    if (this.#waiting.has(idOf(step))) return null;
    const prefix = `${step.name}/`;
    const key = prefix + step.lease.toString(16);
    const call = new LiveCall(this.#session, path, request);
    this.#longLived.push(call);
    this.#waiting.set(idOf(step), { call, prefix, key, created: null, isGivenUp: false });
    return null;
  }

  #won({ name, lease, at }: AcquiredKey): Uint8Array {
    const key = `${name}/${lease.toString(16)}`;
    const created = this.#keys.find((each) => each.name === key)?.created ?? 1n;
    return message([1, name], [2, key], [3, at ?? created], [4, lease]);
  }

  #call(path: string, ...fields: (readonly [number, Value])[]): LiveCall {
    return new LiveCall(this.#session, path, message(...fields));
  }

  async #end(call: LiveCall): Promise<string> {
    await until(() => call.isOver, POLLING);
    const isLock = call.path.startsWith(LOCK);
    return [...call.messages.map((each) => show(each, isLock)), call.status].join("; ");
  }

  /**
   * Waits until each call has either ended or must wait for another key, and the observers know the
   * leader. Returns the answers of the calls that have ended.
   */
  async #settle(): Promise<string[]> {
    const settled: string[] = [];
    const isStill = async (): Promise<boolean> => {
      await this.#look();
      let isNew = true;
      for (const [id, waiting] of this.#waiting) {
        // The key of a cancelled call is deleted a moment later.
        if (waiting.isGivenUp && this.#isThere(waiting)) return false;
        if (waiting.call.isOver) {
          this.#waiting.delete(id);
          settled.push(`${id}: ${await this.#answerOf(waiting)}`);
          // The call may have changed keys since the last look.
          isNew = false;
        } else if (!this.#mustWait(waiting)) return false;
      }
      return isNew && [...this.#observers].every(([name, call]) => this.#knowsLeader(name, call));
    };
    await until(isStill, POLLING);
    return settled.sort();
  }

  /** etcd tells a candidate whose key is gone that it leads. Skein must refuse it instead. */
  async #answerOf(waiting: Waiting): Promise<string> {
    const { call, created } = waiting;
    const hasWon = call.path.startsWith(ELECTION) && call.messages.length > 0;
    const hasLostKey = created !== null && !this.#isThere(waiting);
    return this.#isEtcd && hasWon && hasLostKey ? "code 2 election: not leader" : this.#end(call);
  }

  #giveUp(waiting: Waiting | undefined): void {
    if (waiting === undefined) return;
    waiting.isGivenUp = true;
    waiting.call.cancel();
  }

  #isThere({ key, created }: Waiting): boolean {
    return this.#keys.some((each) => each.name === key && each.created === created);
  }

  #mustWait(waiting: Waiting): boolean {
    const { prefix, key } = waiting;
    waiting.created ??= this.#keys.find(({ name }) => name === key)?.created ?? null;
    const { created } = waiting;
    if (created === null) return false;
    return this.#keys.some((each) => each.name.startsWith(prefix) && each.created < created);
  }

  #knowsLeader(name: string, { messages }: LiveCall): boolean {
    const candidates = this.#keys.filter((key) => key.name.startsWith(`${name}/`));
    if (candidates.length === 0) return true;
    const leader = candidates.reduce((a, b) => (b.created < a.created ? b : a));
    const kv = parse(messages.at(-1) ?? new Uint8Array(0)).get(2)?.[0] as Uint8Array | undefined;
    return kv !== undefined && parse(kv).get(3)?.[0] === leader.modified;
  }

  /** Reads all keys. */
  async #look(): Promise<void> {
    const all = Uint8Array.of(0);
    const call = this.#call(`${KV}/Range`, [1, all], [2, all]);
    await until(() => call.isOver, POLLING);
    this.#seen = call.messages[0]!;
    const fields = parse(this.#seen);
    this.#revision = parse(fields.get(1)![0] as Uint8Array).get(3)![0] as bigint;
    this.#keys = (fields.get(2) ?? []).map((bytes) => {
      const kv = parse(bytes as Uint8Array);
      const name = Buffer.from(kv.get(1)![0] as Uint8Array).toString("latin1");
      return { name, created: kv.get(2)![0] as bigint, modified: kv.get(3)![0] as bigint };
    });
  }
}

/**
 * What an observer received, as text. The revision in the first response about a leader is left
 * out, as it depends on when the observer looked.
 */
function seenBy({ messages }: LiveCall): string {
  let leader = "";
  const shown = messages.map((message) => {
    const kv = parse(parse(message).get(2)![0] as Uint8Array);
    const before = leader;
    leader = `${Buffer.from(kv.get(1)![0] as Uint8Array).toString("latin1")} ${kv.get(2)![0]}`;
    const text = show(message);
    return leader === before ? text : text.replace(/^at \d+/, "first");
  });
  return shown.join(" | ");
}

function idOf({ name, lease }: { readonly name: string; readonly lease: bigint }): string {
  return `${name} for ${lease}`;
}
