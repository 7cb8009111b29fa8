import { joinBytes, copyOfSpan, newSpan } from "../../../src/base/span.ts";
import { compareBytes } from "../../../src/base/text.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { Routing } from "../../../src/shards/protocol/routing.ts";
import { GroupKeys, SUBS_PER_RANK } from "../../../src/shards/protocol/group-keys.ts";
import type { KvStore } from "../../../src/state/mvcc/store/store.ts";
import type { HistoryChecker } from "../cluster/simulation/history-checker.ts";

/** One change, as a shard has stored it. */
export interface Stored {
  readonly key: Uint8Array;
  readonly sub: number;
  readonly kind: "put" | "tombstone";
  readonly bytes: Uint8Array;
}

/** What the shards have stored at one revision, and when the first of them did. */
interface Executed {
  readonly atMs: number;
  readonly byGroup: Map<number, readonly Stored[]>;
}

/**
 * Sees every write of every replica as it is executed, and puts together the history of the whole
 * key space. It does not use the ledger, so a wrong numbering shows as a hole or a mixed revision.
 */
export class Executions {
  /** After `publish`: the changes of each revision, in etcd's order. */
  readonly history = new Map<number, readonly Stored[]>();
  readonly #revisions = new Map<number, Executed>();
  readonly #checker: HistoryChecker;
  readonly #routing: Routing;

  constructor(checker: HistoryChecker, routing: Routing) {
    this.#checker = checker;
    this.#routing = routing;
  }

  /** Observes all replicas of this process while `run` runs. */
  during<T>(nowMs: () => number, run: () => T): T {
    const { prototype } = GroupKeys;
    // oxlint-disable-next-line typescript/unbound-method
    const { put, execute, commit } = prototype;
    const saw = (store: KvStore, revision: number): void => this.#saw(store, revision, nowMs());
    prototype.put = function (request, revision) {
      put.call(this, request, revision);
      saw(this.store, revision);
    };
    prototype.execute = function* (plan, revision, isWanted) {
      const answer = yield* execute.call(this, plan, revision, isWanted);
      saw(this.store, revision);
      return answer;
    };
    prototype.commit = function* (resolution, isWanted) {
      const answer = yield* commit.call(this, resolution, isWanted);
      for (const { revision } of [resolution, ...resolution.ended]) saw(this.store, revision);
      return answer;
    };
    try {
      return run();
    } finally {
      Object.assign(prototype, { put, execute, commit });
    }
  }

  /** Gives the checker all revisions up to `last`. Every shard must have executed them. */
  publish(last: number): void {
    const checker = this.#checker;
    const beyond = [...this.#revisions.keys()].find((revision) => revision > last);
    if (beyond !== undefined) checker.problems.push(`${beyond} is stored, the last is ${last}`);
    for (let currentRevision = 2; currentRevision <= last; currentRevision += 1) {
      const executed = this.#revisions.get(currentRevision);
      if (executed === undefined) return void checker.problems.push(`${currentRevision} is a hole`);
      const changes = [...executed.byGroup.values()].flat();
      const rank = ({ sub }: Stored): number => Math.floor(sub / SUBS_PER_RANK);
      if (executed.byGroup.size > 1)
        changes.sort((a, b) => rank(a) - rank(b) || compareBytes(a.key, b.key));
      this.history.set(currentRevision, changes);
      // The placeholder of a barrier is stored, but is no event.
      const events = changes.filter(({ key }) => key.length > 0);
      if (events.length < changes.length) checker.ledger.placeholders.add(currentRevision);
      const readChange: KvStore["readChange"] = (_revision, sub, out) => {
        if (sub < events.length) Object.assign(out, newSpan(events[sub]!.bytes));
        return events[sub]?.kind ?? null;
      };
      checker.published("the shards", { currentRevision, readChange }, executed.atMs);
    }
  }

  #saw(store: KvStore, revision: number, atMs: number): void {
    const changes: Stored[] = [];
    const cursor = store.newChangeCursor();
    for (cursor.seek(revision, 0); cursor.next() && cursor.main === revision;) {
      const bytes = copyOfSpan(cursor.value);
      const { key } = decodeKeyValue(bytes, 0, bytes.length);
      changes.push({ key, bytes, sub: cursor.sub, kind: cursor.isTombstone ? "tombstone" : "put" });
    }
    if (changes.length === 0) return;
    const { key } = changes[0]!;
    const shard = key.length === 0 ? -1 : this.#routing.shardOf(key);
    const executed = this.#revisions.get(revision) ?? { atMs, byGroup: new Map() };
    const known: readonly Stored[] = executed.byGroup.get(shard) ?? changes;
    this.#revisions.set(revision, executed);
    executed.byGroup.set(shard, known);
    const [ours, theirs] = [changes, known].map((all) => joinBytes(all.map(({ bytes }) => bytes)));
    if (compareBytes(ours!, theirs!) === 0) return;
    this.#checker.problems.push(`replicas of shard ${shard} differ at ${revision}`);
  }
}
