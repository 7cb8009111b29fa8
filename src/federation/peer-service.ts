/** Federation.Peer: what a member does for the members of other clusters. */
import type * as pb from "../proto/gen/federationpb.ts";
import type { KeeperFailure } from "../service/lease/lease-keeper.ts";
import { hasEncryptionKey } from "../storage/encryption/key-setting.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import type { CallId } from "../rpc/rpc.ts";
import { refusalOf, requestsProblem } from "./admission.ts";
import { type Context, delaysStandbys, newId } from "./context.ts";
import { doubtOf } from "./admin/difference.ts";
import { founding, type PrimaryDuties } from "./duties.ts";
import { claimOf, type Fencing } from "./fencing.ts";
import { isInEpoch } from "./history.ts";
import { checkUrls, isProven, UNPROVEN } from "./new-urls.ts";
import type { Obstacles } from "./admin/obstacles.ts";
import { type Refusals, SLOW_DISK } from "./refusals.ts";
import type { RequestOutbox } from "./outbox.ts";
import { findSite, isNamesake, isRegistered, isSameCluster } from "./shared.ts";
import type { GivenPromises } from "./witness/given-promises.ts";
import type { Verification } from "./witness/verification.ts";
import type { WitnessLease } from "./witness/witness-lease.ts";

/** Answers a request. A message refuses the request, which then certainly had no effect. */
type Reply = (result: Partial<pb.Response> | string) => void;

const NOT_PRIMARY = "this cluster is not the primary of that epoch";
const UNPROVEN_STANDBY =
  `the primary refuses this standby's URLs: ${UNPROVEN}. Enable that login at the primary, or ` +
  "give both clusters the same --federation-user and password";
const NOT_SERVING = "the primary has no quorum or no lease";

export interface PeerServiceOptions {
  readonly fencing: Fencing;
  readonly refusals: Refusals;
  /** Why this cluster does not follow the primary. */
  readonly problem: () => string;
  /** True if the feature is enabled. */
  readonly isEnabled: () => boolean;
  readonly obstacles: Obstacles;
  readonly outbox: RequestOutbox;
  readonly duties: PrimaryDuties;
  readonly lease: WitnessLease;
  readonly promises: GivenPromises;
  readonly verification: Verification;
}

/**
 * The caller has the root role. A forwarded request carries its own user, whose permissions are
 * checked here or when it is applied.
 */
export class PeerService {
  readonly #context: Context;
  readonly #options: PeerServiceOptions;

  constructor(context: Context, options: PeerServiceOptions) {
    this.#context = context;
    this.#options = options;
  }

  /** No request is answered before the sender's history has been compared with this cluster's. */
  handle(callId: CallId, message: pb.Request, reply: Reply): void {
    const { shared, epoch } = this.#context.state;
    // A standby that was removed and then promoted, as for a drill, is a cluster of its own.
    if (shared?.removed.includes(message.primary) && message.epoch >= epoch!.number) {
      return reply("the sender's primary was removed from this federation");
    }
    // The claim may fence this cluster in any case, but `rejoin` would dial its URLs.
    const { lineage, addressee } = message.claim ?? {};
    const isForeign = addressee !== undefined && lineage !== shared?.lineage;
    if (isForeign && !isProven(this.#context, callId, addressee.otherUrls))
      addressee.otherUrls = [];
    this.#options.fencing.check(message.claim, (isChecked) => {
      if (isChecked) this.#answer(callId, message, reply);
      else reply("this cluster has no quorum");
    });
  }

