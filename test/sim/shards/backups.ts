// Follows the change stream under faults, and compares its replay with what the cluster executed.

import { copyOfSpan, newSpan } from "../../../src/base/span.ts";
import type { Replay } from "../../../src/offline/backup/replay.ts";
import { decodeHashKVResponse, type HashKVResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { ShardedKeySpace } from "../../../src/shards/api/sharded-key-space.ts";
import type { ApplyHook } from "../../../src/state/apply/results.ts";
import type { Stores } from "../../../src/state/apply/stores.ts";
import { allKeys } from "../../../src/state/mvcc/store/kv-store.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import type { ClusterWorld } from "../cluster/world.ts";
import type { Stored } from "./executions.ts";
import { Recording } from "./recording.ts";

const STEP_MS = 400;
/** In this share of its steps, the client leaves a stream that has not failed. */
const MOVE_SHARE = 0.25;
/** Restores to a random revision, for each recording. */
const RESTORES = 3;
/** No fault of the simulation justifies these errors. */
const WRONG: readonly Code[] = [Code.dataLoss, Code.failedPrecondition, Code.internal];

type History = ReadonlyMap<number, readonly Stored[]>;

/** A client that keeps a continuous backup through changing members. */
export class Backups {
  readonly #world: ClusterWorld;
  readonly #around: ClientContext;
  readonly #recordings: Recording[] = [];
  readonly #hashes: HashKVResponse[] = [];
  /** By log index: the control group's state before that entry. */
  readonly #states = new Map<number, string>();
  #current: Recording | null = null;

  constructor(world: ClusterWorld, around: ClientContext) {
    this.#world = world;
    this.#around = around;
  }

  /** Observes the members' control replicas until the result is disposed. */
  observeControl(): Disposable {
    const prototype = ShardedKeySpace.prototype as ApplyHook;
    const world = this.#world;
    const states = this.#states;
    // oxlint-disable-next-line typescript/unbound-method
    const { applyEntry } = prototype;
    prototype.applyEntry = function (entry, run) {
      for (const { member } of states.has(entry.index) ? [] : world.machines) {
        if (member?.host.isOpen !== true || member.replica.keySpace !== this) continue;
        states.set(entry.index, controlStateOf(member.replica));
      }
      return applyEntry.call(this, entry, run);
    };
    return { [Symbol.dispose]: () => void (prototype.applyEntry = applyEntry) };
  }

  start(): void {
    const { clock, prng, tally, checker } = this.#around;
    clock.startTimer(prng.below(2 * STEP_MS), () => this.start());
    const { member } = this.#world.machines[prng.below(this.#world.machines.length)]!;
    const failure = this.#current?.failure;
    if (failure && WRONG.includes(failure.code)) checker.problems.push(failure.text);
    if (failure?.code === Code.outOfRange) this.#current = null;
    if (member === null) return;
    if (this.#current === null) {
      const begun = (recording: Recording): void => {
        if (this.#current !== null) return;
        this.#recordings.push((this.#current = recording));
        recording.attach(member);
        tally.count("backup begun");
      };
      member.process.complete(() => Recording.begin(member, begun));
    } else if (failure || prng.chance(MOVE_SHARE)) {
      this.#current.attach(member);
      this.#askForHash();
      tally.count("backup continued");
    }
  }

  /** True if the newest recording has the entry `index`. */
  has(index: number): boolean {
    return (this.#current?.position.index ?? 0) >= index;
  }

  check(history: History): void {
    const { prng, tally, checker } = this.#around;
    for (const recording of this.#recordings) {
      const first = recording.seed.header!.revision;
      const hashes = new Set(this.#hashes);
      const whole = recording.restore(Infinity, (index, replay) => {
        const found = controlStateOf(replay);
        const wanted = this.#states.get(index);
        if (found !== (wanted ?? found)) {
          checker.problems.push(`before entry ${index}, the backup has ${found}, not ${wanted}`);
        }
        for (const each of hashes) {
          if (each.hashRevision !== replay.store.currentRevision) continue;
          hashes.delete(each);
          tally.count("backup hashed");
          if (replay.keyHash(each.hashRevision) === each.hash) continue;
          checker.problems.push(`the backup has another hash at ${each.hashRevision}`);
        }
      });
      const last = whole.store.currentRevision;
      checker.problems.push(...problemsOf(whole, history, first, last));
      for (let at = 0; at < RESTORES; at += 1) {
        const goal = first + prng.below(last - first + 1);
        checker.problems.push(...problemsOf(recording.restore(goal), history, first, goal));
        tally.count("backup restored");
      }
    }
  }

  #askForHash(): void {
    this.#around.calls.ask("skeinpb.Shards/KeyHash", new Uint8Array(0), (outcome) => {
      if (outcome?.ok !== true) return;
      this.#hashes.push(decodeHashKVResponse(outcome.message, 0, outcome.message.length));
    });
  }
}

/** The revision, the compaction point and the leases. */
export function controlStateOf({ store, lessor }: Pick<Stores, "store" | "lessor">): string {
  const leases = Array.from(lessor.slots(), (slot) => String(lessor.idOf(slot))).sort();
  return `${store.currentRevision} compacted ${store.compactRevision} leases ${leases.join()}`;
}

/** A restore must have each change after its snapshot at `first`, and the keys of `goal`. */
function* problemsOf(
  { store, lessor }: Replay,
  history: History,
  first: number,
  goal: number,
): Generator<string, void, void> {
  const name = `the restore from ${first} to ${goal}`;
  if (store.currentRevision !== goal) return yield `${name} is at ${store.currentRevision}`;
  const wanted: string[] = [];
  const values = new Map<string, string>();
  for (let revision = 2; revision <= goal; revision += 1) {
    for (const [sub, { kind, key, bytes }] of (history.get(revision) ?? []).entries()) {
      if (revision > first) wanted.push(`${revision} ${sub} ${kind !== "put"} ${hex(bytes)}`);
      if (kind === "put") values.set(hex(key), hex(bytes));
      else values.delete(hex(key));
    }
  }
  const found: string[] = [];
  const changes = store.newChangeCursor();
  for (changes.seek(first + 1, 0); changes.next();) {
    const { main, sub, isTombstone, value } = changes;
    found.push(`${main} ${sub} ${isTombstone} ${hex(copyOfSpan(value))}`);
  }
  if (String(found) !== String(wanted)) yield `${name} has another history`;
  if (store.keyCount !== values.size) yield `${name} has ${store.keyCount} of ${values.size} keys`;
  const keys = store.newCursor();
  const stored = newSpan();
  for (keys.open(allKeys(), goal); keys.next() && store.readKeyValue(keys, stored);) {
    const { key, lease } = decodeKeyValue(stored.bytes, stored.start, stored.end);
    if (values.get(hex(key)) !== hex(copyOfSpan(stored))) yield `${name} has another value`;
    if (lease !== 0n && !lessor.has(lease)) yield `${name} lacks the lease ${lease}`;
  }
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
