import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError } from "../../platform/disk.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { QUIET } from "../../raft/logger.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { type Entry, type HardState, NO_CONF_STATE } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import type { LogReader, LogStorage } from "../state-machine.ts";
import { REPLICATED_BYTES_MAX } from "./catch-ups.ts";
import { NO_OWNER } from "./testing/fakes.ts";
import { Group } from "./group.ts";

const MIB = 1024 * 1024;
/** All entries share it: they cost the test nothing. */
const DATA = new Uint8Array(MIB);
const NEWCOMER = 3n;

/** A log that is durable at once, and has all that it was asked to keep. */
class EndlessLog implements LogStorage {
  readonly entries: Entry[] = [];
  keptFrom = Number.POSITIVE_INFINITY;
  /** Nothing before is there any more. */
  first = 1;
  isBroken = false;
  openReaders = 0;
  readBytes = 0;
  /** Called asynchronously once a save is durable. */
  onDurable = (): void => {};
  #ticket = 0;

  save(_state: HardState | null, entries: readonly Entry[]): number {
    if (entries.length > 0) this.entries.length = entries[0]!.index - 1;
    this.entries.push(...entries);
    this.#ticket += 1;
    this.onDurable();
    return this.#ticket;
  }

  saveCommit(state: HardState): number {
    return this.save(state, []);
  }

  flush(): void {}

  durableTicket(): number {
    return this.#ticket;
  }

  pendingBytes(): number {
    return 0;
  }

  isFull(): boolean {
    return false;
  }

  keepFrom(index: number): number {
    this.keptFrom = index;
    return Math.max(index, this.first);
  }

  isUnreadable(error: unknown): error is Error {
    return error instanceof DiskError;
  }

  readerAt(index: number): LogReader {
    let next = index;
    this.openReaders += 1;
    return {
      read: (last, termOf, bytesMax) => {
        if (this.isBroken || next < this.first) throw new DiskError("EIO", "log", "read");
        const read: Entry[] = [];
        for (let bytes = 0; bytes < bytesMax && next <= last; next += 1) {
          const entry = this.entries[next - 1]!;
          assert.equal(termOf(next), entry.term);
          bytes += entry.data.length;
          read.push(entry);
        }
        this.readBytes += read.length * MIB;
        return read;
      },
      close: () => {
        this.openReaders -= 1;
      },
    };
  }
}

/** What the transport queues for a peer. */
const QUEUE_MIB = 16;

/** A leader of three; one follower always agrees, and the other is a newcomer. */
class Rig {
  readonly clock = new VirtualClock();
  readonly log = new EndlessLog();
  readonly group: Group;
  /** Indexes of the Raft snapshots that the newcomer was sent. */
  readonly snapshots: number[] = [];
  /** The last entry that it has. */
  last = 0;
  isSilent = false;
  /** How long a MiB takes to the newcomer. */
  mibMs = 0;
  /** MiB that were sent there. */
  carried = 0;
  /** The most that left for the newcomer at once, MiB. */
  burst = 0;
  #queued = 0;
  #freeMs = 0;

  /**
   * `written`: MiB before the newcomer joins. It needs a Raft snapshot if they are not retained.
   */
  constructor(keptEntriesMax = 10, written = 20) {
    const { clock, log } = this;
    this.group = new Group({
      scheduler: new Scheduler(clock),
      memory: new MemoryBudget(),
      id: 1n,
      start: {
        hardState: { term: 0, vote: 0n, commit: 0 },
        confState: { ...NO_CONF_STATE, voters: [1n, 2n, NEWCOMER] },
        applied: { index: 0, term: 0 },
        entries: [],
      },
      log,
      owner: NO_OWNER,
      stateMachine: { apply: (entries, from) => entries.length - from, isBlocked: false },
      clock,
      random: new SeededRandom(1),
      logger: QUIET,
      tickMs: 100,
      electionTicks: 10,
      preVote: false,
      keptEntriesMax,
      proposalTimeoutMs: 7000,
      send: (messages) => {
        const { carried } = this;
        for (const message of messages) this.#carry(message);
        this.burst = Math.max(this.burst, this.carried - carried);
      },
      canReach: () => true,
      queuedBytes: () => 0,
      onRole: () => {},
      onReadable: () => {},
      onTick: () => {},
      onFatal: (error) => {
        throw error;
      },
    });
    log.onDurable = () => clock.defer(() => this.group.durable());
    this.isSilent = true;
    this.group.start();
    assert.ok(clock.runUntil(() => this.group.isLeader, 10_000));
    this.write(written);
    this.isSilent = false;
    assert.ok(clock.runUntil(() => this.snapshots.length > 0, 10_000));
  }