  #answer(callId: CallId, message: pb.Request, reply: Reply): void {
    const { request } = message;
    const { fencing, isEnabled, promises, verification } = this.#options;
    if (!isEnabled() && !this.#context.isStandby()) return reply(WIRE_ERRORS.notFederated.message);
    if (message.lineage === this.#context.state.shared?.lineage) fencing.heard(message.epoch);
    // These refusals move a standby's connections to another member.
    const isMovable = request?.case === "hello" || request?.case === "join";
    if (isMovable && delaysStandbys(this.#context)) return reply(SLOW_DISK.message);
    if (request?.case === "hello") return this.#hello(reply);
    if (request?.case === "promise") return promises.give(message.claim, request.value, reply);
    if (request?.case === "vouch")
      return verification.vouch(message.claim, request.value, (isVerified) =>
        reply({ isVerified }),
      );
    if (fencing.fence !== undefined) return reply("the primary is fenced; see its status");
    if (message.claim !== undefined && fencing.ignores(message.claim))
      return reply("the sender has followed a member that has left this cluster by force");
    if (request?.case === "join") {
      return checkUrls(this.#context, callId, request.value.urls, (mayDial) =>
        mayDial ? this.#join(message, request.value, reply) : reply(UNPROVEN_STANDBY),
      );
    }
    if (!this.#isPrimaryOf(message)) return reply(NOT_PRIMARY);
    switch (request?.case) {
      case "progress":
        return void this.#context.propose({ case: "progress", value: request.value }, () =>
          reply({}),
        );
      case "read":
        if (this.#context.host.forks.mayLackWrites)
          return reply("the primary may lack acknowledged writes; see its alarms");
        return this.#afterRead(message, reply, () => {
          reply({ sequence: this.#context.state.appliedSequence });
        });
      case "forward":
        return this.#afterRead(message, reply, () => this.#forward(request.value, reply));
      case "renew":
        return this.#renew(request.value, reply);
      case "timeToLive":
        return this.#timeToLive(request.value, reply);
      default:
        return reply("an unknown request; upgrade this cluster");
    }
  }

  /** A standby measures its lag by the view, so a follower of the primary must not be behind. */
  #hello(reply: Reply): void {
    const { state, host, afterLocalRead } = this.#context;
    const { leader, isLeader } = host.group;
    if (!state.isPrimary || isLeader || leader === 0n) return reply({ view: this.#view() });
    afterLocalRead((isCurrent) =>
      reply(isCurrent ? { view: this.#view() } : "this member is behind its cluster"),
    );
  }

  #isPrimaryOf({ lineage, epoch, primary }: pb.Request): boolean {
    const { state } = this.#context;
    if (!state.isPrimary || lineage !== state.shared!.lineage) return false;
    return epoch === state.epoch!.number && primary === state.epoch!.primary;
  }

  /**
   * Answers after a linearizable read. That read needs the lease at the witness, so a primary
   * without its lease serves no standby.
   */
  #afterRead(message: pb.Request, reply: Reply, run: () => void): void {
    const { keyConsensus, keyReads } = this.#context.host.service;
    const check = (): void => (this.#isPrimaryOf(message) ? run() : reply(NOT_PRIMARY));
    if (keyConsensus.readNow()) check();
    else keyReads.add(check, () => reply(NOT_SERVING));
  }

  #view(): pb.View {
    const { state, host } = this.#context;
    const { stored, shared, epoch } = state;
    const { fencing, refusals, problem } = this.#options;
    const isFenced = fencing.fence !== undefined;
    const isPrimary = state.isPrimary && !isFenced;
    return {
      claim: claimOf(this.#context),
      isFenced,
      sites: shared?.sites ?? [],
      generation: shared?.generation ?? 0,
      problem: problem(),
      obstacle: this.#options.obstacles.own,
      isInDoubt: doubtOf(this.#context) !== "",
      isEncrypted: hasEncryptionKey(this.#context.config),
      refusal: isPrimary ? (refusals.reported ?? undefined) : undefined,
      isDiskShort: host.storage.quota.refusesForDisk,
      site: stored?.id ?? 0,
      sender: stored === null ? undefined : this.#context.ownSite(),
      lineage: shared?.lineage ?? 0,
      epoch,
      isPrimary,
      isHandingOver: epoch?.primary === stored?.id && (shared?.successor ?? 0) !== 0,
      isFree: stored === null && !this.#context.isStandby(),
      hasLeader: host.group.leader !== 0n,
      sequence: state.appliedSequence,
      revision: host.store.currentRevision,
      primaryUrls: (shared && findSite(shared, epoch!.primary)?.urls) ?? [],
    };
  }

  #join(message: pb.Request, site: pb.Site, reply: Reply, triesLeft = 3): void {
    const { platform, state, propose, afterLocalRead } = this.#context;
    const { lineage, claim } = message;
    const again = (): void => this.#join(message, site, reply, triesLeft - 1);
    afterLocalRead((isCurrent) => {
      if (!isCurrent || triesLeft < 0) return reply("this cluster has no quorum");
      if (lineage === 0 && this.#view().isFree) {
        return void propose(founding(this.#context, newId(platform)), again);
      }
      const { shared, isPrimary } = state;
      const view = this.#view();
      if (view.isHandingOver && lineage === view.lineage) return reply({ view });
      if (!isPrimary) return reply("this cluster is not the primary");
      if (lineage !== 0 && lineage !== shared!.lineage) return reply("this is another lineage");
      // A standby must learn of a forced start together with the first entries after it.
      const own = this.#context.ownSite();
      if (own.isForced) return void propose({ case: "join", value: own }, again);
      const problem = this.#nameProblem(site, message);
      if (problem !== null) return reply(problem);
      // A known standby goes on following, and registers its new URLs or voters later.
      const { rosterRefusal } = this.#options.lease;
      const isKnown = shared!.sites.some((each) => isSameCluster(each, site));
      if (rosterRefusal !== null && !isKnown) return reply(rosterRefusal);
      if (isNamesake(shared!, site))
        return void propose({ case: "remove", value: findSite(shared!, site.name)! }, again);
      if (rosterRefusal === null && !isRegistered(shared!, site))
        return void propose({ case: "join", value: site }, again);
      if (!this.#hasGoneBack(site.id, claim?.point)) return reply({ view });
      const { generation, waitsFor } = shared!;
      const value = {
        generation,
        state: SynchronousState.JOINING,
        waitsFor,
        removesWitness: false,
      };
      propose({ case: "step", value }, again);
    });
  }

  /** True if the synchronous standby lacks requests that it has acknowledged. */
  #hasGoneBack(site: number, point: pb.Point | undefined): boolean {
    const shared = this.#context.state.shared!;
    if (shared.state !== SynchronousState.ACTIVE || shared.waitsFor !== site) return false;
    return point === undefined || !isInEpoch(shared, point) || point.sequence < shared.released;
  }

  /**
   * A cluster may take the name of one that is gone, as when a standby is created again. Silence
   * does not prove that, so the name of the synchronous standby also needs an operator's command.
   */
  #nameProblem(site: pb.Site, { isRejoining }: pb.Request): string | null {
    const { state } = this.#context;
    const { id, name } = site;
    if (id === 0 || name === "") return "a cluster needs an id and a name";
    const holder = findSite(state.shared!, name) ?? site;
    const rename = "start this one with new data directories and another --federation-name";
    if (isNamesake(state.shared!, site) && !isRejoining) {
      return (
        `this cluster cannot take the place of the synchronous standby ${name} at ` +
        `${holder.urls.join(",")}, which has another id, other URLs or other members. ` +
        "If that cluster is gone for good or has become this one, run " +
        `skeinctl federation remove ${name} at the primary. Otherwise ${rename}`
      );
    }
    const isAlive = holder.id === state.stored!.id || this.#options.duties.isConnected(holder.id);
    return holder.id !== id && isAlive ? `another cluster is called ${name}; ${rename}` : null;
  }

  #forward({ requests: all }: pb.Requests, reply: Reply): void {
    const { host, propose } = this.#context;
    const problem = requestsProblem(all);
    if (problem !== null) return reply(problem);
    if (!this.#options.outbox.isOpen) return reply("too many writes wait");
    const requests: Uint8Array[] = [];
    const refusals: pb.Refusal[] = [];
    for (const [index, data] of all.entries()) {
      const refusal = refusalOf(host, data);
      if (refusal === null) requests.push(data);
      else refusals.push({ index, ...refusal });
    }
    const isTaken = requests.length === 0 || propose({ case: "forwarded", value: { requests } });
    reply(isTaken ? { refusals } : "too many requests");
  }

  #renew(id: bigint, reply: Reply): void {
    const { lessor, peerLeases, leaderLeases } = this.#context.host;
    const done = (result: number | KeeperFailure | "not now"): void => replyTtl(result, reply);
    if (lessor.isPrimary) peerLeases().renew(id, done);
    else leaderLeases.renew(id, done);
  }

  #timeToLive(id: bigint, reply: Reply): void {
    const { host, now } = this.#context;
    const { lessor, leaderLeases } = host;
    if (!lessor.isPrimary) {
      return leaderLeases.secondsLeft(id, (result) => replyTtl(result, reply));
    }
    // The standby has made a linearizable read before.
    const leftMs = lessor.has(id) ? lessor.expiryMsOf(lessor.find(id)) - now() : null;
    replyTtl(leftMs === null ? "not found" : Math.trunc(leftMs / 1000), reply);
  }
}

function replyTtl(result: number | string, reply: Reply): void {
  if (typeof result === "number") reply({ found: true, seconds: result });
  else reply(result === "not found" ? { found: false } : NOT_SERVING);
}
