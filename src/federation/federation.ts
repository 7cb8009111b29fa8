// The composition root: builds a member's part of a federation, and connects it to the replica.

import type { Sliced } from "../base/sliced.ts";
import { copyOf } from "../base/span.ts";
import type { TimerHandle } from "../platform/clock.ts";
import { FEDERATION } from "../proto/features.ts";
import * as fed from "../proto/gen/federationpb.ts";
import * as pb from "../proto/gen/skeinpb.ts";
import { type KeySpaceRequest, RequestField } from "../proto/log-request.ts";
import { type Entry, EntryType } from "../raft/types.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import { StartError } from "../replica/start-error.ts";
import type { Handler } from "../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import { type MethodPath, METHODS, type RpcMethod } from "../rpc/methods.ts";
import { NO_REFUSALS, type Refusal } from "../rpc/refusal.ts";
import { type CallId, Code } from "../rpc/rpc.ts";
import type { ClusterConsensus, KeyConsensus } from "../service/consensus.ts";
import type { ServiceHandlers } from "../service/handlers.ts";
import type { KeySpace, KeyStorage, SomeHandlers } from "../service/key-space.ts";
import { revocationsIn } from "../service/lease/pending-revocations.ts";
import { proposalTimeoutMs } from "../service/propose/proposer.ts";
import { RequestIdReader } from "../service/propose/request-id.ts";
import type { RunEntry } from "../state/apply/results.ts";
import { AdminService, type Reply } from "./admin/admin-service.ts";
import { controlProblem, PRIMARY_DISK_FULL } from "./admission.ts";
import { type Context, hasAppliedTerm, ownSiteOf } from "./context.ts";
import { listReports } from "./divergence.ts";
import { Enrolment, PrimaryDuties } from "./duties.ts";
import { kindOf, requestFieldOf } from "./entries.ts";
import { Fencing } from "./fencing.ts";
import { Follower } from "./follower.ts";
import { Installer } from "./install.ts";
import { FederatedKeeper, LessorDuty } from "./leases.ts";
import { HELLO_INTERVAL_MS, Links } from "./links.ts";
import { checkingPeerUrls } from "./new-urls.ts";
import { Obstacles } from "./admin/obstacles.ts";
import { RequestOutbox } from "./outbox.ts";
import { PeerService } from "./peer-service.ts";
import { FederatedReads } from "./reads.ts";
import { leaveLineage, readLeft, writeLeft } from "./records.ts";
import { Refusals } from "./refusals.ts";
import { adjustStores, hasData, storeEffects } from "./store-effects.ts";
import { nameOf } from "./shared.ts";
import { FenceMark, identityRefusal } from "./start.ts";
import { type Change, FederatedState, isEnd } from "./state.ts";
import { registerMetrics, statusOf } from "./admin/status.ts";
import { Takeover } from "./takeover.ts";
import { GivenPromises } from "./witness/given-promises.ts";
import { HeldPromises } from "./witness/held-promises.ts";
import { Verification } from "./witness/verification.ts";
import { WitnessLease } from "./witness/witness-lease.ts";
import { CurrentWitness } from "./witness/witness.ts";

/** Only retries and time-outs wait for a tick. */
const TICK_MS = 100;
/** How long a cluster that may have lost its state waits for the hello of one that remembers it. */
const LISTEN_MS = 1.5 * HELLO_INTERVAL_MS;

/** The key space of a cluster in a federation. It lives as long as its replica. */
export class FederatedKeySpace implements KeySpace {
  readonly sharesUsers = true;
  readonly state: FederatedState;
  readonly storage: KeyStorage;
  readonly consensus: KeyConsensus;
  readonly leaseKeeper: FederatedKeeper;
  readonly #host: KeySpaceHost;
  readonly #local: KeySpace;
  readonly #context: Context;
  readonly #fencing: Fencing;
  readonly #fenceMark: FenceMark;
  readonly #refusals: Refusals;
  readonly #links: Links;
  readonly #witness: CurrentWitness;
  readonly #lease: WitnessLease;
  readonly #verification: Verification;
  readonly #heldPromises: HeldPromises;
  readonly #givenPromises: GivenPromises;
  readonly #duties: PrimaryDuties;
  readonly #enrolment: Enrolment;
  readonly #outbox: RequestOutbox;
  readonly #reads: FederatedReads;
  readonly #follower: Follower;
  readonly #installer: Installer;
  readonly #takeover: Takeover;
  readonly #obstacles: Obstacles;
  readonly #lessor: LessorDuty;
  readonly #admin: AdminService;
  readonly #peers: PeerService;
  readonly #status: () => pb.FederationStatus;
  #isEnabled: boolean;
  /** `--standby-of` is set, and the cluster has never left a federation. */
  #wantsPrimary = false;
  /** False after a start, until the other clusters have had their chance to fence this one. */
  #hasAsked: boolean;
  /** When this member first had a leader and had applied its log. */
  #caughtUpMs: number | null = null;
  #loggedRole = "";
  /** What `#isEnding` found, and for which state of the log. */
  #ending = { lastIndex: 0, appliedIndex: 0, isFound: false };
  #timer: TimerHandle = 0;
  #isWaking = false;
  #phase: "built" | "running" | "stopped" = "built";