  /** Writes `count` MiB, one after the other. */
  write(count: number): void {
    for (let i = 0; i < count; i += 1) {
      assert.equal(this.group.propose(DATA), null);
      const last = this.group.lastIndex;
      const isApplied = (): boolean => this.group.appliedIndex > last;
      assert.ok(this.clock.runUntil(isApplied, 1000), "applied");
    }
  }

  /** The newcomer installs the last snapshot that it was sent. */
  installSnapshot(): void {
    this.last = this.snapshots.at(-1)!;
    this.group.reportSnapshot(NEWCOMER, true);
  }

  /** Waits until the newcomer has everything. */
  catchUp(): boolean {
    return this.clock.runUntil(() => this.last === this.group.lastIndex, 20_000);
  }

  /** Like the transport: drops and reports messages that overflow the peer's send queue. */
  #carry(message: Message): void {
    const { clock } = this;
    if (message.to !== NEWCOMER || message.type !== MessageType.app) {
      clock.startTimer(1, () => this.#answer(message));
      return;
    }
    if (this.#queued > QUEUE_MIB) {
      this.group.reportUnreachable(NEWCOMER);
      return;
    }
    const size = message.entries.length;
    this.#queued += size;
    this.carried += size;
    const nowMs = clock.monotonicMs();
    // In order, also those without entries.
    this.#freeMs = Math.max(this.#freeMs, nowMs + 1) + size * this.mibMs;
    clock.startTimer(this.#freeMs - nowMs, () => {
      this.#queued -= size;
      this.#answer(message);
    });
  }

  #answer(message: Message): void {
    const { type, to, from, term, index, entries, context } = message;
    if (to === NEWCOMER && this.isSilent) return;
    const answer = (answerType: MessageType, fields: Partial<Message> = {}): void => {
      const whole = new Message(answerType, from);
      this.group.receive(Object.assign(whole, { from: to, term }, fields));
    };
    if (type === MessageType.vote) answer(MessageType.voteResp);
    if (type === MessageType.heartbeat) answer(MessageType.heartbeatResp, { context });
    if (type === MessageType.snap) this.snapshots.push(message.snapshot!.metadata.index);
    if (type !== MessageType.app) return;
    const end = index + entries.length;
    entries.forEach((entry, at) => assert.equal(entry.index, index + at + 1));
    if (to !== NEWCOMER) answer(MessageType.appResp, { index: end });
    else if (index > this.last) {
      answer(MessageType.appResp, { index, reject: true, rejectHint: this.last });
    } else {
      this.last = Math.max(this.last, end);
      answer(MessageType.appResp, { index: this.last });
    }
  }
}

test("one Raft snapshot suffices even if the writes during it exceed memory", () => {
  const rig = new Rig();
  rig.write(200);
  rig.installSnapshot();
  rig.write(20);
  const beganMs = rig.clock.monotonicMs();
  assert.ok(rig.catchUp(), `${rig.snapshots.length} snapshots`);
  assert.equal(rig.snapshots.length, 1);
  const tookMs = rig.clock.monotonicMs() - beganMs;
  assert.ok(tookMs < 1000, `not at every heartbeat only: ${tookMs} ms`);
  rig.write(20);
  rig.clock.runFor(1000);
  assert.equal(rig.log.openReaders, 0);
  assert.equal(rig.log.keptFrom, Number.POSITIVE_INFINITY);
});

test("read-ahead for a silent follower is bounded", () => {
  const rig = new Rig();
  rig.write(72);
  rig.isSilent = true;
  rig.installSnapshot();
  rig.clock.runFor(10_000);
  assert.ok(rig.log.readBytes <= 9 * MIB, `${rig.log.readBytes} bytes`);
  rig.isSilent = false;
  assert.ok(rig.catchUp());
  // The last 32 MiB are in memory, not only the usual ten entries.
  assert.equal(rig.log.readBytes, 40 * MIB, "everything once");
});

