import assert from "node:assert/strict";
import { ByteWriter } from "../../../src/base/byte-writer.ts";
import type { SimPlatform } from "../../../src/sim/cluster/machine.ts";
import { Queue } from "../../../src/base/queue.ts";
import { decodeConfChange } from "../../../src/raft/conf-change-codec.ts";
import { impliedCommit } from "../../../src/raft/log/implied-commit.ts";
import { MemoryStorage } from "../../../src/raft/log/memory-storage.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import type { ReadState } from "../../../src/raft/output/ready.ts";
import { RawNode } from "../../../src/raft/raw-node.ts";
import { PacingCheck } from "../../../src/raft/testing/pacing-check.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  type HardState,
  type Snapshot,
  StateType,
} from "../../../src/raft/types.ts";
import { SlabCopier } from "../../../src/sim/world/slab-copier.ts";
import type { Tally } from "../seeds/tally.ts";
import { decodeMessage, encodeMessage, idOf, numberOf } from "./codec.ts";
import { LogFile } from "./log-file.ts";
import { Transport, receiveOn } from "./transport.ts";
import { ReadyLoop, type Writes } from "./ready-loop.ts";
import { Registers } from "./registers.ts";
import { Requests } from "./requests.ts";
import { CLIENT_PORT, PEER_PORT, type Tuning } from "./tuning.ts";

/** The id of a member, and the group it starts with. */
export interface MemberOptions {
  readonly id: number;
  /** Voters of a new group; empty for a member that joins an existing one. */
  readonly voters: readonly bigint[];
  readonly tuning: Tuning;
  readonly tally: Tally;
  /** Called in each step in which anything may change in the member. */
  readonly onChange: () => void;
}

/**
 * A snapshot is reported as received after this many ticks, because the sender gets no answer to
 * it.
 */
const SNAPSHOT_TICKS = 5;

const HOSTS: readonly string[] = Array.from({ length: 256 }, (_, id) => `m${id}`);

/** Name of the host of member `id`. */
export function hostOf(id: bigint | number): string {
  return HOSTS[typeof id === "number" ? id : numberOf(id)]!;
}

/**
 * Storage that sends the current state as a snapshot, not the one of the last compaction. A member
 * that has joined since then is not part of the older one and would always refuse it.
 */
class NewestState extends MemoryStorage {
  readonly #state: () => Snapshot;

  constructor(state: () => Snapshot) {
    super();
    this.#state = state;
  }

  override snapshot(): Snapshot {
    return this.#state();
  }
}

/** A batch of committed entries. */
interface ApplyWork {
  readonly apply: () => void;
  /** The disk must have the entries up to this index before the batch is applied. */
  readonly neededIndex: number;
}

/** A minimal member: the Raft core with a log, registers, connections and a timer. */
export class Member {
  readonly node: RawNode;
  readonly registers = new Registers();
  /** The membership after the last applied entry. */
  confState: ConfState;
  readonly #onChange: () => void;
  readonly #outside: SimPlatform;
  readonly #tuning: Tuning;
  readonly #tally: Tally;
  readonly #storage = new NewestState(() => this.#state());
  readonly #log: LogFile;
  readonly #loop: ReadyLoop;
  readonly #requests: Requests;
  readonly #peers: Transport;
  readonly #out = new ByteWriter();
  readonly #copier = new SlabCopier();
  #isCompacting = false;
  #isCollecting = false;
  readonly #applying = new Queue<ApplyWork>();
  /** Work that waits until the disk has the entry at an index. */
  #waitingForDisk: { readonly index: number; readonly action: () => void }[] = [];
  /** The term of the last applied entry. The log on disk may not have that entry yet. */
  #appliedTerm: number;
  /** Index of the last snapshot that was received from a leader. */
  restoredIndex = 0;

  constructor(outside: SimPlatform, { id, voters, tuning, tally, onChange }: MemberOptions) {
    this.#onChange = onChange;
    this.#outside = outside;
    this.#tuning = tuning;
    this.#tally = tally;
    this.#log = new LogFile(outside.disk, firstSnapshot(voters), tuning);
    const { snapshot, hardState, entries } = this.#log.kept;
    this.confState = snapshot.metadata.confState;
    if (snapshot.metadata.index > 0) this.#storage.applySnapshot(snapshot);
    this.registers.load(snapshot.data);
    this.#appliedTerm = snapshot.metadata.term;
    this.#storage.append(entries);
    const commit = Math.max(hardState.commit, impliedCommit(entries));
    this.#storage.setHardState({ ...hardState, commit });
    this.node = new RawNode({
      ...tuning.switches,
      electionTicks: tuning.electionTicks,
      inflightMessagesMax: tuning.inflightMessagesMax,
      bytesPerMessageMax: tuning.bytesPerMessageMax,
      id: idOf(id),
      storage: this.#storage,
      applied: snapshot.metadata.index,
      random: (bound) => outside.random.uint32() % bound,
    });
    if (tuning.switches.pacesRepetitions) {
      new PacingCheck(() => tally.count("paced repetitions")).observe(this.node);
    }
    const handlers = {
      persist: this.#persist,
      apply: this.#apply,
      send: this.#send,
      read: this.#read,
    };
    this.#loop = new ReadyLoop(this.node, handlers, tuning.switches.asyncStorageWrites ?? false);
    this.#requests = new Requests(this.node, this.registers, outside);
    this.#peers = new Transport(outside, PEER_PORT, () => {});
    this.#listen();
    this.#armTick();
  }

