import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { PeerMetrics } from "../../consensus/transport/peer-metrics.ts";
import type { OutgoingSnapshot } from "../../consensus/transport/snapshot-post.ts";
import { Transport } from "../../consensus/transport/transport.ts";
import { PeerPort } from "../../edge/peer/peer-port.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { Platform } from "../../platform/platform.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../proto/gen/membershippb.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import {
  EMULATED_VERSION,
  reportedStorageVersion,
} from "../../state/membership/emulated-version.ts";
import { proposalTimeoutMs, RequestField } from "../../service/propose/proposer.ts";
import type { ClusterControl } from "../../service/cluster/cluster-control.ts";
import type { Service } from "../../service/service.ts";
import type { MemberConfig, MemberUrl } from "../config.ts";
import { CorruptionMonitor } from "../corruption/monitor.ts";
import { listenError, RemovedError, StartError } from "../start-error.ts";
import type { StartState } from "../storage/open-log.ts";
import { newControl } from "./control.ts";
import { PeerRoutes } from "../../edge/peer/peer-routes.ts";
import { RemoteLeases } from "../../service/lease/remote-leases.ts";
import type { ReceivedSnapshot } from "../../consensus/transport/snapshot-receiver.ts";
import { VersionMonitor } from "./version-monitor.ts";

/** How long a removed member goes on, so that the others hear of its removal (etcd: 1 s). */
const REMOVED_STOP_MS = 1000;
/** For this long after its start, a member that reaches others hastens the election (as etcd). */
const ADVANCE_MS = 5000;
/** Ticks that are then left of the election timeout: a leader that is there is heard in them. */
const UNSKIPPED_TICKS = 2;

export interface PeersOptions {
  readonly platform: Platform;
  readonly peerMetrics: PeerMetrics;
  readonly config: MemberConfig;
  readonly start: StartState;
  readonly membership: Membership;
  readonly lessor: Lessor;
  readonly group: () => Group;
  readonly service: () => Service;
  /** The state as it is now; null when it cannot be had in this moment. */
  readonly openSnapshot: () => OutgoingSnapshot | null;
  /** A leader has sent its whole state, since this member is too far behind for the log. */
  readonly onState: (state: ReceivedSnapshot) => void;
  /** This member cannot be part of the cluster any more. */
  readonly onFatal: (error: Error) => void;
}

/**
 * The other members of the cluster: who they are, how to reach them, and the port on which they
 * reach this one. The port is opened when there is another member, or one is to be added.
 */
export class Peers {
  readonly transport: Transport;
  /** Asks the leader about leases, since only the leader keeps their time. */
  readonly leases: RemoteLeases;
  /** What changes of membership need. */
  readonly control: ClusterControl;
  readonly #versions: VersionMonitor;
  readonly #corruption: CorruptionMonitor;
  readonly #options: PeersOptions;
  #port: PeerPort | null = null;
  /** Who waits while the port is being opened. */
  readonly #openers: ((error: StartError | null) => void)[] = [];
  #isStopped = false;
  /** Ticks in which the first election may still be hastened. */
  #advanceTicksLeft: number;

