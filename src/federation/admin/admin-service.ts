/** The methods of skeinpb.Federation that operators call. */
import { GrpcCode } from "../../client/errors.ts";
import { createSite } from "../../proto/gen/federationpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import { alarmName, AlarmType } from "../../state/membership/alarms.ts";
import { rangeProblem } from "../admission.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { Context } from "../context.ts";
import { doubtOf } from "./difference.ts";
import { listReports, readReport } from "../divergence.ts";
import { founding, type PrimaryDuties, SILENT_MS } from "../duties.ts";
import type { Fencing } from "../fencing.ts";
import { explain, HELLO_TIMEOUT_MS, type Links } from "../links.ts";
import { checkUrls, seedRefusal, UNPROVEN } from "../new-urls.ts";
import type { Obstacles } from "./obstacles.ts";
import { CallError, urlProblem } from "../remote.ts";
import {
  configurationProblem,
  findSite,
  isSuperseded,
  nameOf,
  removalProblem,
  unknownSite,
} from "../shared.ts";
import { type Change, REVISION_BUMP } from "../state.ts";
import type { Plan, Takeover } from "../takeover.ts";
import type { WitnessLease } from "../witness/witness-lease.ts";
import { WitnessSetup } from "../witness/witness-setup.ts";

/** With this TTL, the grace period and an election, a standby takes over within 15 s. */
const WITNESS_TTL_DEFAULT_S = 8;
/** How long a call waits for the clusters to settle. Less than a client's default time limit. */
const SETTLE_MS = 20_000;
/** The last report of a standby that has stopped may be applied this much later. */
const LAST_REPORT_MS = 1000;
/** How long a switch-over waits for the standby to catch up, before it changes anything. */
const CATCH_UP_MS = 5000;
/** The metadata in which a standby names the users by which it has authorized a command. */
const AUTHORIZED_BY = "skein-auth-revision";
const NAME_BY_FLAG =
  "Restart the members with the primary's URLs in --standby-of, and run the command again";

/** Answers a call with an encoded response, or refuses it with a message or an error. */
export type Reply = (result: Uint8Array | string | CallError) => void;

export interface AdminServiceOptions {
  readonly links: Links;
  readonly duties: PrimaryDuties;
  readonly lease: WitnessLease;
  readonly takeover: Takeover;
  readonly obstacles: Obstacles;
  readonly fencing: Fencing;
  readonly status: () => pb.FederationStatus;
}

interface Wait {
  readonly isOver: () => boolean;
  readonly endMs: number;
  readonly done: (isOver: boolean) => void;
}

/** Each method first reads from its own cluster, so that it acts on the present role. */
export class AdminService {
  readonly #context: Context;
  readonly #options: AdminServiceOptions;
  readonly #waits = new Set<Wait>();
  /** The checks of new witnesses that are in progress. */
  readonly #setups = new Set<WitnessSetup>();

  constructor(context: Context, options: AdminServiceOptions) {
    this.#context = context;
    this.#options = options;
  }

  handle(callId: CallId, method: string, request: unknown, reply: Reply): void {
    const { host, afterLocalRead } = this.#context;
    if (method === "Status") return this.#replyStatus(reply);
    if (method === "Divergence") return this.#divergence(request as pb.DivergenceRequest, reply);
    afterLocalRead((isCurrent) => {
      if (!host.service.isLive(callId)) return;
      // This member may have been behind when it admitted the call.
      const denial = host.service.access.checkRoot(callId);
      const authorizedBy = host.dispatcher.sink.metadata(callId, AUTHORIZED_BY) ?? this.#users;
      if (denial !== null) host.dispatcher.calls.abort(callId, denial);
      else if (!isCurrent) reply(new CallError(GrpcCode.unavailable, "this cluster has no quorum"));
      else if (authorizedBy !== this.#users) reply(this.#otherUsers());
      else {
        checkUrls(this.#context, callId, this.#urlsIn(method, request), (mayDial) => {
          if (mayDial) this.#run(method, request, reply);
          else reply(`${UNPROVEN}. ${method === "Rejoin" ? NAME_BY_FLAG : "Enable it first"}`);
        });
      }
    });
  }