  /** The term and vote on disk, which a crash cannot undo. */
  get durableState(): HardState {
    return this.#storage.initialState().hardState;
  }

  /** True if this member has applied an entry that a crash would take from its log. */
  get isAheadOfDisk(): boolean {
    return !this.isDurable(this.registers.applied, this.#appliedTerm);
  }

  /** Whether this member would vote for `other`, by the logs that both have on disk. */
  wouldElect(other: Member): boolean {
    const own = this.#storage;
    const its = other.#storage;
    const last = own.lastIndex();
    const itsLast = its.lastIndex();
    const term = own.term(last);
    const itsTerm = its.term(itsLast);
    return itsTerm > term || (itsTerm === term && itsLast >= last);
  }

  /** True when the disk has the entry, or a snapshot that includes it. */
  isDurable(index: number, term: number): boolean {
    return index < this.#storage.firstIndex() || this.#storage.term(index) === term;
  }

  /** Runs `action` on this member's event loop, and processes the output of the core. */
  call(action: (node: RawNode) => void): void {
    this.#outside.clock.defer(() => {
      action(this.node);
      this.#work();
    });
  }

  /** If this member leads, sends member `to` a snapshot that the core did not ask for. */
  sendSnapshot(to: bigint): void {
    const { id, term, state } = this.node.core;
    if (state !== StateType.leader || to === id) return;
    const message = new Message(MessageType.snap, to);
    message.from = id;
    message.term = term;
    message.snapshot = this.#state();
    this.node.reportSnapshotStarted(to, message.snapshot.metadata.index);
    this.#send([message]);
  }

  #listen(): void {
    const { network } = this.#outside;
    receiveOn(network, PEER_PORT, (bytes) => {
      const message = decodeMessage(bytes);
      if (this.#tuning.hasDriverCalls) this.node.dropCommittedPrefix(message);
      const hadRoundlessRead = this.node.core.reads.needsRound;
      this.node.step(message);
      if (hadRoundlessRead && message.type === MessageType.readIndex) {
        this.#tally.count("shared read rounds");
      }
      this.#work();
    });
    receiveOn(network, CLIENT_PORT, (bytes, answer) => {
      this.#requests.receive(bytes, answer);
      this.#work();
    });
  }

  /**
   * Processes all input. A busy member first collects what arrives within one event-loop iteration.
   */
  #work(): void {
    this.#onChange();
    const { iterationMs } = this.#tuning;
    if (iterationMs === 0) {
      this.#requests.handOver();
      return this.#loop.work();
    }
    if (this.#isCollecting) return;
    this.#isCollecting = true;
    this.#outside.clock.startTimer(iterationMs, () => {
      this.#isCollecting = false;
      this.#onChange();
      this.#requests.handOver();
      this.#loop.work();
    });
  }

  /**
   * At most one tick per event-loop iteration, and after everything that has already arrived.
   * Otherwise a member that stood still would take its own pause for one of its leader.
   */
  #armTick(): void {
    const { clock } = this.#outside;
    clock.startTimer(this.#tuning.tickMs, () => {
      clock.defer(() => {
        this.node.tick();
        this.#requests.forgetOld();
        if (this.node.hasReady()) this.#work();
        this.#armTick();
      });
    });
  }

  readonly #read = (reads: readonly ReadState[]): void => {
    if (reads.length > 0 && this.node.core.isLearner) this.#tally.count("reads at learners");
    this.#requests.confirmed(reads);
  };

  readonly #send = (messages: readonly Message[]): void => {
    for (const message of messages) {
      const { to, type } = message;
      const out = this.#out;
      encodeMessage(out, message);
      const isSent = this.#peers.send(hostOf(to), this.#copier.copy(out.bytes, 0, out.length));
      if (type === MessageType.snap) this.#reportSnapshot(to);
      else if (!isSent && type === MessageType.app) this.node.reportUnreachable(to);
    }
  };

  #reportSnapshot(to: bigint): void {
    this.#outside.clock.startTimer(SNAPSHOT_TICKS * this.#tuning.tickMs, () => {
      this.node.reportSnapshot(to, false);
      this.#work();
    });
  }

  readonly #persist = (writes: Writes, done: () => void): void => {
    const { hardState, entries, snapshot, mustSync } = writes;
    const isNothing = hardState === null && entries.length === 0 && snapshot === null;
    if (isNothing && !this.#tuning.switches.asyncStorageWrites) return done();
    if (snapshot !== null) {
      assert(hardState !== null, "a snapshot moves the commit index");
      this.#log.restore(snapshot, hardState, () => this.#restore(snapshot));
    }
    this.#log.append(hardState, entries, mustSync, () => {
      this.#onChange();
      if (hardState !== null) this.#storage.setHardState(hardState);
      this.#storage.append(entries);
      done();
      const waiting = this.#waitingForDisk;
      this.#waitingForDisk = [];
      for (const { index, action } of waiting) this.#whenStored(index, action);
    });
  };

  /** Calls `action` as soon as the disk has the log up to `index`. */
  #whenStored(index: number, action: () => void): void {
    const { log } = this.node.core;
    if (index <= log.stableIndex) action();
    else this.#waitingForDisk.push({ index, action });
  }

  #restore(snapshot: Snapshot): void {
    this.#storage.applySnapshot(snapshot);
    this.confState = snapshot.metadata.confState;
    this.registers.load(snapshot.data);
    this.#appliedTerm = snapshot.metadata.term;
    this.restoredIndex = snapshot.metadata.index;
  }

  readonly #apply = (entries: readonly Entry[], done: () => void): void => {
    const work = (): void => {
      this.#onChange();
      for (const entry of entries) this.#applyEntry(entry);
      done();
      this.#requests.applied();
      this.#compactLater();
    };
    const { asyncStorageWrites } = this.#tuning.switches;
    const { applyMs } = this.#tuning;
    if (entries.length === 0 || (applyMs === 0 && !asyncStorageWrites)) return work();
    // The rule of `DurableLog.mayApply`: a change of membership always waits for the disk.
    const { appliesUnsynced } = this.#tuning;
    const held = entries.findLast(({ type }) => type !== EntryType.normal || !appliesUnsynced);
    const neededIndex = asyncStorageWrites ? (held?.index ?? 0) : 0;
    if (neededIndex > this.node.core.log.stableIndex)
      this.#tally.count("applies held for the disk");
    this.#applying.push({ apply: work, neededIndex });
    if (this.#applying.size === 1) this.#applyNext();
  };

  /** Applies one batch after another, each with a delay. */
  #applyNext(): void {
    const { clock, random } = this.#outside;
    const work = this.#applying.peek();
    if (work === undefined) return;
    clock.startTimer((this.#tuning.applyMs * random.uint32()) / 2 ** 32, () => {
      this.#whenStored(work.neededIndex, () => {
        work.apply();
        this.#applying.shift();
        this.#applyNext();
      });
    });
  }

  #applyEntry(entry: Entry): void {
    // A snapshot that was received meanwhile already includes these entries.
    if (entry.index <= this.#coveredIndex()) return;
    assert.equal(entry.index, this.registers.applied + 1, "applied in order, each once");
    // The core may ask for a snapshot during this call, so the applied index advances after it.
    if (entry.type !== EntryType.normal)
      this.confState = this.node.applyConfChange(decodeConfChange(entry));
    const result = this.registers.apply(entry);
    this.#appliedTerm = entry.term;
    if (result !== null) this.#requests.commandApplied(result.command, result.outcome);
  }

  /**
   * Index up to which snapshots cover the entries. One that was received but not restored yet also
   * counts, as the core already uses its membership.
   */
  #coveredIndex(): number {
    const received = this.node.core.log.unstable.snapshot?.metadata.index ?? 0;
    return Math.max(received, this.restoredIndex);
  }

  #state(): Snapshot {
    const { applied } = this.registers;
    const { confState } = this;
    const term = this.#appliedTerm;
    return { data: this.registers.save(), metadata: { confState, index: applied, term } };
  }

  /**
   * Compacts in a later event-loop iteration, so that the checker can see the applied entries
   * before. The snapshot is written only when the disk has the entries that it includes.
   */
  #compactLater(): void {
    const { snapshotEntries, keptEntries } = this.#tuning;
    const grown = this.registers.applied - this.#log.kept.snapshot.metadata.index;
    if (this.#isCompacting || grown < snapshotEntries) return;
    this.#isCompacting = true;
    this.#outside.clock.defer(() => {
      const snapshot = this.#state();
      const { index, confState } = snapshot.metadata;
      this.#whenStored(index, () => {
        this.#isCompacting = false;
        // A leader's snapshot may have replaced the log meanwhile.
        if (index <= this.#coveredIndex()) return;
        if (this.#storage.createSnapshot(index, confState, snapshot.data) === null) return;
        this.#storage.compact(Math.max(index - keptEntries, this.#storage.firstIndex()));
        this.#log.compact(snapshot);
      });
    });
  }
}

/**
 * The snapshot with which all members of a new group start. Members that join later get one from
 * the leader.
 */
function firstSnapshot(voters: readonly bigint[]): Snapshot {
  const index = voters.length === 0 ? 0 : 1;
  const confState = {
    voters,
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  const registers = new Registers();
  registers.applied = index;
  return { data: registers.save(), metadata: { confState, index, term: index } };
}
