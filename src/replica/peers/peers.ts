import { oldestPeerVersion } from "../../base/old-etcd.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import { RequestField } from "../../proto/log-request.ts";
import type { KeySpace } from "../../service/key-space.ts";
import type { Alarms } from "../../state/membership/alarms.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import { votersText } from "../../consensus/transport/identity.ts";
import type { OutgoingSnapshot } from "../../consensus/transport/snapshot-post.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { TermHistory } from "../../consensus/group/term-history.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../proto/gen/membershippb.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { ForwardedProposals } from "../../service/propose/forwarded.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import type { ClusterControl } from "../../service/cluster/cluster-control.ts";
import type { Service } from "../../service/service.ts";
import type { MemberConfig } from "../config.ts";
import { CorruptionMonitor, raiseCorrupt } from "../corruption/monitor.ts";
import { Marks } from "../../storage/marks.ts";
import { DamageError, OLDER_DATA_REMEDY, RemovedError } from "../start-error.ts";
import type { StartState } from "../storage/open-log.ts";
import { newControl } from "./control.ts";
import { noteFinalStop } from "./final-stop.ts";
import { ForkGuard } from "./fork-guard.ts";
import { LeaderPolicy } from "./leader-policy.ts";
import { LeaseHandover } from "./lease-handover.ts";
import { PeerSpace } from "./peer-space.ts";
import type { Quota } from "../../state/apply/quota.ts";
import { pollPeers } from "../../service/cluster/peer-poll.ts";
import { RemoteLeases } from "../../service/lease/remote-leases.ts";
import { SelfPromotion } from "./self-promotion.ts";
import { SplitBrainDetector } from "./split-brain-detector.ts";
import { UnsafePeers } from "./unsafe-peers.ts";
import { VersionMonitor } from "./version-monitor.ts";

/** A removed member keeps running this long, so that its peers learn of the commit (as in etcd). */
const REMOVED_STOP_MS = 1000;
/** The first election may be advanced only within this time after the start, as in etcd. */
const ADVANCE_MS = 5000;
/** The ticks left after the advance: enough to hear from an existing leader. */
const UNSKIPPED_TICKS = 2;
/** Malformed proposals are logged at most this often, so that a peer cannot flood the log. */
const WARNING_INTERVAL_MS = 10_000;

export interface PeersOptions {
  readonly platform: ProcessPlatform;
  readonly transport: Transport;
  readonly config: MemberConfig;
  readonly start: StartState;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly history: TermHistory;
  readonly lessor: Lessor;
  readonly quota: Quota;
  readonly revision: () => number;
  readonly hasAuth: () => boolean;
  readonly group: () => Group;
  readonly service: () => Service;
  readonly keySpace: () => KeySpace;
  /** Opens a Raft snapshot of the applied state; null while an entry is half applied. */
  readonly openSnapshot: () => OutgoingSnapshot | null;
  /** See `ReplicaEvents.onPeerService`. */
  readonly onPeerService: (isOn: boolean) => void;
  /** One of etcd's corruption checks has found a difference, and self-repair takes over. */
  readonly onMismatch: () => void;
  /** This member cannot be part of the cluster any more. */
  readonly onFatal: (error: Error) => void;
}