  /** The URLs at which a command would make this cluster's members log in. */
  #urlsIn(method: string, request: unknown): readonly string[] {
    if (method === "Rejoin") return (request as pb.RejoinRequest).endpoints;
    const { config, state } = this.#context;
    const { change } = request as pb.ConfigureRequest;
    const logsIn = state.isPrimary && config.federation.witnessCredentials.user !== "";
    return logsIn && change?.case === "witness" ? change.value.endpoints : [];
  }

  #run(method: string, request: unknown, reply: Reply): void {
    if (this.#context.state.shared === undefined) this.#withoutState(method, request, reply);
    else if (method === "Promote") this.#promote(request as pb.PromoteRequest, reply);
    else if (method === "Rejoin") this.#rejoin(request as pb.RejoinRequest, reply);
    else if (method === "Switchover") this.#switchover(request as pb.ClusterName, reply);
    else if (method === "Remove") this.#remove(request as pb.ClusterName, reply);
    else this.#configure(request as pb.ConfigureRequest, reply);
  }

  update(): void {
    for (const wait of this.#waits) {
      const isOver = wait.isOver();
      if (!isOver && this.#context.now() < wait.endMs) continue;
      this.#waits.delete(wait);
      wait.done(isOver);
    }
  }

  stop(): void {
    for (const setup of this.#setups) setup.close();
  }

  /** Identifies the present users and roles: the auth revision, or "off" without authentication. */
  get #users(): string {
    const { isEnabled, revision } = this.#context.host.authStore;
    return isEnabled ? String(revision) : "off";
  }

  #otherUsers(): string {
    const { name, urls } = this.#context.ownSite();
    return (
      "the standby has not applied the latest change of users or roles; nothing was changed. " +
      `Try again, or run the command at ${name} (${urls.join(",")})`
    );
  }

  /** A cluster that has lost its federation's state can only rejoin it, or give it up. */
  #withoutState(method: string, request: unknown, reply: Reply): void {
    const { fence } = this.#options.fencing;
    if (fence === undefined) return reply("this cluster has no data of a federation yet");
    if (this.#context.state.stored === null)
      return reply("first start all members of this cluster, or run skeinctl member remove");
    if (method === "Rejoin") {
      const refusal = seedRefusal(this.#context);
      if (refusal !== null) return reply(refusal);
      const { standbyOf } = this.#context.config.federation;
      const sources = [(request as pb.RejoinRequest).endpoints, fence.urls, [...standbyOf]];
      const endpoints = sources.find((urls) => urls.length > 0);
      if (endpoints !== undefined) return this.#rejoin({ endpoints }, reply);
      return reply(`no cluster with this member's password has named the primary. ${NAME_BY_FLAG}`);
    }
    const { force, dryRun } = request as pb.PromoteRequest;
    if (method === "Promote" && force) this.#beginFederation(dryRun, reply);
    else reply(fence.reason);
  }

  #beginFederation(isDryRun: boolean, reply: Reply): void {
    const { state, host, config, propose } = this.#context;
    const { user, certFile } = config.federation.credentials;
    if ((user !== "" || certFile !== "") && !host.authStore.isEnabled) {
      return reply(
        "this cluster has no authentication, so it cannot verify that you are an operator. To " +
          "continue with its data, restart its members without --federation-user and " +
          "--federation-cert-file, and try again",
      );
    }
    const response = pb.encodePromoteResponseToBytes({
      ...pb.createPromoteResponse(),
      header: this.#options.status().header,
      epoch: 1,
      revision: host.store.currentRevision,
      behindMs: -1,
      warnings: [
        "This cluster begins a new federation with the keys and users that it has now.",
        "The old federation's clusters keep their data, and do not follow it. Stop them first.",
      ],
    });
    if (isDryRun) return reply(response);
    propose(founding(this.#context, state.stored!.id), () =>
      reply(state.isPrimary ? response : "the promotion timed out; see the status"),
    );
  }

  #replyStatus(reply: Reply): void {
    reply(pb.encodeFederationStatusToBytes(this.#options.status()));
  }

  #until(isOver: () => boolean, limitMs: number, done: Wait["done"]): void {
    this.#waits.add({ isOver, endMs: this.#context.now() + limitMs, done });
    this.#context.wake();
  }

  #change(change: Change, reply: Reply): void {
    const { state, propose } = this.#context;
    const epoch = state.epoch!.number;
    propose(change, (isApplied) => {
      if (isApplied && state.isPrimary && state.epoch!.number === epoch) this.#replyStatus(reply);
      else reply(new CallError(GrpcCode.unavailable, "the change may have failed; see the status"));
    });
  }

  /**
   * Makes the same call at the primary, under the federation's login. The primary refuses it unless
   * it has the very users by which this member has just authorized the caller.
   */
  #passOn(method: string, request: Uint8Array, reply: Reply): void {
    const remote = this.#options.links.current;
    if (remote === undefined) return reply("this standby cannot reach the primary");
    const timeoutMs = HELLO_TIMEOUT_MS + CATCH_UP_MS + SETTLE_MS;
    const metadata = [[AUTHORIZED_BY, this.#users]] as const;
    const target = { path: `/skeinpb.Federation/${method}`, timeoutMs, metadata };
    remote.call(
      target,
      request,
      (bytes) => bytes,
      (result) => {
        reply(result instanceof CallError ? new CallError(result.code, explain(result)) : result);
      },
    );
  }

  #configure(request: pb.ConfigureRequest, reply: Reply): void {
    const { state } = this.#context;
    if (!state.isPrimary)
      return this.#passOn("Configure", pb.encodeConfigureRequestToBytes(request), reply);
    const { change } = request;
    if (change?.case === "witness") change.value.ttlSeconds ||= WITNESS_TTL_DEFAULT_S;
    const problem = rangeProblem(request) ?? configurationProblem(state.shared!, request);
    if (problem !== null) return reply(problem);
    const apply = (): void => this.#change({ case: "configure", value: request }, reply);
    if (change?.case !== "witness" || change.value.endpoints.length === 0) return apply();
    const setup = new WitnessSetup(this.#context, change.value.endpoints);
    this.#setups.add(setup);
    setup.run((failure) => {
      this.#setups.delete(setup);
      setup.close();
      if (failure === null) apply();
      else reply(failure);
    });
  }

  #remove({ name }: pb.ClusterName, reply: Reply): void {
    const { state } = this.#context;
    if (!state.isPrimary)
      return this.#passOn("Remove", pb.encodeClusterNameToBytes({ name }), reply);
    const problem = removalProblem(state.shared!, name) ?? this.#options.lease.rosterRefusal;
    if (problem !== null) return reply(problem);
    const site = findSite(state.shared!, name)!;
    const isSilent = (): boolean => !this.#options.duties.isConnected(site.id);
    if (isSilent()) return this.#change({ case: "remove", value: site }, reply);
    // A running standby would register again. One that has just stopped falls silent meanwhile.
    this.#until(isSilent, SILENT_MS + LAST_REPORT_MS, (hasStopped) => {
      if (hasStopped) this.#remove({ name }, reply);
      else reply(`${name} is still running, and would join again; stop it and try again`);
    });
  }

  #switchover({ name }: pb.ClusterName, reply: Reply): void {
    const { state, host, propose } = this.#context;
    const { duties, links, obstacles } = this.#options;
    const shared = state.shared!;
    const { number: epoch, primary } = state.epoch!;
    const standbys = shared.sites.filter(({ id }) => id !== primary);
    const only = standbys.length === 1 ? standbys[0]!.name : "";
    const wanted = name || (state.isPrimary ? only : state.stored!.name);
    const site = findSite(shared, wanted);
    if (site === undefined)
      return reply(wanted === "" ? "name the standby" : unknownSite(shared, wanted));
    if (site.id === primary && !shared.ended) return reply(`${wanted} is the primary already`);
    const isServing = (): boolean => this.#context.mayServe() || links.current !== undefined;
    const settle = (): void =>
      this.#until(
        () => state.epoch!.number > epoch && isServing(),
        SETTLE_MS,
        (isOver) => {
          if (isOver && state.epoch!.primary === site.id) return this.#replyStatus(reply);
          reply(
            `${wanted} has not taken over; see the status, and promote a cluster if none serves`,
          );
        },
      );
    if (!state.isPrimary) {
      const request = pb.encodeClusterNameToBytes({ name: wanted });
      return this.#passOn("Switchover", request, (result) => {
        if (result instanceof Uint8Array || state.epoch!.number > epoch) settle();
        else reply(result);
      });
    }
    // A small lag in the last report says nothing about the writes since.
    const revision = host.store.currentRevision;
    const isReady = (id: number): boolean =>
      duties.isCaughtUp(id) && duties.reports.get(id)!.revision >= revision;
    const stepDown = (): void => {
      const late = [site.id, shared.waitsFor].find((id) => id !== 0 && !isReady(id));
      if (late !== undefined)
        return reply(`${nameOf(shared, late)} is behind or not connected; nothing was changed`);
      if (state.epoch!.number === epoch) propose({ case: "end", value: { successor: site.id } });
      settle();
    };
    const decide = (refusal: string | null): void => {
      if (refusal !== null) return reply(`${refusal}; nothing was changed`);
      // Another standby that is behind may need a new seed afterwards.
      this.#until(() => standbys.every(({ id }) => isReady(id)), CATCH_UP_MS, stepDown);
    };
    // Check the witness first. The standby needs it to take over once this primary has stepped
    // down.
    this.#options.takeover.afterWitnessCheck(() => obstacles.ask(site, decide));
  }

  #promote({ dryRun, force }: pb.PromoteRequest, reply: Reply): void {
    const { takeover } = this.#options;
    takeover.plan({ isForced: force, isAutomatic: false }, (plan) => {
      if (typeof plan === "string") return reply(`cannot promote: ${plan}`);
      const outlook = this.#outlook(plan);
      const answer = (): void => {
        const { header } = this.#options.status();
        // The promotion has also applied the writes that were queued.
        const { revision } = dryRun ? outlook : this.#context.state.epoch!;
        reply(pb.encodePromoteResponseToBytes({ ...outlook, header, revision }));
      };
      if (dryRun) return answer();
      takeover.carryOut(plan, (failure) => {
        if (failure !== null) reply(`${failure}; see the status`);
        else this.#until(() => this.#context.mayServe(), CATCH_UP_MS, answer);
      });
    });
  }

  #outlook(plan: Plan): Omit<pb.PromoteResponse, "header"> {
    const { epoch, lossless, removesWitness, skippedStandby } = plan;
    const { state, host, now } = this.#context;
    const { links } = this.#options;
    const shared = state.shared!;
    const primary = state.isPrimary ? "any other primary" : nameOf(shared, state.epoch!.primary);
    const fenced = lossless || (shared.witness !== undefined && !removesWitness);
    const revision = host.store.currentRevision;
    const behindMs = Number.isFinite(links.completeMs) ? Math.round(now() - links.completeMs) : -1;
    const age = behindMs < 0 ? "" : ` This cluster last had all of them ${behindMs} ms ago.`;
    const alarms = new Set(host.alarms.list(AlarmType.none).map(({ type }) => alarmName(type)));
    const { ahead, highestEpoch, fence } = this.#options.fencing;
    const obstacle = this.#options.obstacles.ofStorage;
    const lacksEpoch = highestEpoch > state.epoch!.number;
    const warnings = [
      fence !== undefined && "This cluster is fenced: another one has writes that it lacks.",
      lacksEpoch && `Another cluster has epoch ${highestEpoch}, whose writes this one lacks.`,
      !lacksEpoch &&
        isSuperseded(shared) &&
        "Another cluster has a later epoch, whose writes this one lacks.",
      ahead !== undefined && `This cluster lacks acknowledged writes that ${ahead} has.`,
      doubtOf(this.#context) !== "" && "This cluster's data may be wrong; see its status.",
      !lossless &&
        `Writes after revision ${revision} may be lost, also to locks and permissions.${age}`,
      !lossless && !lacksEpoch && this.#synchronousWarning(),
      !lossless &&
        `The revision jumps by ${REVISION_BUMP} or more and is compacted, so clients list again.`,
      !fenced && `Stop ${primary} first: it serves until it hears of the new epoch.`,
      !fenced &&
        links.current !== undefined &&
        `${primary} answered a moment ago. If it still runs, a switch-over would lose nothing.`,
      skippedStandby !== undefined &&
        `Writes do not wait for the synchronous standby ${skippedStandby} until it has caught up.`,
      removesWitness && shared.witness !== undefined && "The witness is removed.",
      obstacle !== "" && `Writes that add data will be refused: ${obstacle}.`,
      alarms.size > 0 &&
        `The alarm ${[...alarms].join(" and ")} stays raised, and refuses writes. If a member of ` +
          "another cluster raised it, run skeinctl alarm disarm afterwards.",
    ].filter((warning) => warning !== false);
    return { epoch, lossless, fenced, revision, behindMs, warnings };
  }

  /** This cluster's record may be out of date, so it proves nothing about the latest writes. */
  #synchronousWarning(): string | false {
    const { state, ownSite } = this.#context;
    const shared = state.shared!;
    if (this.#options.links.isDisplaced) {
      return (
        `Another cluster is the synchronous standby ${ownSite().name}; promote that one instead. ` +
        "The other clusters may ignore this promotion, and keep serving."
      );
    }
    const standby = findSite(shared, shared.waitsFor);
    if (standby === undefined || shared.state !== pb.SynchronousState.ACTIVE) return false;
    if (standby.id === ownSite().id) {
      return (
        "It was the synchronous standby when it last heard from the primary. It cannot tell " +
        "whether it was dropped, replaced or rolled back since."
      );
    }
    const place = `${standby.name} at ${standby.urls.join(",")}`;
    return `The synchronous standby was ${place}, which may have more writes.`;
  }

  #rejoin({ endpoints: urls }: pb.RejoinRequest, reply: Reply): void {
    const { state, propose } = this.#context;
    const { links } = this.#options;
    const problem = urls.map(urlProblem).find((each) => each !== null);
    if (problem !== undefined) return reply(problem);
    if (urls.length > 0) propose({ case: "hints", value: { ...createSite(), urls } });
    const { difference } = state.stored!;
    if (difference) propose({ case: "difference", value: { ...difference, isRejoining: true } });
    links.seek(SETTLE_MS);
    this.#until(
      () => !state.isPrimary && links.primary !== undefined && !state.awaitsRejoin,
      SETTLE_MS,
      (isFound) => {
        if (isFound) this.#replyStatus(reply);
        else if (state.shared === undefined)
          reply(
            `this cluster now waits for a primary: ${links.errors()}. If the primary has other ` +
              "URLs, move this cluster's data directories aside, and start it with --standby-of",
          );
        else
          reply(
            `found no primary of a later epoch: ${links.errors() || "no other cluster is known"}`,
          );
      },
    );
  }

  #divergence({ epoch, offset }: pb.DivergenceRequest, reply: Reply): void {
    const report = listReports(this.#context).findLast((each) => each.epoch === epoch);
    if (!report) return reply(`this member has no report about epoch ${epoch}; try the others`);
    readReport(this.#context.platform, report.path, offset, (data) => {
      if (data instanceof Uint8Array) reply(pb.encodeDivergenceResponseToBytes({ data }));
      else reply(`this member cannot read its report (${data.message}); try the others`);
    });
  }
}
