// What a member does between binding its listeners and serving clients, and after a fatal fault.
// It runs on callbacks, so the simulator runs this same code in virtual time.

import { assert } from "../base/assert.ts";
import { BOOTSTRAP_TERM } from "../consensus/group/term-history.ts";
import type { PeerPort } from "../edge/peer/peer-port.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import { bumpIfDue } from "../replica/bootstrap/forced-bump.ts";
import { PendingForceError } from "../replica/bootstrap/forced-cluster.ts";
import { noteFormerMembers } from "../replica/peers/split-brain-detector.ts";
import { hasMoreRevisionsThanEntries } from "../storage/salvage/log-point.ts";
import { noteNewCluster, readFormerTerm } from "../replica/peers/lone-member.ts";
import { CALLERS_WAIT_MS, listenForMembers } from "./bootstrap/callers.ts";
import { fetchCluster, needsLookup } from "./bootstrap/first-cluster.ts";
import { restoredHearing } from "./bootstrap/restored-start.ts";
import { hearFormerMembers } from "./bootstrap/force-check.ts";
import { guardStart } from "./bootstrap/start-guard.ts";
import { joinCluster, UnreachedError } from "./bootstrap/join.ts";
import { checkPeerReleases, peersToCheck } from "./bootstrap/old-peers.ts";
import { publish } from "./bootstrap/publish.ts";
import type { MemberConfig } from "../replica/config.ts";
import { checkBeforeServing } from "./initial-check.ts";
import { faultFields } from "../replica/disk-fault.ts";
import {
  mayPostponeRepair,
  noteWalPlace,
  pendingDamage,
  reasonOf,
  unlessMisplaced,
} from "../replica/repair/damage.ts";
import { Repairs } from "./repair/repair.ts";
import { Routine, type Steps } from "../replica/repair/routine.ts";
import {
  learnersError,
  RemovedError,
  type StartError,
  UnknownClusterError,
} from "../replica/start-error.ts";
import { prepareDirectories, refuseSecondLog } from "../replica/storage/directories.ts";
import { walExists } from "../storage/wal/wal.ts";
import type { ReplicaHost } from "./replica-host.ts";
import { Marks } from "../storage/marks.ts";
import { isStillBlocked, NoRoomForCopyError } from "../replica/storage/doubt.ts";
import { NO_REFUSALS, type Refusal } from "../rpc/refusal.ts";

/** How often a start looks for room. If a quota hides the lack, each try reads the database. */
const ROOM_POLL_MS = 5000;

function repairing(obstacle: string): Refusal {
  const message =
    obstacle === ""
      ? "this member is repairing its data; use another member, and see its log for progress"
      : `the repair of this member waits: ${obstacle}`;
  return { name: "REPAIRING", message, refusesReads: true };
}

export interface StartSequenceOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly host: ReplicaHost;
  readonly peerPort: PeerPort;
  /** A repair or a wait for disk space begins, so the start may take long. */
  readonly onRepair: () => void;
}

/** Takes one run of a member from its data directory to serving clients. */
export class StartSequence {
  /** The first fatal fault, or null. */
  fatal: Error | null = null;
  /** True if this run has ended for damage that the next run can repair. */
  wantsRestart = false;
  readonly #options: StartSequenceOptions;
  readonly #routine: Routine;
  readonly #repairs: Repairs;
  #abortReason: Error | null = null;
  #hasRepaired = false;
  #noRoom: Refusal | null = null;

  constructor(options: StartSequenceOptions) {
    this.#options = options;
    this.#routine = new Routine(options.platform);
    this.#repairs = new Repairs(
      { platform: options.platform, peerPort: options.peerPort, routine: this.#routine },
      () => {
        this.#hasRepaired = true;
        options.onRepair();
      },
    );
  }