/** Connects a replica to the other members: Raft messages, forwarded requests, periodic checks. */
export class Peers {
  readonly transport: Transport;
  /** Forwards lease requests to the leader, which alone tracks expiry. */
  readonly leases: RemoteLeases;
  /** The operations that membership changes use. */
  readonly control: ClusterControl;
  readonly forks: ForkGuard;
  readonly leaseHandover: LeaseHandover;
  readonly #space: PeerSpace;
  readonly #detector: SplitBrainDetector;
  readonly #versions: VersionMonitor;
  readonly #unsafe: UnsafePeers;
  readonly #corruption: CorruptionMonitor;
  readonly #promotion: SelfPromotion;
  readonly #policy: LeaderPolicy;
  readonly #options: PeersOptions;
  readonly #forwarded = new ForwardedProposals((request) =>
    this.#options.keySpace().problemOf(request),
  );
  readonly #logThrottle = new LogThrottle(WARNING_INTERVAL_MS);
  /** The transport belongs to this replica only while it is `started` or `serving`. */
  #phase: "new" | "started" | "serving" | "stopped" = "new";
  /** The remaining ticks in which the first election may be advanced. */
  #advanceTicksLeft: number;

  constructor(options: PeersOptions) {
    this.#options = options;
    const { platform, config, start, membership, lessor, group, service } = options;
    const { memberId, clusterId } = start;
    this.#advanceTicksLeft = config.initialElectionTickAdvance
      ? ADVANCE_MS / config.heartbeatIntervalMs
      : 0;
    this.transport = options.transport;
    this.#unsafe = this.#newUnsafePeers();
    const leader = (): bigint => group().leader;
    const isLeader = (): boolean => leader() === memberId;
    const timeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
    const isPrimary = (): boolean => lessor.isPrimary;
    const historyFields = () => this.forks.historyFields();
    this.leases = new RemoteLeases({
      platform,
      membership,
      leader,
      memberId,
      isPrimary,
      poolOf: (id) => this.transport.poolOf(id),
      timeoutMs,
      electionTimeoutMs: config.electionTimeoutMs,
      historyFields,
    });
    this.control = newControl({
      platform,
      isStrict: config.strictReconfigCheck,
      learnersMax: config.maxLearners,
      learnerReads: config.learnerReads,
      group,
      transport: this.transport,
      historyFields,
      leaderUrls: () => membership.get(leader())?.peerUrls ?? [],
      timeoutMs,
      leaderPriorityOf: (id) => this.#policy.priorityOf(id),
      recentDelayMs: () => this.#policy.delays.worstMs,
      isBackingOff: () => this.#policy.isBackingOff,
      onTransfer: (to) => this.#policy.requested(to),
    });
    this.#corruption = new CorruptionMonitor({
      platform,
      config,
      memberId,
      clusterId,
      membership,
      timeoutMs,
      isLeader,
      service,
      onMismatch: options.onMismatch,
    });
    this.forks = this.#newForkGuard();
    this.#detector = this.#newDetector();
    this.#promotion = new SelfPromotion({ platform, config, memberId, membership, service });
    this.#versions = this.#newVersionMonitor(isLeader);
    this.#policy = this.#newLeaderPolicy();
    this.leaseHandover = this.#newLeaseHandover();
    this.#space = new PeerSpace({ platform, memberId, membership, disk: options.quota.disk });
    options.quota.hasQuorumWithSpace = this.#space.hasQuorumWithSpace;
  }

  #newLeaseHandover(): LeaseHandover {
    const { platform, lessor, membership, group } = this.#options;
    const historyFields = () => this.forks.historyFields();
    const handedOverTerm = (): number => this.#policy.handedOverTerm;
    return new LeaseHandover({
      platform,
      lessor,
      membership,
      group,
      historyFields,
      handedOverTerm,
    });
  }

  #newVersionMonitor(isLeader: () => boolean): VersionMonitor {
    const { platform, config, start, membership, service } = this.#options;
    return new VersionMonitor({
      platform,
      membership,
      memberId: start.memberId,
      ownVersion: EMULATED_VERSION,
      config,
      isLeader,
      propose: (ver) => {
        const request = encodeClusterVersionSetRequestToBytes({ ver });
        service().proposer.proposeAsLeader(RequestField.clusterVersionSet, request, () => {});
      },
    });
  }

  #newLeaderPolicy(): LeaderPolicy {
    const { platform, config, start, membership, transport, group, service } = this.#options;
    return new LeaderPolicy({
      platform,
      config,
      memberId: start.memberId,
      membership,
      transport,
      group,
      check: () => service().cluster.transfereeCheck,
      pollPeers: (poll) => pollPeers(platform, poll),
    });
  }

  #newForkGuard(): ForkGuard {
    const { platform, config, start, service, onFatal } = this.#options;
    return new ForkGuard(this.#options, {
      reconnect: () => {
        this.transport.setMembers([]);
        this.transport.setMembers(this.#members());
      },
      raiseAlarm: (id) => {
        const reason =
          id === start.clusterId
            ? "this cluster may lack acknowledged writes"
            : "its data has another history";
        raiseCorrupt(platform.logger, service(), id, reason);
      },
      // Deferred, because the peer port is in the middle of a request.
      stopAsStale: (id) => {
        platform.clock.defer(() => {
          if (this.#isRunning) onFatal(noteFinalStop(platform.disk, config, "other-history", id));
        });
      },
      stopAsSuperseded: (id) => onFatal(noteFinalStop(platform.disk, config, "rival", id)),
      examineCaller: (...caller) => this.#detector.examineCaller(...caller),
    });
  }

  #newDetector(): SplitBrainDetector {
    const { platform, config, membership, transport, service } = this.#options;
    const isConnected = ({ id }: ClusterMember): boolean => transport.activeSinceMs(id) !== null;
    return new SplitBrainDetector({
      platform,
      config,
      identity: () => transport.identity,
      guard: this.forks,
      memberOf: (id) => membership.get(id),
      isConnectedTo: (url) =>
        membership.list().some((each) => each.peerUrls.includes(url) && isConnected(each)),
      read: (done) =>
        void service().clusterReads.add(
          () => done(true),
          () => done(false),
        ),
      onCompetingQuorum: (id) => this.forks.recordContact(id, "competing-quorum"),
    });
  }

  #newUnsafePeers(): UnsafePeers {
    const { platform, config, start, membership, transport, hasAuth, onFatal } = this.#options;
    const { memberId } = start;
    const marks = new Marks(platform.disk, config.dataDir);
    return new UnsafePeers({ platform, memberId, membership, transport, marks, hasAuth, onFatal });
  }

  /** Takes over the transport and connects to the other members. */
  start(): void {
    if (this.#phase !== "new") return;
    this.forks.start();
    this.#phase = "started";
    const { platform, config, start, group, openSnapshot } = this.#options;
    this.transport.start({
      identity: {
        memberId: start.memberId,
        clusterId: start.clusterId,
        serverVersion: EMULATED_VERSION,
        oldestVersion: oldestPeerVersion(config.servesV2 === true),
        peerUrls: config.initialAdvertisePeerUrls.map(({ text }) => text),
        history: this.#options.history,
        voters: () => votersText(this.#options.membership.list()),
        runId: platform.random.uint32().toString(16),
        leaderPriority: config.leaderPriority,
      },
      handshake: (id, history) => this.forks.recordHistory(id, history) === "compatible",
      features: () => this.#options.membership.features,
      readTimeoutMs: config.raftReadTimeoutMs,
      writeTimeoutMs: config.raftWriteTimeoutMs,
      onMessage: (message, supportsFailover) => this.#receive(message, supportsFailover),
      onStreams: (id, change) => group().reportStreams(id, change),
      onUnreachable: (id) => group().reportUnreachable(id),
      onSnapshotDone: (id, isDelivered) => group().reportSnapshot(id, isDelivered),
      openSnapshot,
      writes: group,
      onRemoved: (teller) => this.#toldRemoved(teller),
    });
    this.changed();
    this.#detector.start();
  }

  get #isRunning(): boolean {
    return this.#phase === "started" || this.#phase === "serving";
  }

  /** Detects lost data: a heartbeat never commits beyond what this member has acknowledged. */
  #receive(message: Message, supportsFailover: boolean): void {
    if (!this.forks.mayDeliver(message)) return this.forks.recordDropped(message);
    const group = this.#options.group();
    const { type, term, commit } = message;
    if (type === MessageType.prop && !message.entries.every(this.#isValid))
      this.#dropInvalid(message);
    if (!this.#unsafe.filter(message)) return;
    this.#policy.heard(message);
    if (type === MessageType.heartbeat && term >= group.term && commit > group.lastIndex) {
      const text = `this member has acknowledged entry ${commit}, and its log ends before`;
      // If the start has cut off a torn tail, that was damage. An intact log was put here by
      // someone.
      const { platform, config, start, onFatal } = this.#options;
      if (start.repaired) onFatal(new DamageError("log", text, OLDER_DATA_REMEDY));
      else onFatal(noteFinalStop(platform.disk, config, "outdated", message.from));
    } else group.receive(message, supportsFailover);
  }

  readonly #isValid = (entry: Entry): boolean => this.#forwarded.problemOf(entry) === null;

  /** Keeps the valid entries of a forwarded batch, which may belong to other clients. */
  #dropInvalid(message: Message): void {
    const { clock, logger } = this.#options.platform;
    const problems = message.entries.map((entry) => this.#forwarded.problemOf(entry));
    message.entries = message.entries.filter((_, at) => problems[at] === null);
    this.transport.trafficFrom(message.from)?.failures.add(1);
    const omitted = this.#logThrottle.admit(clock.monotonicMs());
    if (omitted === null) return;
    logger.log("warn", "dropped a malformed proposal from a peer", {
      "remote-peer-id": message.from.toString(16),
      error: problems.find((problem) => problem !== null)!,
      ...omitted,
    });
  }

  /** To be called once a tick. */
  tick(): void {
    if (!this.#isRunning) return;
    this.transport.tick();
    this.forks.tick();
    this.#versions.tick();
    this.#unsafe.tick();
    this.#space.tick();
    this.#corruption.tick();
    this.#promotion.tick();
    this.#policy.tick();
    if (this.#advanceTicksLeft > 0) this.#advanceElection();
  }

  /** `--initial-election-tick-advance`: acts once, when at least two peers are reachable. */
  #advanceElection(): void {
    const { config, group } = this.#options;
    this.#advanceTicksLeft -= 1;
    const reached = this.#members().filter(({ id }) => this.transport.activeSinceMs(id) !== null);
    if (reached.length <= 1) return;
    this.#advanceTicksLeft = 0;
    const ticks = Math.floor(config.electionTimeoutMs / config.heartbeatIntervalMs);
    group().advanceElection(ticks - UNSKIPPED_TICKS);
  }

  /** Call whenever an applied entry has changed the membership. */
  changed(): void {
    const { membership, platform, onPeerService } = this.#options;
    const { memberId } = this.#options.start;
    if (!this.#isRunning) return;
    const members = this.#members();
    if (this.#phase === "started" && members.length > 0) {
      this.#phase = "serving";
      onPeerService(true);
    }
    this.transport.setMembers(members);
    if (!membership.isRemoved(memberId)) return;
    platform.clock.startTimer(REMOVED_STOP_MS, () => this.#removed());
  }

  /**
   * The members to connect to. Includes those fetched at the join until this member has applied its
   * own addition, and excludes force-removed members.
   */
  #members(): readonly ClusterMember[] {
    const { membership, start } = this.#options;
    const { memberId, joining, forceRemoved } = start;
    const isJoining = joining !== null && membership.get(memberId) === undefined;
    const reported = (isJoining ? joining.members : []).filter(
      ({ id }) => membership.get(id) === undefined && !membership.isRemoved(id),
    );
    return [...membership.list(), ...reported].filter(({ id }) => forceRemoved?.has(id) !== true);
  }

  /** Disconnects, and releases the transport. Idempotent. */
  stop(): void {
    const wasRunning = this.#isRunning;
    this.#phase = "stopped";
    this.forks.close();
    this.#detector.stop();
    this.leases.stop();
    if (!wasRunning) return;
    this.transport.stop();
    this.#options.onPeerService(false);
  }

  /**
   * Stops this member for good when a peer says that it was removed. If it is about to apply its
   * removal, it waits a moment, so that it can answer the client that asked for that.
   */
  #toldRemoved(teller: bigint): void {
    // A member of the former cluster may still run at the URL of a member that was added since.
    // `SplitBrainDetector` finds out whether it has a quorum.
    if (this.forks.isForceRemoved(teller) || !this.#isRunning) return;
    const { platform, config, start, membership, group, onFatal } = this.#options;
    if (membership.isRemoved(start.memberId)) return this.#removed();
    const stop = (): void => {
      if (this.#isRunning) onFatal(noteFinalStop(platform.disk, config, "removed", teller));
    };
    const isRemoving = group()
      .unapplied()
      .some((entry) => isRemovalOf(entry, start.memberId));
    if (isRemoving) platform.clock.startTimer(REMOVED_STOP_MS, stop);
    else stop();
  }

  #removed(): void {
    if (!this.#isRunning) return;
    this.#options.onFatal(new RemovedError());
  }
}

function isRemovalOf({ type, data }: Entry, memberId: bigint): boolean {
  if (type !== EntryType.confChange) return false;
  const change = decodeV1(data);
  return change.type === ConfChangeType.removeNode && change.nodeId === memberId;
}
