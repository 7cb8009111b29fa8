// The part of self-repair that runs in a healthy replica. It looks for damage in this member, and
// sends snapshots to members that are being repaired.

import type { Group } from "../../consensus/group/group.ts";
import type { TermHistory } from "../../consensus/group/term-history.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { RepairHelper, Reporter } from "../../service/maintenance/hash-messages.ts";
import type { KvHash } from "../../service/maintenance/kv-hashes.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { Service } from "../../service/service.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { MemberConfig } from "../config.ts";
import { raiseCorrupt } from "../corruption/monitor.ts";
import { DamageError } from "../start-error.ts";
import type { StartState } from "../storage/open-log.ts";
import type { ReplicaStorage } from "../storage/replica-storage.ts";
import { reasonOf } from "./damage.ts";
import { Marks } from "../../storage/marks.ts";
import { Routine, type Steps } from "./routine.ts";
import { Scrubber } from "./scrubber.ts";
import {
  collectHashes,
  completeHashes,
  type HashQuery,
  hashTimeoutMs,
  judge,
  type MemberHash,
  mayRepair,
  suspectsOf,
} from "./member-hashes.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";
import { AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import { RepairPlanner } from "./repair-planner.ts";
import type { HashGaps } from "../../state/mvcc/store/hash-gaps.ts";

/** The first comparison is early, because files are mostly changed while a member is down. */
export const FIRST_CHECK_MS = 15_000;
/**
 * The delay of the first comparison if the database is a copy from another member. Until a
 * comparison confirms the copy, this member does not count towards a healthy majority.
 */
export const COPY_CHECK_MS = 2000;
/**
 * The time between comparisons grows by one interval for this many bytes of the database. At the
 * default interval, hashing then takes less than 1 % of a core.
 */
export const BYTES_PER_INTERVAL = 256 * 1024 * 1024;
/** The alarm stops all writes, so a difference must show in this many comparisons in a row. */
export const ATTEMPTS = 3;

const OWN_WRITES_REMEDY =
  "Save a snapshot of this member and of another one, and compare them. To keep the majority's " +
  "data, stop this member, move its data directory aside, run skeinctl alarm disarm, and start " +
  "it with --rejoin";
const OWN_WRITES_TEXT =
  "this member has another history, and may have the only copy of some writes";
const OWN_WRITES: Refusal = {
  name: "OWN_WRITES",
  message: `${OWN_WRITES_TEXT}. ${OWN_WRITES_REMEDY}`,
  refusesReads: false,
  servesWrites: true,
};

const DAMAGED_FILE_REMEDY =
  "Keep this member running, because it may not start again. It repairs itself when the other " +
  "voters are a healthy majority, and its disk has room for a second database. Otherwise run " +
  "skeinctl snapshot save at this member now, and restore that snapshot if a restart fails";

type AskedHash = Pick<HashQuery, "revision" | "own" | "gaps">;

export interface SelfCheckOptions {
  readonly start: StartState;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly storage: ReplicaStorage;
  readonly group: Group;
  readonly history: TermHistory;
  readonly service: Service;
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly transport: Transport;
  /** Called when this replica must stop. */
  readonly onFatal: (error: Error) => void;
}

/**
 * Compares hashes and scrubs files, on one timer. Each member decides only about itself: a peer's
 * request can start a comparison here, but never supplies its result.
 */
export class SelfCheck implements RepairHelper {
  readonly #options: SelfCheckOptions;
  readonly #marks: Marks;
  readonly #checks: Routine;
  readonly #scrubber: Scrubber;
  readonly #comparisons: Labelled<Counter>;
  readonly #damageFound: Counter;
  readonly #planner: RepairPlanner;
  /** The damage that the scrubber's last round has found, unless it is a page of the database. */
  #fileDamage: Error | null = null;
  #isCopy: boolean;
  /** True until a comparison confirms this member's hash. */
  #isInDoubt = true;
  /** True if this member differs from others, and may be the one with the right data. */
  #isDisputed = false;
  /** The last comparison that this member took part in without a difference. */
  #agreed = { revision: 0, atMs: 0 };
  /** Ends the pause between two rounds; null during a round. */
  #wake: (() => void) | null = null;
  #isWoken = false;
  #wokenMs = Number.NEGATIVE_INFINITY;

  constructor(options: SelfCheckOptions) {
    const { platform, config, start, storage, group } = options;
    this.#options = options;
    this.#marks = new Marks(platform.disk, config.dataDir);
    this.#isCopy = this.#marks.has("copied");
    this.#checks = new Routine(platform);
    this.#planner = this.#newPlanner();
    const oldSegments = start.unread ?? [];
    this.#scrubber = new Scrubber({ platform, config, storage, oldSegments, writes: () => group });
    this.#comparisons = platform.metrics.counters({
      name: "skein_hash_comparisons_total",
      help: "Comparisons of key hashes that this member has made, by result.",
      labels: ["result"],
    });
    this.#damageFound = platform.metrics.counter({
      name: "skein_scrub_failures_total",
      help: "Times that reading the files in the background found damage.",
    });
  }

  start(): void {
    this.#checks.run(this.#rounds(), (error) => {
      if (error !== null) this.#options.onFatal(error);
    });
  }

  /** Idempotent. */
  stop(): void {
    this.#checks.stop();
    this.#planner.stop();
  }

  /** Call once per tick. Plans a repair if any read has found damage. */
  tick(): void {
    this.#planner.check();
  }

  /** This member's entries in `Dispatcher.refusals`, while it waits for a choice or a repair. */
  refusals(): readonly Refusal[] {
    const disputed = this.#isDisputed ? [OWN_WRITES] : NO_REFUSALS;
    if (this.#fileDamage === null) return disputed;
    const message = `${reasonOf(this.#fileDamage)}. ${DAMAGED_FILE_REMEDY}`;
    return [...disputed, { ...OWN_WRITES, name: "DAMAGED_FILE", message }];
  }

  reporter(): Reporter {
    const { start, storage, group } = this.#options;
    const { memberId: id, clusterId } = start;
    const databaseBytes = storage.backend.sizeInUseBytes;
    const { isLeader } = group;
    const history = String(this.#options.history);
    const isDamaged = storage.backend.damage !== null;
    return { id, clusterId, isCopy: this.#isCopy, isDamaged, isLeader, databaseBytes, history };
  }

  agreed(revision: number): void {
    this.#agreed = { revision, atMs: this.#options.platform.clock.monotonicMs() };
  }

  differed(): void {
    const { platform, config } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    this.#isInDoubt = true;
    // Wake at most once per interval. Otherwise two members that differ would keep starting each
    // other's comparisons.
    if (nowMs - this.#wokenMs < config.selfRepairIntervalMs) return;
    this.#wokenMs = nowMs;
    this.#isWoken = true;
    this.#wake?.();
  }

  sendSnapshot(id: bigint): boolean {
    const { membership, start, transport, group } = this.#options;
    // A member that is being repaired has no Raft connections.
    if (id === start.memberId || membership.get(id) === undefined) return false;
    if (transport.activeSinceMs(id) !== null) return false;
    const message = new Message(MessageType.snap, id);
    message.from = start.memberId;
    message.term = group.term;
    group.sendsSnapshot(id);
    transport.send([message]);
    return true;
  }

  #newPlanner(): RepairPlanner {
    const { platform, config, start, membership, alarms, storage, service } = this.#options;
    return new RepairPlanner({
      platform,
      config,
      ownId: start.memberId,
      members: () => membership.list(),
      damage: () => storage.backend.damage ?? this.#fileDamage,
      isDisputed: () => alarms.list(AlarmType.corrupt).length > 0,
      isUrgent: () => storage.damageReport.blocksCompaction,
      roomBytes: () => {
        const { backend } = storage;
        // A Raft snapshot also has the sender's free pages, which are about as many as ours.
        const freePagesBytes = backend.sizeBytes - backend.sizeInUseBytes;
        return storage.snapshotRoomBytes - freePagesBytes;
      },
      hasLearnerPlace: () => {
        if (membership.get(start.memberId)?.isLearner === false) return true;
        const learners = this.#peers().filter(({ isLearner }) => isLearner).length;
        return learners < (membership.allowsOneLearner ? 1 : config.maxLearners);
      },
      askPresent: (routine) => this.#askPeers(routine, { revision: -1 }, this.#connectedPeers()),
      askHashes: (routine, peers) => this.#allHashes(routine, peers),
      handOver: (done) => service.cluster.leader.handOver(done),
      onFatal: this.#options.onFatal,
    });
  }

  *#rounds(): Steps<void> {
    const { selfRepairIntervalMs } = this.#options.config;
    const firstMs = this.#isCopy ? COPY_CHECK_MS : FIRST_CHECK_MS;
    yield* this.#pause(Math.min(firstMs, selfRepairIntervalMs));
    for (;;) {
      if (this.#isComparisonDue()) yield* this.#compareAndAct();
      yield* this.#pause(selfRepairIntervalMs);
      yield* this.#scrub();
    }
  }

  /**
   * Pauses have jitter, so that one member compares first. The other members take part in that
   * comparison, and can usually skip their own.
   */
  *#pause(delayMs: number): Steps<void> {
    const jitter = 1 + this.#options.platform.random.uint32() / 2 ** 32 / 10;
    if (!this.#isWoken) {
      yield* this.#checks.request<void>(({ clock }, done) => {
        clock.startTimer(delayMs * jitter, done);
        this.#wake = () => clock.defer(done);
      });
    }
    this.#wake = null;
    this.#isWoken = false;
  }

  #isComparisonDue(): boolean {
    const { platform, config, membership, storage } = this.#options;
    if (membership.list().length < 2 && !this.#isCopy) return false;
    if (this.#isInDoubt || this.#mayForgetOwnWrites()) return true;
    const intervals = Math.max(1, storage.backend.sizeInUseBytes / BYTES_PER_INTERVAL);
    const ageMs = platform.clock.monotonicMs() - this.#agreed.atMs;
    const hasChanged = storage.store.currentRevision > this.#agreed.revision;
    return hasChanged && ageMs >= intervals * config.selfRepairIntervalMs;
  }

  *#compareAndAct(): Steps<void> {
    const { platform, config, service } = this.#options;
    let differences = 0;
    for (let attempt = 1; attempt <= ATTEMPTS; attempt += 1) {
      if (attempt > 1) yield* this.#checks.sleep(config.electionTimeoutMs);
      const suspects = yield* this.#compare();
      if (!this.#isInDoubt) return;
      if (suspects.length > 0) differences += 1;
      if (differences < ATTEMPTS) continue;
      const reason = "its hash differs, and no repair is possible or allowed";
      for (const id of suspects) raiseCorrupt(platform.logger, service, id, reason);
    }
  }

  /** Makes one comparison. Returns the members for which the alarm is due. */
  *#compare(): Steps<readonly bigint[]> {
    const { config, membership, start, history } = this.#options;
    this.#isInDoubt = true;
    const own = yield* this.#ownHash(this.#checks);
    const members = membership.list();
    const member = membership.get(start.memberId);
    if (own === null || member === undefined) return [];
    const answers = yield* this.#askPeers(this.#checks, { revision: own.hashRevision, own });
    // If the store has no keys, an etcd member's hash depends on the progress of its compaction.
    const others = answers.filter(({ reporter }) => reporter !== null || own.hasKeys);
    const verdict = judge(members, { ...own, member, reporter: this.reporter() }, others);
    const isUnconfirmed = verdict.kind === "agreed" && !verdict.isConfirmed;
    this.#comparisons.with(isUnconfirmed ? "undecided" : verdict.kind).add(1);
    if (verdict.kind === "agreed") {
      if (verdict.isConfirmed) this.#confirmed(own.hashRevision);
      else if (yield* this.#isAhead()) this.#dispute();
      return [];
    }
    if (verdict.kind === "majority") this.#isDisputed = false;
    if (verdict.kind !== "outvoted") return suspectsOf(verdict, member.id);
    if (this.#marks.has("own-writes") || (yield* this.#isAhead())) this.#dispute();
    else if (mayRepair(config, history, answers, verdict.majority)) {
      const message = `its keys differ from those of the majority at revision ${own.hashRevision}`;
      const remedy = "Remove this member from the cluster, and add it again.";
      yield* this.#leave(new DamageError("database", message, remedy));
    }
    return suspectsOf(verdict, member.id);
  }

  /**
   * True if a peer has fewer revisions after the same entries. Skein answers after a read index, so
   * it has applied every entry that this member had applied before. Other writes can hide the gap.
   */
  *#isAhead(): Steps<boolean> {
    const revision = this.#options.storage.store.currentRevision;
    const answers = yield* this.#askPeers(this.#checks, { revision: -1 }, this.#connectedPeers());
    return answers.some((each) => each.reporter !== null && each.revision! < revision);
  }

  /** Rules out a repair by hashes, also after a restart, and tells the operator. */
  #dispute(): void {
    if (this.#isDisputed) return;
    this.#isDisputed = true;
    this.#marks.set("own-writes");
    this.#options.platform.logger.log("error", OWN_WRITES_TEXT, { remedy: OWN_WRITES_REMEDY });
  }

  /** True if a confirmation would clear the mark. Beside etcd, the next write can differ again. */
  #mayForgetOwnWrites(): boolean {
    return !this.#options.transport.hasEtcdPeer() && this.#marks.has("own-writes");
  }

  #query(asked: AskedHash): HashQuery {
    const { config, start, storage } = this.#options;
    const hashedBytes = asked.revision < 0 ? 0 : storage.backend.sizeInUseBytes;
    const timeoutMs = hashTimeoutMs(proposalTimeoutMs(config.electionTimeoutMs), hashedBytes);
    return { ...asked, clusterId: start.clusterId, timeoutMs };
  }

  #peers(): readonly ClusterMember[] {
    const { membership, start } = this.#options;
    return membership.list().filter(({ id }) => id !== start.memberId);
  }

  /** Leaves out the members that are known to be away. A request to them could only time out. */
  #connectedPeers(): readonly ClusterMember[] {
    return this.#peers().filter(({ id }) => this.#options.transport.activeSinceMs(id) !== null);
  }

  /** Requests the hashes of `peers`, and waits for each answer or failure. */
  *#askPeers(
    routine: Routine,
    asked: AskedHash,
    peers = this.#peers(),
  ): Steps<readonly MemberHash[]> {
    const query = this.#query(asked);
    return yield* routine.request<readonly MemberHash[]>((platform, done) => {
      collectHashes(platform, peers, query, (hashes, isComplete) => {
        if (isComplete) done(hashes);
      });
    });
  }

  /** The hashes of this member and those `peers` that can compute one, at one revision. */
  *#allHashes(routine: Routine, peers: readonly ClusterMember[]): Steps<readonly MemberHash[]> {
    const { membership, start, storage } = this.#options;
    const applied = storage.store.currentRevision;
    const own = yield* this.#ownHash(routine, "unreadable");
    const asked = { revision: own?.hashRevision ?? applied, gaps: "unreadable" } as const;
    const hashes = [...(yield* this.#askPeers(routine, asked, peers))];
    const member = membership.get(start.memberId);
    if (own !== null && member !== undefined) {
      hashes.unshift({ ...own, member, reporter: this.reporter() });
    }
    return yield* completeHashes(routine, hashes, this.#query(asked));
  }

  /** The hash at the cluster's newest revision; null without a leader, or if damage prevents it. */
  *#ownHash(routine: Routine, gaps: HashGaps = []): Steps<KvHash | null> {
    const { service, config } = this.#options;
    const { clusterReads: reads, hashes } = service;
    const own = yield* routine.request<KvHash | null>((_platform, done) => {
      const hash = (): void =>
        void hashes.fresh(0, (at) => done(typeof at === "string" ? null : at), gaps);
      reads.add(hash, () => done(null));
    });
    // etcd refuses a revision that it has not applied yet.
    yield* routine.sleep(config.heartbeatIntervalMs);
    return own;
  }

  #confirmed(revision: number): void {
    this.#isInDoubt = false;
    this.#isDisputed = false;
    this.agreed(revision);
    if (this.#mayForgetOwnWrites()) this.#marks.clear("own-writes");
    if (!this.#isCopy) return;
    this.#marks.clear("copied");
    this.#isCopy = false;
    this.#options.platform.logger.log("info", "the other members confirm the received snapshot");
  }

  *#scrub(): Steps<void> {
    const damage = yield* this.#scrubber.round(this.#checks);
    if (damage !== null) this.#damageFound.add(1);
    this.#fileDamage = isPageDamage(damage) ? null : damage;
    if (this.#fileDamage === null) return;
    this.#options.platform.logger.log("error", "a file of this member is damaged", {
      error: reasonOf(this.#fileDamage),
      remedy: DAMAGED_FILE_REMEDY,
    });
    this.#planner.check();
  }

  /** Transfers leadership, so that writes need not wait for an election. Then throws `reason`. */
  *#leave(reason: Error): Steps<never> {
    const { cluster } = this.#options.service;
    yield* this.#checks.request<unknown>((_platform, done) => cluster.leader.handOver(done));
    throw reason;
  }
}