  /**
   * `local` is the key space that this one replaces. `replicaPhase` is `opening` while the replica
   * is built, and so has applied no entry.
   * @throws StartError if a new standby has data of its own, or the data is another cluster's.
   */
  constructor(host: KeySpaceHost, local: KeySpace, replicaPhase: "opening" | "running") {
    const isOpening = replicaPhase === "opening";
    const { clusterConsensus, keyReads } = host.service;
    this.#host = host;
    this.#local = local;
    this.storage = local.storage;
    this.state = this.#newState(host);
    const context = this.#newContext(host);
    this.#context = context;
    this.#isEnabled = host.membership.features.includes(FEDERATION);
    // A feature that an entry has just enabled has no records, unless a restore left old ones.
    if (this.#isEnabled && isOpening) this.state.load();
    else if (this.#isEnabled) this.state.erase();
    this.#readFlag();
    this.#hasAsked = !isOpening && hasAppliedTerm(host);
    const refusal = this.#startRefusal();
    if (refusal !== null && isOpening) throw refusal;
    const fencing = (this.#fencing = new Fencing(context, () => this.#wantsPrimary));
    this.#fenceMark = new FenceMark(context);
    fencing.recall(this.#fenceMark.read());
    const links = (this.#links = new Links(context, fencing));
    const witness = (this.#witness = new CurrentWitness(context));
    const lease = (this.#lease = new WitnessLease(context, witness, fencing));
    const verification = (this.#verification = new Verification(context, witness));
    this.#heldPromises = new HeldPromises(context, lease, verification, fencing);
    const promises = (this.#givenPromises = new GivenPromises(context, verification));
    const duties = (this.#duties = new PrimaryDuties(context, fencing, lease));
    const takeover = new Takeover(context, { witness, links, fencing, promises });
    this.#takeover = takeover;
    const obstacles = (this.#obstacles = new Obstacles(context, links, takeover));
    const problem = (): string => this.#problem();
    const hasAsked = (): boolean => this.#hasAsked;
    const refusals = new Refusals(context, { links, duties, fencing, hasAsked, problem });
    this.#refusals = refusals;
    this.#outbox = new RequestOutbox(context, links, clusterConsensus, refusals);
    this.#enrolment = new Enrolment(context);
    this.#reads = new FederatedReads(context, links, keyReads, refusals);
    this.#follower = new Follower(context, links);
    this.#installer = new Installer(context, host.onFatal);
    this.#lessor = new LessorDuty(context);
    this.leaseKeeper = new FederatedKeeper(context, links, host.leaderLeases);
    this.consensus = this.#newConsensus(clusterConsensus);
    const startedMs = context.now();
    const sources = { links, duties, lease, refusals, obstacles, problem, startedMs };
    this.#status = () => statusOf(context, sources);
    this.#admin = this.#newAdminService();
    this.#peers = this.#newPeerService();
    registerMetrics(
      host.platform.metrics,
      context,
      this.#status,
      () => listReports(context).length,
      () => this.#heldPromises.areHeld || promises.isPromised,
    );
    host.storage.committer.beforeCommit = () => this.state.save();
    this.#adjustReplica();
  }

  get isStandby(): boolean {
    const { stored, isPrimary } = this.state;
    return stored === null ? this.#wantsPrimary || this.#fencing.fence !== undefined : !isPrimary;
  }

  get appliesUnsynced(): boolean {
    return false;
  }

  get mayCompact(): boolean {
    return !this.isStandby;
  }

  get isBlocked(): boolean {
    return this.state.isBlocked;
  }

  applyEntry(entry: Entry, run: RunEntry): Sliced<void> {
    return this.state.apply(entry.index, entry.term, entry.data, (data) => run(entry, data));
  }

  applyRequest(): boolean {
    return false;
  }

  start(): void {
    if (this.#phase !== "built") return;
    this.#phase = "running";
    this.#timer = this.#host.platform.clock.startTimer(0, this.#tick);
  }

  stop(): void {
    this.#phase = "stopped";
    this.#host.platform.clock.cancelTimer(this.#timer);
    for (const part of [this.#links, this.#follower, this.#installer, this.#admin]) part.stop();
    this.#obstacles.stop();
    this.#verification.stop();
    this.#heldPromises.stop();
    this.#witness.close();
  }

  /** The calls that wait for the primary are in the service's proposer and pending reads. */
  endCalls(): void {}

  featuresChanged(features: readonly string[]): void {
    if (features.includes(FEDERATION) === this.#isEnabled) return;
    this.#isEnabled = !this.#isEnabled;
    const { storage, clusterId } = this.#host;
    const { stored, shared } = this.state;
    if (stored !== null) writeLeft(storage.backend, clusterId);
    if (shared !== undefined) leaveLineage(storage.backend, shared.lineage);
    this.state.erase();
    this.#readFlag();
    this.#adjustReplica();
  }

  termBegun(): void {
    this.#wake();
  }

  readable(round: number): void {
    this.#reads.confirm(round);
  }

  admit(method: RpcMethod): WireError | null {
    return this.#refusals.admit(method);
  }

  refusals(): readonly Refusal[] {
    const { reported } = this.#refusals;
    if (reported !== null) return [reported];
    return this.#links.primary?.view!.isDiskShort ? [PRIMARY_DISK_FULL] : NO_REFUSALS;
  }

  problemOf(request: KeySpaceRequest): string | null {
    if (request.case !== "federation") return this.#local.problemOf(request);
    return controlProblem(request.value);
  }

  handlers(usual: ServiceHandlers): SomeHandlers {
    const handler: Handler = {
      request: (callId, bytes, start, end) => {
        const { method } = this.#host.dispatcher.calls.find(callId)!;
        // The request outlives this function, so it is decoded from a copy.
        this.#handle(callId, method, method.decode(copyOf(bytes, start, end), 0, end - start));
      },
    };
    const handlers = this.#local.handlers(usual);
    for (const { service, path } of METHODS) {
      if (service === "skeinpb.Federation") handlers[path as MethodPath] = handler;
    }
    for (const name of ["MemberAdd", "MemberUpdate"] as const) {
      const path = `etcdserverpb.Cluster/${name}` as const;
      handlers[path] = checkingPeerUrls(this.#context, handlers[path] ?? usual[path]);
    }
    return handlers;
  }

  #handle(callId: CallId, { name }: RpcMethod, request: unknown): void {
    const { sink } = this.#host.dispatcher;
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
    if (name !== "Status" && name !== "Peer" && !this.#isEnabled && !this.isStandby)
      return reply(WIRE_ERRORS.notFederated.message);
    if (name !== "Peer") return this.#admin.handle(callId, name, request, reply);
    const { payload } = request as pb.PeerMessage;
    this.#peers.handle(callId, fed.decodeRequest(payload, 0, payload.length), (result) => {
      if (typeof result === "string") return reply(result);
      const response = fed.encodeResponseToBytes({ ...fed.createResponse(), ...result });
      reply(pb.encodePeerMessageToBytes({ payload: response }));
    });
  }

  /** A promoted standby usually keeps its flags, also after it has disabled the feature. */
  #readFlag(): void {
    const { host, config, platform } = this.#context;
    if (config.federation.standbyOf.length === 0) return;
    this.#wantsPrimary = !readLeft(host.storage.backend, host.clusterId);
    if (this.#wantsPrimary) return;
    const remedy = "Remove the flag. A new standby needs empty data directories.";
    platform.logger.log("warn", "ignoring --standby-of: this cluster has left its federation", {
      remedy,
    });
  }

  #mayServe(): boolean {
    const { stored, isPrimary, epoch } = this.state;
    const { fence, highestEpoch } = this.#fencing;
    if (!this.#hasAsked || fence !== undefined) return false;
    if (stored === null) return !this.#wantsPrimary;
    if (!isPrimary || highestEpoch > epoch!.number) return false;
    return this.#lease.isHeld || this.#heldPromises.areHeld;
  }

  /** Only the applied log says which other clusters there are. */
  #finishAsking(): void {
    if (this.#hasAsked || !hasAppliedTerm(this.#host) || this.#startRefusal() !== null) return;
    const nowMs = this.#context.now();
    this.#caughtUpMs ??= nowMs;
    this.#links.refresh();
    // The data may be from before the federation began, or before its present standbys joined.
    // The answer of a known standby does not rule that out, because its data may be just as old.
    if (!this.isStandby && nowMs - this.#caughtUpMs < LISTEN_MS) return;
    this.#hasAsked = this.#links.wereTried && !this.#fencing.isChecking;
  }

  /**
   * True if the log has a step down that is not applied here. Another member may have passed it on
   * already, so a renewal must not rely on an earlier confirmation of leadership.
   */
  #isEnding(): boolean {
    const { group } = this.#host;
    const { lastIndex, appliedIndex } = group;
    if (lastIndex !== this.#ending.lastIndex || appliedIndex !== this.#ending.appliedIndex) {
      const isFound = group.isLeader && group.unapplied().some(isEnd);
      this.#ending = { lastIndex, appliedIndex, isFound };
    }
    return this.#ending.isFound;
  }

  #newAdminService(): AdminService {
    return new AdminService(this.#context, {
      links: this.#links,
      duties: this.#duties,
      lease: this.#lease,
      takeover: this.#takeover,
      obstacles: this.#obstacles,
      fencing: this.#fencing,
      status: () => this.status(),
    });
  }

  #newPeerService(): PeerService {
    return new PeerService(this.#context, {
      fencing: this.#fencing,
      refusals: this.#refusals,
      outbox: this.#outbox,
      obstacles: this.#obstacles,
      duties: this.#duties,
      lease: this.#lease,
      promises: this.#givenPromises,
      verification: this.#verification,
      problem: () => this.#problem(),
      isEnabled: () => this.#isEnabled,
    });
  }

  #newState(host: KeySpaceHost): FederatedState {
    const { service, store, storage } = host;
    const take = (data: Uint8Array): CallId =>
      service.proposer.take(this.#context.ownRequestId(data), "timeout");
    return new FederatedState({
      ...storeEffects(host, storage.backend),
      clusterId: host.clusterId,
      bump: (amount) => {
        const revision = store.currentRevision;
        store.bumpRevision(amount);
        host.watch().hub.bumped(revision);
        storage.compact(host.group);
      },
      applying: (data) => {
        this.#refusals.applying(data);
        if (!this.state.isPrimary || this.#mayServe()) return;
        // The request takes effect, but a primary that may not serve does not confirm that.
        const { code, message } = WIRE_ERRORS.timeout;
        const callId = take(data);
        if (callId >= 0) this.#host.dispatcher.sink.finish(callId, code, message);
      },
      refused: (data) => this.#outbox.refused(data),
      progressed: (progress) => this.#duties.progressed(progress),
      promised: (isServing) => this.#givenPromises.promised(isServing),
      intended: () => this.#verification.reset(),
      changed: (data) => {
        this.#fencing.changed();
        this.#adjustReplica();
        service.proposer.take(this.#context.ownRequestId(data));
        this.#wake();
      },
    });
  }

  #newContext(host: KeySpaceHost): Context {
    const { platform, config } = this.#host;
    const { proposer, clusterReads } = host.service;
    const state = this.state;
    const requestIds = new RequestIdReader(host.memberId);
    const encode = (change: Change): Uint8Array =>
      fed.encodeControlToBytes({ epoch: state.epoch?.number ?? 0, change });
    // Nothing may be proposed while an entry is applied, or a round of reads is completed.
    const later = (done: ((isDone: boolean) => void) | undefined, isDone: boolean): void => {
      if (done !== undefined) platform.clock.defer(() => this.#phase !== "stopped" && done(isDone));
    };
    return {
      platform,
      config,
      host,
      state,
      memory: platform.memory.account("federation"),
      isStandby: () => this.isStandby,
      timeoutMs: proposalTimeoutMs(config.electionTimeoutMs),
      ownRequestId: (data) => requestIds.read({ type: EntryType.normal, data }),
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
        void clusterReads.add(
          () => later(done, true),
          () => later(done, false),
        ),
      mayServe: () => this.#mayServe(),
      ownSite: () => ownSiteOf(host, state),
      wake: () => this.#wake(),
    };
  }

  #newConsensus(local: ClusterConsensus): KeyConsensus {
    return {
      scope: "keys",
      readIndex: () => local.readIndex(),
      appliedTerm: () => local.appliedTerm(),
      status: () => local.status(),
      // The entry that enables the feature on a new standby has no primary to go to.
      propose: (data, hasPriority) =>
        this.state.stored === null && requestFieldOf(data) === RequestField.settingsChange
          ? local.propose(data, hasPriority)
          : this.#outbox.propose(data, hasPriority),
      proposeAsLeader: (data) =>
        (kindOf(data) !== "request" || this.#mayServe()) && local.proposeAsLeader(data),
      withdraw: (matches) => this.#outbox.withdraw(matches),
      pendingRevocations: () =>
        revocationsIn([...this.state.queue.all(), ...this.#host.group.unapplied()]),
      isAlone: () => false,
      readNow: () => local.readNow() && this.#mayServe(),
      ledMs: () =>
        this.#mayServe() && !this.#isEnding() ? local.ledMs() : Number.NEGATIVE_INFINITY,
      hasLeader: () => local.hasLeader() && !this.#refusals.isCutOff,
    };
  }

  #adjustReplica(): void {
    const { host } = this.#context;
    adjustStores(host, this.state);
    host.storage.quota.isSuspended = this.isStandby;
  }

  #startRefusal(): StartError | null {
    const { host, config } = this.#context;
    // At the start, the record may still be in the WAL.
    if (this.state.stored !== null) return this.#hasAsked ? null : identityRefusal(this.#context);
    if (!this.#wantsPrimary || !hasData(host)) return null;
    return new StartError(
      `--standby-of would overwrite the keys, leases or users in ${config.dataDir}`,
      "Remove the flag; or move the data aside, and start a standby with empty data directories.",
    );
  }

  #wake(): void {
    if (this.#isWaking || this.#phase !== "running") return;
    this.#isWaking = true;
    this.#host.platform.clock.defer(this.#update);
  }

  readonly #update = (): void => {
    this.#isWaking = false;
    if (this.#phase !== "running") return;
    this.#finishAsking();
    this.#fencing.update();
    this.#refusals.update();
    this.#fenceMark.update(this.#fencing.unrecorded);
    this.#links.update();
    if (this.#hasAsked) this.#lease.update();
    this.#lessor.update();
    this.#reads.update();
    this.#outbox.update();
    this.#follower.update();
    if (this.#hasAsked) this.#takeover.update();
    this.#installer.update();
    this.#admin.update();
    this.#context.memory.set(this.state.queue.bytes + this.#follower.inFlightBytes);
  };

  readonly #tick = (): void => {
    const { platform, onFatal } = this.#host;
    const refusal = this.#startRefusal();
    if (refusal !== null) return onFatal(refusal);
    this.#timer = platform.clock.startTimer(TICK_MS, this.#tick);
    if (this.state.shared === undefined && this.isStandby)
      this.#enrolment.tick(this.#fencing.fence, this.#wantsPrimary);
    this.#links.refresh();
    this.#refusals.tick();
    this.#obstacles.tick();
    this.#givenPromises.tick();
    // In a rolling restart, the last member that can vouch may not outlast the wait for a hello.
    const isListening = this.#caughtUpMs !== null && this.state.isPrimary;
    if (this.#hasAsked || isListening) this.#verification.tick();
    if (this.#hasAsked) this.#heldPromises.tick();
    if (this.#hasAsked) this.#duties.tick();
    this.leaseKeeper.tick();
    this.#logRole();
    this.#update();
  };

  #logRole(): void {
    const { shared, epoch, isPrimary } = this.state;
    if (shared === undefined) return;
    const fields = {
      role: isPrimary ? "primary" : "standby",
      epoch: epoch!.number,
      primary: shared.ended ? "none" : nameOf(shared, epoch!.primary),
      "waits-for": shared.waitsFor === 0 ? "none" : nameOf(shared, shared.waitsFor),
    };
    const text = Object.values(fields).join();
    if (text !== this.#loggedRole)
      this.#host.platform.logger.log("info", "federation changed", fields);
    this.#loggedRole = text;
  }

  #problem(): string {
    const login = { problem: this.#links.loginProblem };
    const suspension = { problem: this.#heldPromises.suspension };
    const promises = [suspension, this.#heldPromises, this.#givenPromises];
    const parts = [this.#links, login, this.#follower, this.#lease, ...promises, this.#takeover];
    const all = this.state.stored === null ? [this.#enrolment] : parts;
    return all
      .map(({ problem }) => problem.text)
      .filter(Boolean)
      .join("; ");
  }

  /** The response of Federation.Status. */
  status(): pb.FederationStatus {
    const { store, service } = this.#host;
    const header = service.header.toObject(store.currentRevision);
    return { ...this.#status(), header, reports: listReports(this.#context) };
  }
}
