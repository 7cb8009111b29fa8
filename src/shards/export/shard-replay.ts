// Brings a copy of one replica to the end of its log, and finds up to which revision it is whole.

import { inOneGo } from "../../base/sliced.ts";
import { compareBytes } from "../../base/text.ts";
import { Payload, TAG_BYTES } from "../../consensus/multi/context.ts";
import type { GroupLog } from "../../consensus/multi/log/group-log.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { indexing } from "../protocol/group-index.ts";
import { GroupState } from "../protocol/group-state.ts";
import type { OfflineDatabase } from "../store/offline-database.ts";
import type { LedgerView } from "./control-replay.ts";
import { type LogEnd, splitAtCommit } from "./logs.ts";
import type { StoppedMember } from "./stopped-member.ts";

/** One member's replica of a group. */
export interface Holder {
  readonly member: StoppedMember;
  readonly end: LogEnd;
}

/** What the control logs of all given members say. */
export interface Ledgers {
  /** The committed ledger of each member, oldest first. The last has the newest log. */
  readonly committed: readonly LedgerView[];
  /** The ledger at the end of the newest log. */
  readonly last: LedgerView;
  readonly compactRevision: number;
}

/** The result of a replay. */
export interface Reach {
  /** The replica has all its changes up to this revision. */
  readonly revision: number;
  /** The same, without entries that are not known to be committed. */
  readonly committedRevision: number;
  /** The replica's newest revision, which may be beyond a gap in other groups. */
  readonly newestRevision: number;
  /** The replica cannot give its keys as they were before this revision. */
  readonly compactRevision: number;
}

/**
 * The end of a log counts as committed, unless something shows that the group went on without this
 * replica. A later leader may then have replaced those entries, and their slots are other writes'.
 */
export class ShardReplay {
  readonly #holder: Holder;
  readonly #log: GroupLog;
  readonly #ledgers: Ledgers;
  readonly #database: OfflineDatabase;
  readonly #state: GroupState;

  constructor(holder: Holder, log: GroupLog, ledgers: Ledgers, hashSeed: number) {
    holder.member.installSnapshot(log);
    this.#holder = holder;
    this.#log = log;
    // A ledger from before a split knows nothing of its new groups.
    const committed = ledgers.committed.filter(({ counts }) => log.group in counts);
    this.#ledgers = { ...ledgers, committed };
    this.#database = holder.member.databaseOf(log.group);
    const { backend } = this.#database;
    this.#state = new GroupState(backend, inOneGo(indexing(backend, hashSeed)));
  }

  /** `holders` are all given replicas of the group. */
  run(holders: readonly Holder[]): Reach {
    const state = this.#state;
    const { group, live } = this.#log;
    const { committed, last } = this.#ledgers;
    const ledgers = this.#agreesWithLast() ? [...committed, last] : committed;
    const entries = splitAtCommit(live, holders);
    const before = this.#apply(entries.committed, ledgers);
    const after = this.#apply(entries.tail, ledgers);
    const { resolved, logged } = ledgers.at(-1)!.counts[group]!;
    const isBehind = state.progress.executed < resolved || state.progress.logged < logged;
    return {
      revision: isBehind || this.#holder.end.hasMissedLeader ? before : after,
      committedRevision: Math.min(before, committed.at(-1)!.revision),
      newestRevision: state.keys.store.currentRevision,
      compactRevision: state.keys.store.compactRevision,
    };
  }

  /** Returns the revision up to which the replica is then whole. */
  #apply(entries: readonly Entry[], ledgers: readonly LedgerView[]): number {
    const state = this.#state;
    for (const entry of entries) {
      const command = commandOf(entry);
      if (command === null || entry.index <= state.progress.index) continue;
      state.apply(command, entry.index);
      this.#database.commitIfLarge();
    }
    for (const ledger of ledgers) this.#execute(ledger);
    return Math.max(...ledgers.map((ledger) => this.#reachIn(ledger)));
  }

  #execute(ledger: LedgerView): void {
    const state = this.#state;
    state.advance([]);
    for (const resolution of this.#missingOf(ledger)) {
      const isCommit = resolution.steps.length > 0 || resolution.ended.length > 0;
      if (isCommit && !resolution.isBarrier && state.frozenSlot === 0) return;
      state.advance([resolution]);
      this.#database.commitIfLarge();
      if (state.progress.executed < resolution.slot) return;
    }
  }

  #reachIn(ledger: LedgerView): number {
    const { progress, keys } = this.#state;
    const { currentRevision } = keys.store;
    const { resolved, lastRevision, imported } = ledger.counts[this.#log.group]!;
    if (progress.executed < imported) return 0;
    if (progress.executed >= resolved) return ledger.revision;
    const missing = [...this.#missingOf(ledger)];
    if (missing[0]?.slot === progress.executed + 1) {
      const first = missing.find(({ revision }) => revision > 0);
      return first === undefined ? ledger.revision : first.revision - 1;
    }
    // The ledger has forgotten the next slot, which may have any revision after the replica's.
    if (lastRevision <= currentRevision) return ledger.revision;
    // A restored group does not store where the history of its snapshot was compacted.
    const { isRestored } = this.#holder.member;
    if (isRestored && currentRevision < this.#ledgers.compactRevision) return 0;
    return Math.max(FIRST_REVISION, Math.min(currentRevision, ledger.revision));
  }

  /** The resolutions in `ledger` that the replica has not executed, one for each slot. */
  *#missingOf(ledger: LedgerView): Generator<pb.Resolution, undefined> {
    for (const resolution of ledger.resolutions[this.#log.group]!) {
      const { slot, slots, revision } = resolution;
      const executed = Math.max(0, this.#state.progress.executed + 1 - slot);
      for (let at = executed; at < slots; at += 1) {
        yield { ...resolution, slot: slot + at, slots: 1, revision: revision && revision + at };
      }
    }
  }

  /**
   * Resolutions in a group's log are committed in the control group. Where they go beyond what the
   * control log knows to be committed, its end must have the same ones.
   */
  #agreesWithLast(): boolean {
    const { group, live } = this.#log;
    const { committed, last } = this.#ledgers;
    const { resolved } = committed.at(-1)!.counts[group]!;
    const logged = live.flatMap(resolutionsOf).filter(({ slot }) => slot > resolved);
    if (this.#state.progress.logged > resolved && logged[0]?.slot !== resolved + 1) return false;
    const bySlot = new Map(last.resolutions[group]!.map((each) => [each.slot, each]));
    return logged.every((theirs) => {
      const a = theirs;
      const b = bySlot.get(theirs.slot) ?? pb.createResolution();
      return compareBytes(pb.encodeResolutionToBytes(a), pb.encodeResolutionToBytes(b)) === 0;
    });
  }
}

/** The encoded Command of an entry; null for an entry of Raft's own. */
function commandOf({ type, data }: Entry): Uint8Array | null {
  const isCommand = type === EntryType.normal && data[TAG_BYTES - 1] === Payload.command;
  return isCommand ? data.subarray(TAG_BYTES) : null;
}

function resolutionsOf(entry: Entry): readonly pb.Resolution[] {
  const bytes = commandOf(entry);
  const command = bytes && pb.decodeCommand(bytes, 0, bytes.length).command;
  return command?.case === "resolutions" ? command.value.list : [];
}
