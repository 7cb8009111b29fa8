// The composition root: builds a member's part of a federation, and connects it to the replica.

import type { TimerHandle } from "../../platform/clock.ts";
import { FEDERATION } from "../../proto/features.ts";
import * as fed from "../../proto/gen/federationpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { ReplicaFederation } from "../../replica/federation-slot.ts";
import type { Replica, ReplicaOptions } from "../../replica/replica.ts";
import { StartError } from "../../replica/start-error.ts";
import type { Call } from "../../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { RpcMethod } from "../../rpc/methods.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import type { Consensus } from "../../service/consensus.ts";
import { proposalTimeoutMs, RequestField } from "../../service/propose/proposer.ts";
import { AdminService, type Reply } from "./admin-service.ts";
import { controlProblem } from "./admission.ts";
import type { Context } from "./context.ts";
import { listReports } from "./divergence.ts";
import { Enrolment, PrimaryDuties } from "./duties.ts";
import { kindOf, requestIdOf } from "./entries.ts";
import { Follower } from "./follower.ts";
import { Installer } from "./install.ts";
import { FederatedKeeper, LessorDuty } from "./leases.ts";
import { Links } from "./links.ts";
import { Outbox } from "./outbox.ts";
import { PeerService } from "./peer-service.ts";
import { FederatedReads } from "./reads.ts";
import { readLeft, writeLeft } from "./records.ts";
import { adjustStores, hasData, storeEffects } from "./store-effects.ts";
import { nameOf } from "./shared.ts";
import { type Change, FederatedState, isEnd } from "./state.ts";
import { registerMetrics, statusOf } from "./status.ts";
import { Takeover } from "./takeover.ts";
import { WitnessLease } from "./witness-lease.ts";
import { CurrentWitness } from "./witness.ts";

/** Only retries and time-outs wait for a tick. */
const TICK_MS = 100;
/** After this time without a primary, clients that require a leader are sent elsewhere. */
const CUT_OFF_MS = 10_000;

/** An unseeded standby has no users yet, so it would serve anybody. */
const UNSEEDED: WireError = {
  code: Code.unavailable,
  message: "skein: this standby has no data yet; see skeinctl federation status",
};
const ALLOWED_UNSEEDED = /^grpc\.health|\/Status$|\/MemberList$|\/Peer$/u;

/** A member's part of a federation. It lives as long as its replica. */
export class Federation implements ReplicaFederation {
  readonly router: FederatedState;
  readonly consensus: Consensus;
  readonly keeper: FederatedKeeper;
  readonly #options: ReplicaOptions;
  readonly #context: Context;
  readonly #links: Links;
  readonly #witness: CurrentWitness;
  readonly #lease: WitnessLease;
  readonly #duties: PrimaryDuties;
  readonly #enrolment: Enrolment;
  readonly #outbox: Outbox;
  readonly #reads: FederatedReads;
  readonly #follower: Follower;
  readonly #installer: Installer;
  readonly #takeover: Takeover;
  readonly #lessor: LessorDuty;
  readonly #admin: AdminService;
  readonly #peers: PeerService;
  readonly #status: () => pb.FederationStatus;
  #isEnabled: boolean;
  /** `--standby-of` is set, and the cluster has never left a federation. */
  #wantsPrimary = false;
  /** False after a restart until the other clusters were asked for a newer epoch. */
  #hasAsked: boolean;
  /** When this member could last serve writes. */
  #servedMs: number;
  #loggedRole = "";
  /** What `#isEnding` found, and for which state of the log. */
  #ending = { lastIndex: 0, appliedIndex: 0, isFound: false };
  #timer: TimerHandle = 0;
  #isWaking = false;
  #phase: "built" | "running" | "stopped" = "built";