  constructor(options: PeersOptions) {
    this.#options = options;
    const { platform, config, start, membership, lessor, group, service } = options;
    const { memberId, clusterId } = start;
    const { clock, network, logger } = platform;
    this.#advanceTicksLeft = config.initialElectionTickAdvance
      ? ADVANCE_MS / config.heartbeatIntervalMs
      : 0;
    this.transport = new Transport({
      clock,
      network,
      logger,
      peerMetrics: options.peerMetrics,
      identity: {
        memberId,
        clusterId,
        serverVersion: EMULATED_VERSION,
        peerUrls: config.initialAdvertisePeerUrls.map(({ text }) => text),
      },
      onMessage: (message) => this.#receive(message),
      onUnreachable: (id) => group().reportUnreachable(id),
      onSnapshotDone: (id, isDelivered) => group().reportSnapshot(id, isDelivered),
      openSnapshot: options.openSnapshot,
      writes: group,
      onRemoved: () => this.#removed(),
    });
    const leader = (): bigint => group().leader;
    const isLeader = (): boolean => leader() === memberId;
    const timeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
    const isPrimary = (): boolean => lessor.isPrimary;
    this.leases = new RemoteLeases({
      ...{ platform, membership, leader, memberId, isPrimary, timeoutMs },
    });
    this.control = newControl({
      platform,
      isStrict: config.strictReconfigCheck,
      learnersMax: config.maxLearners,
      group,
      transport: this.transport,
      leaderUrls: () => membership.get(leader())?.peerUrls ?? [],
      openPort: (done) => this.#openPort(done),
      timeoutMs,
    });
    this.#corruption = new CorruptionMonitor({
      ...{ platform, config, memberId, clusterId, membership, timeoutMs, isLeader, service },
    });
    this.#versions = new VersionMonitor({
      platform,
      membership,
      memberId,
      ownVersion: EMULATED_VERSION,
      config,
      isLeader,
      propose: (ver) => {
        const request = encodeClusterVersionSetRequestToBytes({ ver });
        service().proposer.proposeInternal(RequestField.clusterVersionSet, request, () => {});
      },
    });
  }

  /** A heartbeat commits only what this member has acknowledged; the Raft core asserts that. */
  #receive(message: Message): void {
    const group = this.#options.group();
    const { type, term, commit } = message;
    if (type === MessageType.heartbeat && term >= group.term && commit > group.lastIndex) {
      const text = `this member has acknowledged entry ${commit}, and its log ends before`;
      const remedy = "Its data were lost or replaced: remove it from the cluster, and add it anew.";
      this.#options.onFatal(new StartError(text, remedy));
    } else group.receive(message);
  }

  /** To be called once a tick. */
  tick(): void {
    if (this.#isStopped) return;
    this.#versions.tick();
    this.#corruption.tick();
    if (this.#advanceTicksLeft > 0) this.#advanceElection();
  }

  /** `--initial-election-tick-advance`: once, as soon as more than one other member is reached. */
  #advanceElection(): void {
    const { config, group } = this.#options;
    this.#advanceTicksLeft -= 1;
    const reached = this.#members().filter(({ id }) => this.transport.activeSinceMs(id) !== null);
    if (reached.length <= 1) return;
    this.#advanceTicksLeft = 0;
    const ticks = Math.floor(config.electionTimeoutMs / config.heartbeatIntervalMs);
    group().advanceElection(ticks - UNSKIPPED_TICKS);
  }

  /** To be called at the start and whenever an entry changed who is a member. */
  changed(): void {
    const { membership, platform, onFatal } = this.#options;
    const { memberId, forceRemoved } = this.#options.start;
    if (this.#isStopped) return;
    const members = this.#members();
    // Removed members may not know of it yet, and ask here, so the port stays open for them. Not
    // for members that a forced start left behind: they may still run as the old cluster.
    const wasAlways = membership.removed.every((id) => forceRemoved?.has(id));
    const isAlone = wasAlways && members.length === 1 && members[0]!.id === memberId;
    if (members.length > 0 && !isAlone) {
      this.#openPort((error) => {
        if (error !== null) onFatal(error);
      });
    }
    this.transport.setMembers(members);
    if (!membership.isRemoved(memberId)) return;
    platform.clock.startTimer(REMOVED_STOP_MS, () => this.#removed());
  }

  /**
   * The members to talk to. Until this member has applied its own joining, those that the cluster
   * named to it; without those that a forced start leaves behind.
   */
  #members(): readonly ClusterMember[] {
    const { membership, start } = this.#options;
    const { memberId, joining, forceRemoved } = start;
    const isJoining = joining !== null && membership.get(memberId) === undefined;
    const told = (isJoining ? joining.members : []).filter(
      ({ id }) => membership.get(id) === undefined && !membership.isRemoved(id),
    );
    return [...membership.list(), ...told].filter(({ id }) => forceRemoved?.has(id) !== true);
  }

  stop(): void {
    this.#isStopped = true;
    this.transport.stop();
    this.leases.stop();
    this.#port?.close();
  }

  /** Opens the port unless it is open. After an error it is closed, and may be tried again. */
  #openPort(done: (error: StartError | null) => void): void {
    const isOpen = this.#port !== null && this.#openers.length === 0;
    if (isOpen || this.#isStopped) {
      done(null);
      return;
    }
    this.#openers.push(done);
    if (this.#port !== null) return;
    this.#port = this.#newPort();
    this.#listen(this.#port, this.#options.config.listenPeerUrls);
  }

  #listen(port: PeerPort, [url, ...rest]: readonly MemberUrl[]): void {
    if (url === undefined) {
      this.#opened(null);
      return;
    }
    port.listen(url.address, (result) => {
      if (result instanceof Error) this.#opened(listenError(url.text, result, "peer"));
      else this.#listen(port, rest);
    });
  }

  #opened(error: StartError | null): void {
    if (error !== null) {
      this.#port?.close();
      this.#port = null;
    }
    for (const done of this.#openers.splice(0)) done(error);
  }

  #newPort(): PeerPort {
    const { platform, config, start, membership, onState } = this.#options;
    const routes = new PeerRoutes({
      transport: this.transport,
      leases: () => this.#options.service().leases.peers,
      changes: () => this.#options.service().cluster.changes,
      hashes: () => this.#options.service().hashes,
      clusterId: start.clusterId,
      membership,
      disk: platform.disk,
      logger: platform.logger,
      snapDir: `${config.dataDir}/member/snap`,
      onState,
      isRemoved: (id) => membership.isRemoved(id),
      clock: platform.clock,
      versions: () => ({
        server: EMULATED_VERSION,
        cluster: membership.clusterVersion ?? "not_decided",
        storage: reportedStorageVersion(membership.clusterVersion),
      }),
    });
    return new PeerPort(platform, (connection) => routes.serve(connection));
  }

  #removed(): void {
    if (this.#isStopped) return;
    this.#options.onFatal(new RemovedError());
  }
}