test("a follower gets the duration of the transfer plus 30 s to install a snapshot", () => {
  for (const sentMs of [0, 80_000]) {
    const rig = new Rig();
    rig.clock.runFor(sentMs);
    rig.write(50);
    rig.isSilent = true;
    rig.installSnapshot();
    rig.clock.runFor(sentMs + 30_000);
    assert.equal(rig.log.keptFrom, rig.last + 1);
    rig.clock.runFor(1000);
    assert.equal(rig.log.keptFrom, Number.POSITIVE_INFINITY, "given up");
    rig.isSilent = false;
    assert.ok(rig.clock.runUntil(() => rig.snapshots.length === 2, 10_000));
    rig.installSnapshot();
    assert.ok(rig.catchUp());
  }
});

test("another snapshot is sent if the log lacks disk space or is unreadable", () => {
  for (const fault of ["no space", "unreadable"]) {
    const rig = new Rig();
    rig.write(50);
    rig.installSnapshot();
    if (fault === "no space") rig.log.first = 60;
    else rig.log.isBroken = true;
    assert.ok(
      rig.clock.runUntil(() => rig.snapshots.length === 2, 10_000),
      fault,
    );
    rig.log.isBroken = false;
    rig.write(50);
    rig.installSnapshot();
    assert.ok(rig.catchUp());
    assert.equal(rig.snapshots.length, 2);
  }
});

/** The newcomer has caught up, and then misses `missed` MiB. The leader keeps 60 entries for it. */
function laggingBy(missed: number): Rig {
  const rig = new Rig(60, 61);
  rig.installSnapshot();
  rig.write(1);
  assert.ok(rig.catchUp());
  rig.clock.runFor(1000);
  rig.isSilent = true;
  rig.write(missed);
  rig.clock.runFor(1000);
  return rig;
}

test("a follower that lags by more bytes than memory holds gets the entries from the log", () => {
  const rig = laggingBy(60);
  assert.equal(rig.log.keptFrom, rig.last + 1, "the log keeps its entries");
  rig.isSilent = false;
  assert.ok(rig.catchUp());
  assert.equal(rig.snapshots.length, 1, "it needs no further snapshot");
});

test("the log is not kept for a follower that lags by more than the usual entries", () => {
  const rig = laggingBy(61);
  assert.ok(rig.log.keptFrom > rig.group.lastIndex);
  rig.isSilent = false;
  assert.ok(rig.clock.runUntil(() => rig.snapshots.length === 2, 10_000));
});

test("retransmissions do not keep a send queue full", () => {
  const rig = new Rig(39, 40);
  rig.installSnapshot();
  rig.write(1);
  assert.ok(rig.catchUp());
  rig.clock.runFor(100);
  const { carried } = rig;
  rig.mibMs = 20;
  rig.write(28);
  // Slower than the link allows.
  for (let i = 0; i < 100; i += 1) {
    rig.write(1);
    rig.clock.runFor(25);
  }
  assert.ok(rig.catchUp());
  assert.equal(rig.carried - carried, 128);
  assert.equal(rig.snapshots.length, 1);
});

test("the backlog of a newcomer is throttled, from the disk and from memory", () => {
  for (const written of [20, 60]) {
    const rig = new Rig(39, 40);
    rig.write(written);
    rig.isSilent = true;
    rig.installSnapshot();
    rig.clock.runFor(1000);
    rig.isSilent = false;
    assert.ok(rig.catchUp());
    assert.ok(rig.burst <= 4, `${rig.burst} MiB at once, of ${written}`);
  }
});

test("a newcomer is not left to itself while it lacks more than is kept for any follower", () => {
  const rig = new Rig(6);
  rig.write(24);
  rig.isSilent = true;
  rig.installSnapshot();
  // One answer for more than half of what is in memory.
  rig.last += 14;
  const fields = { from: NEWCOMER, term: rig.group.term, index: rig.last };
  rig.group.receive(Object.assign(new Message(MessageType.appResp, 1n), fields));
  rig.clock.runFor(1000);
  rig.isSilent = false;
  assert.ok(rig.catchUp());
  assert.equal(rig.snapshots.length, 1);
});

test("a leader keeps in memory what a follower or a reader lacks, and little else", () => {
  const rig = new Rig();
  const { recent } = rig.group;
  rig.installSnapshot();
  rig.write(10);
  assert.ok(rig.catchUp());
  rig.clock.runFor(200);
  assert.equal(recent.payloadBytes, REPLICATED_BYTES_MAX);
  rig.isSilent = true;
  rig.write(8);
  assert.equal(recent.payloadBytes, 8 * MIB);
  recent.entriesForReaders = 5;
  rig.isSilent = false;
  assert.ok(rig.catchUp());
  rig.clock.runFor(200);
  assert.equal(recent.payloadBytes, 5 * MIB);
});