  /** @throws StartError if a new standby has data of its own. */
  constructor(replica: Replica, options: ReplicaOptions) {
    this.#options = options;
    this.router = this.#newState(replica);
    const context = this.#newContext(replica);
    const { consensus: local, leaseKeeper, data } = replica.service.context;
    const isStandby = (): boolean => this.isStandby;
    this.#context = context;
    this.#isEnabled = replica.membership.features.includes(FEDERATION);
    // A feature that an entry has just enabled has no records, unless a restore left old ones.
    if (this.#isEnabled && replica.federation.isOpening) this.router.load();
    else if (this.#isEnabled) this.router.erase();
    this.#readFlag();
    this.#hasAsked = !this.router.isPrimary;
    this.#servedMs = context.now();
    const refusal = this.#standbyRefusal();
    if (refusal !== null && replica.federation.isOpening) throw refusal;
    const links = (this.#links = new Links(context));
    this.#witness = new CurrentWitness(context);
    const lease = (this.#lease = new WitnessLease(context, this.#witness, links));
    const duties = (this.#duties = new PrimaryDuties(context, links, lease));
    const takeover = (this.#takeover = new Takeover(context, this.#witness, links));
    const outbox = (this.#outbox = new Outbox(context, links, local));
    this.#enrolment = new Enrolment(context);
    this.#reads = new FederatedReads(context, links, data.reads);
    this.#follower = new Follower(context, links);
    this.#installer = new Installer(context, (error) => options.events.onFatal(error));
    this.#lessor = new LessorDuty(context);
    this.keeper = new FederatedKeeper(context, links, leaseKeeper);
    this.consensus = this.#newConsensus(local);
    const sources = { links, duties, lease, isStandby, problem: () => this.#problem() };
    const startedMs = context.now();
    this.#status = () => statusOf(context, { ...sources, startedMs });
    this.#admin = new AdminService(context, {
      links,
      duties,
      takeover,
      status: () => this.status(),
    });
    this.#peers = new PeerService(context, { links, outbox, duties, isStandby });
    registerMetrics(
      options.platform.metrics,
      context,
      this.#status,
      () => listReports(context).length,
    );
    replica.storage.committer.beforeCommit = () => this.router.save();
    this.#adjustReplica();
  }

  get isStandby(): boolean {
    const { stored, isPrimary } = this.router;
    return stored === null ? this.#wantsPrimary : !isPrimary;
  }

  start(): void {
    if (this.#phase !== "built") return;
    this.#phase = "running";
    this.#timer = this.#options.platform.clock.startTimer(0, this.#tick);
  }

  stop(): void {
    this.#phase = "stopped";
    this.#options.platform.clock.cancelTimer(this.#timer);
    for (const part of [this.#links, this.#follower, this.#installer, this.#admin]) part.stop();
    this.#witness.close();
  }

  featuresChanged(features: readonly string[]): void {
    if (features.includes(FEDERATION) === this.#isEnabled) return;
    this.#isEnabled = !this.#isEnabled;
    const { storage, start } = this.#context.replica;
    if (this.router.stored !== null) writeLeft(storage.backend, start.clusterId);
    this.router.erase();
    this.#readFlag();
    this.#adjustReplica();
  }

  termBegun(): void {
    this.#wake();
  }

  confirm(round: number): void {
    this.#reads.confirm(round);
  }

  admit({ method }: Call): WireError | null {
    if (this.router.shared !== undefined || !this.isStandby) return null;
    return ALLOWED_UNSEEDED.test(method.path) ? null : UNSEEDED;
  }

  refusals(): readonly Refusal[] {
    return NO_REFUSALS;
  }

  problemOf(control: Uint8Array): string | null {
    return controlProblem(control);
  }

  handle(callId: CallId, { name }: RpcMethod, request: unknown): void {
    const { sink } = this.#options.dispatcher;
    const reply: Reply = (result) => {
      if (result instanceof Uint8Array) return sink.reply(callId, result, 0, result.length);
      const refusal = { code: Code.failedPrecondition, message: result };
      const { code, message } = typeof result === "string" ? (refusal as WireError) : result;
      sink.finish(
        callId,
        code as Code,
        message.startsWith("skein: ") ? message : `skein: ${message}`,
      );
    };
    if (name !== "Status" && !this.#isEnabled && !this.isStandby)
      return reply(WIRE_ERRORS.notFederated.message);
    if (name !== "Peer") return this.#admin.handle(name, request, reply);
    const { payload } = request as pb.PeerMessage;
    this.#peers.handle(fed.decodeRequest(payload, 0, payload.length), (result) => {
      if (typeof result === "string") return reply(result);
      const response = fed.encodeResponseToBytes({ ...fed.createResponse(), ...result });
      reply(pb.encodePeerMessageToBytes({ payload: response }));
    });
  }

  /** A promoted standby usually keeps its flags, also after it has disabled the feature. */
  #readFlag(): void {
    const { replica, config, platform } = this.#context;
    if (config.federation.standbyOf.length === 0) return;
    this.#wantsPrimary = !readLeft(replica.storage.backend, replica.start.clusterId);
    if (this.#wantsPrimary) return;
    const remedy = "Remove the flag. A new standby needs empty data directories.";
    platform.logger.log("warn", "ignoring --standby-of: this cluster has left its federation", {
      remedy,
    });
  }

  #mayServe(): boolean {
    const { stored, isPrimary, epoch } = this.router;
    if (stored === null) return !this.isStandby;
    if (!isPrimary || this.#links.highestEpoch > epoch!.number) return false;
    return this.router.shared!.witness === undefined ? this.#hasAsked : this.#lease.isHeld;
  }

  /**
   * True if the log has a step down that is not applied here. Another member may have passed it on
   * already, so a renewal must not rely on an earlier confirmation of leadership.
   */
  #isEnding(): boolean {
    const { group } = this.#context.replica;
    const { lastIndex, appliedIndex } = group;
    if (lastIndex !== this.#ending.lastIndex || appliedIndex !== this.#ending.appliedIndex) {
      const isFound = group.isLeader && group.unapplied().some(isEnd);
      this.#ending = { lastIndex, appliedIndex, isFound };
    }
    return this.#ending.isFound;
  }

  #newState(replica: Replica): FederatedState {
    const { service, start, store, storage } = replica;
    const take = (data: Uint8Array): CallId =>
      service.proposer.take(requestIdOf(start.memberId, data), "timeout");
    return new FederatedState({
      ...storeEffects(replica, storage.backend),
      clusterId: start.clusterId,
      bump: (amount) => {
        const revision = store.currentRevision;
        store.bumpRevision(amount);
        service.watch.hub.bumped(revision);
        storage.compact();
      },
      applying: (data) => {
        if (!this.router.isPrimary || this.#lease.isHeld) return;
        // The request takes effect, but a primary without its lease does not confirm that.
        const { code, message } = WIRE_ERRORS.timeout;
        const callId = take(data);
        if (callId >= 0) this.#options.dispatcher.sink.finish(callId, code, message);
      },
      refused: (data) => this.#outbox.refused(data),
      progressed: (progress) => this.#duties.progressed(progress),
      changed: (data) => {
        this.#adjustReplica();
        service.proposer.take(requestIdOf(start.memberId, data));
        this.#wake();
      },
    });
  }

  #newContext(replica: Replica): Context {
    const { platform, config } = this.#options;
    const { proposer, reads } = replica.service;
    const state = this.router;
    const encode = (change: Change): Uint8Array =>
      fed.encodeControlToBytes({ epoch: state.epoch?.number ?? 0, change });
    // Nothing may be proposed while an entry is applied, or a round of reads is completed.
    const later = (done: ((isDone: boolean) => void) | undefined, isDone: boolean): void => {
      if (done !== undefined) platform.clock.defer(() => this.#phase !== "stopped" && done(isDone));
    };
    return {
      ...{ platform, config, replica, state },
      timeoutMs: proposalTimeoutMs(config.electionTimeoutMs),
      now: () => platform.clock.monotonicMs(),
      propose: (change, done) => {
        const settle = (error: string | null): void => later(done, error === null);
        const refusal = proposer.proposeInternal(RequestField.federation, encode(change), settle);
        if (refusal !== null) settle(refusal);
        return refusal === null;
      },
      proposeAsLeader: (change, done) => {
        const settle = (error: string | null): void => later(done, error === null);
        return proposer.proposeAsLeader(RequestField.federation, encode(change), settle) === null;
      },
      afterLocalRead: (done) =>
        void reads.add(
          () => later(done, true),
          () => later(done, false),
        ),
      mayServe: () => this.#mayServe(),
      ownSite: () => {
        const { name, advertiseUrls } = config.federation;
        const voters = replica.membership.list().filter(({ isLearner }) => !isLearner);
        const urls =
          advertiseUrls.length > 0 ? advertiseUrls : voters.flatMap((each) => each.clientUrls);
        const own = state.stored ?? { id: 0, name: name || replica.start.clusterId.toString(16) };
        return { id: own.id, name: own.name, urls: [...urls] };
      },
      wake: () => this.#wake(),
    };
  }

  #newConsensus(local: Consensus): Consensus {
    const { now } = this.#context;
    return {
      ...local,
      // The entry that enables the feature on a new standby has no primary to go to.
      propose: (data, hasPriority) =>
        this.router.stored === null
          ? local.propose(data, hasPriority)
          : this.#outbox.propose(data, hasPriority),
      proposeAsLeader: (data) =>
        (kindOf(data) !== "request" || this.#mayServe()) && local.proposeAsLeader(data),
      unapplied: () => [...this.router.queue.all(), ...local.unapplied()],
      // A standby's requests are not lost with its leader.
      lostBeforeMs: () => (this.isStandby ? Number.NEGATIVE_INFINITY : local.lostBeforeMs()),
      readNow: () => local.readNow() && this.#mayServe(),
      ledMs: () =>
        this.#mayServe() && !this.#isEnding() ? local.ledMs() : Number.NEGATIVE_INFINITY,
      hasLeader: () => local.hasLeader() && now() - this.#servedMs < CUT_OFF_MS,
    };
  }

  #adjustReplica(): void {
    const { replica } = this.#context;
    adjustStores(replica, this.router);
    replica.storage.quota.isSuspended = this.isStandby;
  }

  #standbyRefusal(): StartError | null {
    const { replica, config } = this.#context;
    if (this.router.stored !== null || !this.isStandby) return null;
    if (this.#options.extend !== undefined) {
      return new StartError("a sharded cluster cannot be a standby", "Remove --standby-of.");
    }
    if (!hasData(replica)) return null;
    return new StartError(
      `--standby-of would overwrite the keys, leases or users in ${config.dataDir}`,
      "Start a standby with empty data directories, or remove the flag.",
    );
  }

  #wake(): void {
    if (this.#isWaking || this.#phase !== "running") return;
    this.#isWaking = true;
    this.#options.platform.clock.defer(this.#update);
  }

  readonly #update = (): void => {
    this.#isWaking = false;
    if (this.#phase !== "running") return;
    this.#links.update();
    this.#lease.update();
    this.#lessor.update();
    this.#reads.update();
    this.#outbox.update();
    this.#follower.update();
    this.#takeover.update();
    this.#installer.update();
    this.#admin.update();
  };

  readonly #tick = (): void => {
    const { platform, events } = this.#options;
    const refusal = this.#standbyRefusal();
    if (refusal !== null) return events.onFatal(refusal);
    this.#timer = platform.clock.startTimer(TICK_MS, this.#tick);
    if (this.router.stored === null && this.isStandby) this.#enrolment.tick();
    this.#links.refresh();
    this.#hasAsked ||= this.#links.wereTried;
    if (this.#mayServe() || this.#links.current !== undefined) this.#servedMs = this.#context.now();
    this.#duties.tick();
    this.keeper.tick();
    this.#logRole();
    this.#update();
  };

  #logRole(): void {
    const { shared, epoch, isPrimary } = this.router;
    if (shared === undefined) return;
    const fields = {
      role: isPrimary ? "primary" : "standby",
      epoch: epoch!.number,
      primary: shared.ended ? "none" : nameOf(shared, epoch!.primary),
      "waits-for": shared.waitsFor === 0 ? "none" : nameOf(shared, shared.waitsFor),
    };
    const text = Object.values(fields).join();
    if (text !== this.#loggedRole)
      this.#options.platform.logger.log("info", "federation changed", fields);
    this.#loggedRole = text;
  }

  #problem(): string {
    const parts = [this.#links, this.#follower, this.#lease, this.#takeover];
    const all = this.router.stored === null ? [this.#enrolment] : parts;
    return all
      .map(({ problem }) => problem.text)
      .filter(Boolean)
      .join("; ");
  }

  /** The response of Federation.Status. */
  status(): pb.FederationStatus {
    const { store, service } = this.#context.replica;
    const header = service.context.header.toObject(store.currentRevision);
    return { ...this.#status(), header, reports: listReports(this.#context) };
  }
}