  /**
   * Runs the sequence. `boundUrls` are the client URLs as bound. `done` is called later: with null
   * when the member serves, and otherwise with the error, after which the caller closes the host.
   */
  start(boundUrls: readonly string[], done: (error: Error | null) => void): void {
    const { platform, host } = this.#options;
    this.#routine.run(this.#steps(boundUrls), (error) => {
      platform.clock.defer(() => {
        // No tick may come between these two steps: it would log SERVING before the port opens.
        try {
          if ((this.#abortReason ?? error) === null) host.serve();
        } finally {
          done(this.#abortReason ?? error);
        }
      });
    });
  }

  /** Why this start takes long, for `Dispatcher.refusals`. */
  refusals(): readonly Refusal[] {
    if (this.#noRoom !== null) return [this.#noRoom];
    return this.#hasRepaired ? [repairing(this.#repairs.obstacle)] : NO_REFUSALS;
  }

  /** Ends the start at its next safe point, with `reason`. Only the first call counts. */
  abort(reason: Error): void {
    this.#abortReason ??= reason;
    this.#routine.stop();
  }

  /** Stops the replica for a fatal fault. Returns false if an earlier fault has done that. */
  fail(error: Error): boolean {
    if (this.fatal !== null) return false;
    const { platform, config, host } = this.#options;
    const { logger } = platform;
    this.fatal = error;
    this.abort(error);
    this.wantsRestart = host.fail(config, error);
    if (error instanceof RemovedError) {
      logger.log("warn", "server error", { error: error.message });
      logger.log("warn", "data-dir used by this member must be removed", { error: error.message });
    } else if (this.wantsRestart) {
      logger.log("error", "member stops serving to repair itself", { error: reasonOf(error) });
    } else {
      const fields = { error: error.message, ...faultFields(error) };
      logger.log("error", "member stops after a fatal fault", fields);
    }
    return true;
  }

  *#steps(boundUrls: readonly string[]): Steps<void> {
    const { platform, config, host } = this.#options;
    this.#routine.throwIfStopped();
    prepareDirectories(platform.disk, config);
    refuseSecondLog(platform.disk, config);
    yield* guardStart(this.#context(config), { files: "unread" });
    if (config.forceNewCluster) yield* this.#checkForce();
    const isPostponed = yield* this.#repairPending();
    // A new WAL begins with the member id and the cluster id, so these must be known before it.
    yield* this.#openReplica(yield* this.#findCluster());
    const marks = new Marks(platform.disk, config.dataDir);
    if (isPostponed) marks.clear("needs-repair");
    noteWalPlace(platform.disk, config, host.replica.start.memberId);
    yield* this.#guardOpenFiles();
    // A member with bad data must not vote. A forced start has no peers to compare with.
    if (!config.forceNewCluster) yield* this.#checkReplica();
    if (!config.forceNewCluster) yield* this.#checkPeers();
    host.run();
    yield* bumpIfDue({ platform, config, routine: this.#routine }, host.replica);
    // Calls wait until the member has applied an entry of its own, and so has caught up.
    yield* publish(this.#routine, host, config, boundUrls);
    // An interrupted force must be repeated. Now it is durable, and no member was added yet.
    if (config.forceNewCluster) marks.set("forced");
  }

  #context(config: MemberConfig) {
    const { platform, peerPort } = this.#options;
    return { platform, config, routine: this.#routine, peerPort };
  }

  /** Reads the member's files without changing them, and asks the members that they name. */
  *#checkForce(): Steps<void> {
    const { platform, config, host } = this.#options;
    if (!walExists({ disk: platform.disk, dir: config.walDir })) return;
    const reading = { ...config, stopsBeforeForce: true };
    const stop = yield* this.#routine.wait<Error | null>((done) => host.open(reading, done));
    assert(stop !== null, "member: a forced start was not checked");
    this.#routine.throwIfStopped();
    if (!(stop instanceof PendingForceError)) throw unlessMisplaced(platform.disk, config, stop);
    const { former } = stop;
    const context = this.#context(config);
    const isAlone = former.members.every(
      ({ id, isLearner }) => id === former.memberId || isLearner,
    );
    yield* guardStart(context, {
      files: isAlone ? "sole-voter" : "one-of-several",
      hear: () => hearFormerMembers(context, former),
    });
    noteFormerMembers(platform.disk, config.dataDir, former);
  }

  *#guardOpenFiles(): Steps<void> {
    const { platform, config, host } = this.#options;
    const { start, group, membership } = host.replica;
    const context = this.#context(config);
    const { term } = group;
    if (start.isNew) {
      return yield* guardStart(context, { files: start.joining === null ? "founded" : "joined" });
    }
    // A restore ends the log with a snapshot. The first leader raises the term.
    if (start.snapshotTerm !== BOOTSTRAP_TERM || start.hardState.term !== BOOTSTRAP_TERM) {
      return yield* guardStart(context, { files: "used", term });
    }
    const { memberId, clusterId } = start;
    const restored = { memberId, clusterId, members: membership.list() };
    yield* guardStart(context, {
      files: "restored",
      term,
      hear: restoredHearing(context, restored),
    });
    if (restored.members.length > 1) noteFormerMembers(platform.disk, config.dataDir, restored);
  }

  /**
   * Repairs the damage that an earlier run has marked. Returns true if a planned repair is
   * postponed, for example because another member has failed and the quorum may need this one.
   */
  *#repairPending(): Steps<boolean> {
    const { platform, config } = this.#options;
    const damage = pendingDamage(platform.disk, config);
    try {
      yield* this.#repairs.cure(config, damage);
      return false;
    } catch (error) {
      const isRefused = error === damage && damage?.part === "database";
      if (isRefused && mayPostponeRepair(platform.disk, config.dataDir)) return true;
      throw error;
    }
  }

  /**
   * For a member without a WAL: discovers the initial cluster if so configured, and fetches the
   * member's id from an existing cluster. Returns the completed configuration.
   */
  *#findCluster(): Steps<MemberConfig> {
    const { platform, config: given } = this.#options;
    if (walExists({ disk: platform.disk, dir: given.walDir })) {
      if (given.discoverCluster === undefined) return given;
      const text =
        "discovery token is ignored since cluster already initialized; valid logs are found";
      platform.logger.log("warn", text, { "wal-dir": given.walDir });
      return given;
    }
    const config = needsLookup(given) ? yield* this.#lookUp(given) : given;
    const refusal = yield* joinCluster(this.#context(config));
    if (config.rejoin && refusal instanceof UnreachedError) yield* this.#rejoinCallers(config);
    else yield* this.#repairs.cure(config, refusal);
    return config;
  }

  /** For `--rejoin` with flags that name no running member: adds those that dial this member. */
  *#rejoinCallers(given: MemberConfig): Steps<void> {
    const { platform, peerPort } = this.#options;
    platform.logger.log("info", "waiting for a member of the cluster to connect to this member");
    const callers = yield* listenForMembers(this.#routine, peerPort, CALLERS_WAIT_MS);
    // If two clusters list this member's URL, only the flags can say which one is meant.
    const isOneCluster = callers.every(({ clusterId }) => clusterId === callers[0]!.clusterId);
    const heard = callers.map(({ id, peerUrls }) => ({ name: id.toString(16), peerUrls }));
    const initialCluster = [...given.initialCluster, ...(isOneCluster ? heard : [])];
    const config = { ...given, initialCluster };
    yield* this.#repairs.cure(config, yield* joinCluster(this.#context(config)));
  }

  /** Asks DNS or the discovery service. This is the only step that waits for a promise. */
  *#lookUp(config: MemberConfig): Steps<MemberConfig> {
    const found = yield* this.#routine.request<MemberConfig | Error>((scoped, done) => {
      fetchCluster(scoped, config).then(done, done);
    });
    if (found instanceof Error) throw found;
    return found;
  }

  *#openReplica(config: MemberConfig): Steps<void> {
    const { platform, host } = this.#options;
    let error: Error | null;
    for (;;) {
      error = yield* this.#routine.wait<Error | null>((done) => host.open(config, done));
      // Opening cannot be interrupted, so an abort takes effect only now.
      this.#routine.throwIfStopped();
      if (!(error instanceof NoRoomForCopyError)) break;
      yield* this.#waitForRoom(config, error);
    }
    this.#noRoom = null;
    if (error instanceof UnknownClusterError) {
      // An interrupted first start left an empty WAL, so discovery was skipped but is needed.
      yield* this.#openReplica(yield* this.#lookUp(config));
    } else if (error !== null) {
      yield* this.#repairs.cure(config, unlessMisplaced(platform.disk, config, error));
      yield* this.#openReplica(config);
    }
  }

  /**
   * Waits until a database in doubt can be copied. Even a member that refuses its clients' writes
   * would commit the entries of the others. So it stays out of its cluster, as if it were down.
   */
  *#waitForRoom({ dataDir }: MemberConfig, error: NoRoomForCopyError): Steps<void> {
    const { platform, onRepair } = this.#options;
    const { disk, logger } = platform;
    const { message, remedy } = error;
    // The health check puts a full stop between its reasons.
    const text = `${message}. ${remedy.replace(/\.$/u, "")}`;
    if (this.#noRoom?.message !== text) logger.log("error", message, { remedy });
    this.#noRoom = { name: "NO_ROOM_FOR_COPY", message: text, refusesReads: true };
    onRepair();
    do yield* this.#routine.sleep(ROOM_POLL_MS);
    while (isStillBlocked(disk, dataDir, error));
  }

  /** Refuses to start beside an etcd that is too old. */
  *#checkPeers(): Steps<void> {
    const { config, host } = this.#options;
    const peers = peersToCheck(host.replica, config);
    if (peers.length === 0) return;
    const refusal = yield* this.#routine.request<StartError | null>((scoped, done) => {
      checkPeerReleases(scoped, peers, config.servesV2 === true, done);
    });
    if (refusal !== null) throw refusal;
  }

  /**
   * Checks the number of learners. With etcd's gate InitialCorruptCheck, it compares this member's
   * keys with the others'.
   */
  *#checkReplica(): Steps<void> {
    const { config, host } = this.#options;
    const members = host.replica.membership.list();
    const refusal = learnersError(members, config.maxLearners);
    if (refusal !== null) throw refusal;
    if (members.length === 1) this.#noteEarlierRestore();
    if (!config.featureGates.InitialCorruptCheck) return;
    const error = yield* this.#routine.request<StartError | null>((scoped, done) => {
      checkBeforeServing(scoped, config, host.replica, done);
    });
    if (error === null) return;
    this.wantsRestart = host.fail(config, error);
    throw error;
  }

  /** etcd may have been the first to run after a restore, and it leaves no mark. */
  #noteEarlierRestore(): void {
    const { platform, config, host } = this.#options;
    const { start, store, membership } = host.replica;
    const point = { index: start.lastIndex, revision: store.currentRevision };
    // The revisions of a standby come from its primary.
    const hasRestoredRevisions =
      membership.features.length === 0 && hasMoreRevisionsThanEntries(point);
    if (start.snapshotTerm !== BOOTSTRAP_TERM && !hasRestoredRevisions) return;
    if (readFormerTerm(platform.disk, config) === null)
      noteNewCluster(platform.disk, config, BOOTSTRAP_TERM);
  }
}
