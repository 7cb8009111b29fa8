/** Finds the primary, and exchanges claims with all other clusters. */
import { GrpcCode } from "../client/errors.ts";
import * as pb from "../proto/gen/federationpb.ts";
import { decodePeerMessage, encodePeerMessageToBytes } from "../proto/gen/skeinpb.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import { type Context, Problem } from "./context.ts";
import { claimOf, type Fencing } from "./fencing.ts";
import { isSameEpoch } from "./history.ts";
import { CallError, Remote } from "./remote.ts";
import { readStored } from "./records.ts";
import { isNamesake, nameOf } from "./shared.ts";

const PEER_PATH = "/skeinpb.Federation/Peer";
/**
 * How often each member sends a hello to each other cluster, normally and while it seeks the
 * primary.
 */
export const HELLO_INTERVAL_MS = 1000;
const SEEK_INTERVAL_MS = 100;
/** After this time a cluster is down rather than changing its role, and seeking slows down. */
const SEEK_MS = 3000;
/** The usual time limit of a hello: a connection, and a round trip to another continent. */
export const HELLO_TIMEOUT_MS = 2500;
/**
 * The time limit for a slow cluster. A time-out closes the connection, so with a fixed limit a slow
 * login would begin again for ever.
 */
const HELLO_TIMEOUT_MAX_MS = 10_000;
/** The key in `#links` of the link to the URLs that an operator gave. */
const HINTS = 0;
/**
 * Matches a URL that names a different cluster on each machine, as the default advertised URL does.
 */
const LOCAL_URL = /^unixs?:|\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\]):/u;

/** Where a request goes, and what it says about the sender. */
interface Target {
  readonly remote: Remote;
  readonly timeoutMs: number;
  /** The sender's history. By default it is the claim of this cluster's present state. */
  readonly claim?: pb.Claim | undefined;
}

/** Sends a request to another cluster, in the name of the present epoch. */
export function callPeer(
  { state }: Pick<Context, "state">,
  { remote, timeoutMs, claim = claimOf({ state }) }: Target,
  request: pb.Request["request"],
  done: (result: pb.Response | CallError) => void,
): void {
  const { number: epoch = 0, primary = 0 } = state.epoch ?? {};
  const lineage = state.shared?.lineage ?? 0;
  // Only the command `rejoin` gives URLs to a cluster without the federation's data.
  const isRejoining = lineage === 0 && (state.stored?.hints.length ?? 0) > 0;
  const payload = pb.encodeRequestToBytes({ lineage, epoch, primary, claim, isRejoining, request });
  const decode = (bytes: Uint8Array, start: number, end: number): pb.Response => {
    const inner = decodePeerMessage(bytes, start, end).payload;
    return pb.decodeResponse(inner, 0, inner.length);
  };
  const urls = request?.case === "join" ? request.value.urls : claim?.addressee?.otherUrls;
  const method = { path: PEER_PATH, timeoutMs, metadata: urls && remote.vouchFor(urls) };
  remote.call(method, encodePeerMessageToBytes({ payload }), decode, done);
}

/** The connection to one other cluster. */
export interface Link {
  readonly remote: Remote;
  /** The other cluster's last answer; null after a failure. */
  view: pb.View | null;
  error: string;
  dueMs: number;
  isBusy: boolean;
  /** The number of failed calls in a row. Each went to another member. */
  failures: number;
  /** The time limit of the next hello. */
  timeoutMs: number;
  /** From this time on, the cluster counts as asked. An answer or a failure brings it forward. */
  askedMs: number;
  /** True if the expected cluster has answered on this link since this member's start. */
  wasReached: boolean;
  /** The lineage in the last answer, which a failure does not clear; 0 if it had none. */
  lineage: number;
  /** True if some cluster answers at the link's URLs, and refuses this member's credentials. */
  refusesLogin: boolean;
}

/** How far a standby is behind. */
export interface Lag {
  readonly revisions: number;
  readonly ms: number;
}

/** Every member has its own links, because each forwards the requests of its own clients. */
export class Links {
  /**
   * When this standby last had all of the primary's changes; −Infinity if never since this start.
   */
  completeMs = Number.NEGATIVE_INFINITY;
  readonly problem: Problem;
  readonly loginProblem: Problem;
  readonly #context: Context;
  readonly #fencing: Fencing;
  readonly #links = new Map<number, Link>();
  /** The primary's URLs according to a standby that an operator named. */
  #referred: readonly string[] = [];
  /**
   * The oldest state of the primary that this member has not reached, and when the member asked for
   * that state.
   */
  #goal: { readonly view: pb.View; readonly atMs: number } | null = null;
  #lag: Lag = { revisions: 0, ms: 0 };
  #foundMs: number;
  #seekUntilMs = 0;
  readonly #startedMs: number;
  /**
   * The federation's record in a restored snapshot. The restored users may refuse the hello of the
   * other clusters, so this member uses the record to ask them itself.
   */
  #restored: pb.Shared | undefined;

  constructor(context: Context, fencing: Fencing) {
    this.#fencing = fencing;
    this.#context = context;
    this.#restored = readStored(context.host.storage.backend)?.shared;
    this.problem = new Problem(context, "cannot reach the primary");
    this.loginProblem = new Problem(context, "cannot log in to another cluster");
    this.#foundMs = this.#startedMs = context.now();
  }

  /** The link to the primary with the highest epoch, if this cluster can follow it. */
  get primary(): Link | undefined {
    let best: Link | undefined;
    for (const link of this.#links.values()) {
      if (link.view === null || this.#objection(link.view) !== null) continue;
      if ((link.view.epoch?.number ?? 0) > (best?.view!.epoch?.number ?? -1)) best = link;
    }
    return best;
  }

  /** The connection to the primary, if this cluster is in its epoch. */
  get current(): Remote | undefined {
    const { epoch, shared } = this.#context.state;
    const link = this.primary;
    const theirs = link?.view!.epoch;
    const isCurrent = epoch && theirs && isSameEpoch(epoch, theirs) && !shared!.ended;
    return isCurrent && link!.view!.isPrimary ? link!.remote : undefined;
  }

  /**
   * True if another cluster is the synchronous standby under this cluster's name. A refused cluster
   * gets no entries, so the primary's list of sites counts before this cluster's own.
   */
  get isDisplaced(): boolean {
    const { state, ownSite } = this.#context;
    const shared = state.shared!;
    return isNamesake({ ...shared, sites: this.primary?.view!.sites ?? shared.sites }, ownSite());
  }

  /** True if the cluster at the primary's URLs is in another federation, as after a restore. */
  get isPrimaryReplaced(): boolean {
    const { shared, epoch } = this.#context.state;
    const lineage = this.#links.get(epoch!.primary)?.lineage ?? 0;
    return lineage !== 0 && lineage !== shared!.lineage;
  }

  /** True once each other cluster has answered a hello, or the hello has failed. */
  get wereTried(): boolean {
    return [...this.#links.values()].every(({ askedMs }) => this.#context.now() >= askedMs);
  }

  /** For how long this standby has been trying to reach a state of the primary. */
  get behindMs(): number {
    return this.#goal === null ? 0 : this.#context.now() - this.#goal.atMs;
  }

  /** The last answer from the URLs of a site. It may come from a cluster that replaced the site. */
  viewOf(site: number): pb.View | null {
    return this.#links.get(site)?.view ?? null;
  }

  /** Why a standby does not follow, as far as this member knows. */
  problemOf(site: number): string {
    const { view, error = "" } = this.#links.get(site) ?? {};
    if (view?.site !== site) return error;
    return view.problem === "" ? "it is catching up" : `it reports: ${view.problem}`;
  }

  /** How far this cluster, as a standby, is behind the primary. */
  get lag(): Lag {
    const nowMs = this.#context.now();
    const silentMs = nowMs - Math.max(this.completeMs, this.#startedMs);
    const ms = silentMs > 2 * HELLO_INTERVAL_MS ? silentMs : Math.max(this.behindMs, this.#lag.ms);
    return { revisions: this.#lag.revisions, ms: Math.round(ms) };
  }

  /** Call when the primary has refused a request: it may have stepped down. */
  doubt(): void {
    const link = this.primary;
    if (link !== undefined)
      link.dueMs = Math.min(link.dueMs, this.#context.now() + SEEK_INTERVAL_MS);
  }

  update(): void {
    const { state, now } = this.#context;
    this.#checkGoal();
    const isSettled = state.isPrimary || this.current !== undefined;
    if (isSettled) this.#foundMs = now();
    const isSeeking = !isSettled && now() - this.#foundMs < SEEK_MS;
    for (const [id, link] of this.#links) {
      const earlyMs = isSeeking ? HELLO_INTERVAL_MS - SEEK_INTERVAL_MS : 0;
      if (!link.isBusy && now() >= link.dueMs - earlyMs) this.#hello(id, link);
    }
  }

  /** Opens and closes links as the record changes. Call it periodically. */
  refresh(): void {
    const { state, config, platform, now } = this.#context;
    const { stored, shared } = state;
    if (stored !== null) this.#restored = undefined;
    const sites = (shared ?? this.#restored)?.sites ?? [];
    const ownId = stored?.id ?? this.#siteAtOwnAddress(sites)?.id;
    const others = ownId === undefined ? [] : sites.filter(({ id }) => id !== ownId);
    const wanted = new Map<number, readonly string[]>(others.map(({ id, urls }) => [id, urls]));
    const hints = [...(stored?.hints ?? []), ...config.federation.standbyOf, ...this.#referred];
    const isSeeking = !state.isPrimary || now() < this.#seekUntilMs;
    const needsHints = isSeeking && this.primary === undefined;
    const usesHints = this.primary !== undefined && this.primary === this.#links.get(HINTS);
    if (stored !== null && hints.length > 0 && (needsHints || usesHints)) wanted.set(HINTS, hints);
    for (const [id, link] of this.#links) {
      // Closing would leave forwarded requests without an answer.
      if (wanted.has(id) || link.remote.callCount > (link.isBusy ? 1 : 0)) continue;
      link.remote.close();
      this.#links.delete(id);
    }
    for (const [id, urls] of wanted) {
      if (!this.#links.has(id)) {
        const remote = new Remote(platform, config.federation.credentials, urls);
        const askedMs = now() + HELLO_TIMEOUT_MS;
        const initial = {
          view: null,
          error: "",
          dueMs: 0,
          isBusy: false,
          timeoutMs: HELLO_TIMEOUT_MS,
          askedMs,
          wasReached: false,
          lineage: 0,
          refusesLogin: false,
        };
        this.#links.set(id, { remote, failures: 0, ...initial });
      }
      this.#links.get(id)!.remote.urls = urls;
    }
    this.problem.set(stored === null || state.isPrimary || this.primary ? "" : this.errors());
    const closed = [...this.#links.values()].find(({ refusesLogin }) => refusesLogin);
    const risk = "if that cluster was restored, both clusters may be serving";
    this.loginProblem.set(state.isPrimary && closed ? `${closed.error}; ${risk}` : "");
  }

  #siteAtOwnAddress(sites: readonly pb.Site[]): pb.Site | undefined {
    const { ownSite } = this.#context;
    return sites.find(({ urls }) => urls.some((url) => ownSite().urls.includes(url)));
  }

  /**
   * The claim in an answer. For a restored cluster, the claim names an addressee, as a hello of the
   * sender would.
   */
  #claimIn({ claim, sites }: pb.View): pb.Claim | undefined {
    if (claim === undefined || claim.lineage !== this.#restored?.lineage) return claim;
    const own = this.#siteAtOwnAddress(sites);
    const otherUrls = sites.flatMap((each) => (each === own ? [] : each.urls));
    return { ...claim, addressee: own && { name: own.name, isAdvertised: true, otherUrls } };
  }

  /** Why each other cluster is not the primary to follow. */
  errors(): string {
    const errors = [...this.#links.values()].map(({ error }) => error).filter(Boolean);
    return [...new Set(errors)].join("; ");
  }

  /** Makes even a primary try the URLs that an operator gave, for a time. */
  seek(durationMs: number): void {
    this.#seekUntilMs = this.#context.now() + durationMs;
  }

  stop(): void {
    for (const { remote } of this.#links.values()) remote.close();
  }

  /** Why this cluster cannot follow the one that gave `view`, or null. */
  #objection(view: pb.View): string | null {
    const { lineage, isPrimary, isFree, isFenced, isHandingOver, epoch: theirs } = view;
    const { shared, epoch } = this.#context.state;
    if (shared === undefined) return isPrimary || isFree ? null : "is not a primary";
    if (lineage !== shared.lineage) {
      return (
        "has no data, or data of another lineage (it was wiped, restored, or is another " +
        "cluster); keep this cluster's data directories, as they may be the only copy"
      );
    }
    if (isFenced) return "is fenced, because its history is behind or has forked";
    const hasTail = isHandingOver && theirs !== undefined && isSameEpoch(theirs, epoch!);
    if (!(isPrimary || hasTail) || theirs === undefined) return "is not the primary";
    if (theirs.number > epoch!.number) return null;
    if (isSameEpoch(theirs, epoch!)) return shared.ended ? "has stepped down" : null;
    return `is the primary of epoch ${theirs.number}, and this cluster is in ${epoch!.number}`;
  }

  /** Names the cluster that should be at a link's URLs. */
  #claimFor(id: number, { remote, wasReached }: Link): pb.Claim | undefined {
    const { shared, epoch } = this.#context.state;
    const claim = claimOf(this.#context);
    // A federation that began at the addresses of an older one must not fence the older one.
    if (claim === undefined || (this.#fencing.fence?.lineage ?? 0) !== 0) return claim;
    const site = id === HINTS ? epoch!.primary : id;
    const otherUrls = shared!.sites.flatMap((each) => (each.id === site ? [] : each.urls));
    const isAdvertised = id !== HINTS && (wasReached || !LOCAL_URL.test(remote.url));
    const addressee = { name: nameOf(shared!, site), isAdvertised, otherUrls };
    return { ...claim, addressee, ignoredTimeline: this.#fencing.ignoredTimeline };
  }

  #hello(id: number, link: Link): void {
    const { state, now, wake } = this.#context;
    const { remote } = link;
    const { url } = remote;
    const atMs = now();
    link.isBusy = true;
    const target = { remote, timeoutMs: link.timeoutMs, claim: this.#claimFor(id, link) };
    callPeer(this.#context, target, { case: "hello", value: true }, (result) => {
      link.isBusy = false;
      link.timeoutMs = nextTimeoutMs(link, result, now() - atMs);
      const view = result instanceof CallError ? viewOf(result) : (result.view ?? null);
      const objection = view === null ? null : this.#objection(view);
      const reason = view?.hasLeader === false ? "has no leader" : objection;
      link.view = view?.hasLeader === true ? view : null;
      // If a cluster has lost its state, each of its members must get a hello that says so.
      const isStranger = state.shared !== undefined && view?.lineage !== state.shared.lineage;
      link.failures = link.view === null || isStranger ? link.failures + 1 : 0;
      const hasOther = link.failures > 0 && link.failures % remote.urls.length > 0;
      if (!hasOther) link.askedMs = Math.min(link.askedMs, now());
      link.dueMs = now() + (hasOther ? 0 : HELLO_INTERVAL_MS);
      const failure = view === null && result instanceof CallError ? explain(result) : reason;
      link.error = failure === null ? "" : `${url}: ${failure}`;
      link.lineage = view?.lineage ?? link.lineage;
      link.wasReached ||= view?.site === id;
      link.refusesLogin = result instanceof CallError && isLoginRefusal(result.message);
      if (view !== null) this.#fencing.check(this.#claimIn(view), () => {});
      if (id === HINTS && view !== null && objection !== null) {
        // A primary that is told to rejoin would otherwise find itself, and stop seeking.
        const ownUrls = this.#context.ownSite().urls;
        this.#referred = view.primaryUrls.filter((each) => !ownUrls.includes(each));
      }
      const isUseless = link.failures > 0 || (id === HINTS && objection !== null);
      if (isUseless && remote.url === url) remote.rotate();
      if (link === this.primary) this.#aim(view!, atMs);
      wake();
    });
  }

  #aim(view: pb.View, atMs: number): void {
    const revisions = Math.max(0, view.revision - this.#context.host.store.currentRevision);
    this.#lag = { revisions, ms: this.#lag.ms };
    if ((this.#goal?.view.epoch?.number ?? -1) !== view.epoch?.number) this.#goal = { view, atMs };
    this.#checkGoal(true);
  }

  #checkGoal(isFresh = false): void {
    const { state, now } = this.#context;
    const { view, atMs = 0 } = this.#goal ?? {};
    if (view === undefined || state.epoch === undefined) return;
    if (view.epoch?.number !== state.epoch.number || state.appliedSequence < view.sequence) return;
    this.#goal = null;
    this.completeMs = atMs;
    this.#lag = { revisions: this.#lag.revisions, ms: isFresh ? 0 : now() - atMs };
  }
}

/** The limit grows once all members were too slow, and shrinks again after a fast answer. */
function nextTimeoutMs(link: Link, result: pb.Response | CallError, tookMs: number): number {
  const { timeoutMs, failures, remote } = link;
  if (!(result instanceof CallError)) {
    return Math.min(Math.max(2 * tookMs, HELLO_TIMEOUT_MS), HELLO_TIMEOUT_MAX_MS);
  }
  const areAllSlow =
    result.code === GrpcCode.deadlineExceeded && failures + 1 >= remote.urls.length;
  return areAllSlow ? Math.min(2 * timeoutMs, HELLO_TIMEOUT_MAX_MS) : timeoutMs;
}

/** A cluster without the feature answers with an error, and can become a primary. */
function viewOf({ message }: CallError): pb.View | null {
  if (message !== WIRE_ERRORS.notFederated.message) return null;
  return { ...pb.createView(), isFree: true, hasLeader: true };
}

function isLoginRefusal(message: string): boolean {
  const refusals = [WIRE_ERRORS.userEmpty, WIRE_ERRORS.permissionDenied, WIRE_ERRORS.authFailed];
  return refusals.some((refusal) => message.endsWith(refusal.message));
}

/** The error of a call to another cluster, with a remedy if there is an obvious one. */
export function explain({ code, message }: CallError): string {
  if (code === GrpcCode.unimplemented)
    return "runs etcd or an older Skein; upgrade it. It must have no shards";
  if (!isLoginRefusal(message)) return message;
  return (
    `${message}; give this member the credentials of a user with the root role, and after a ` +
    "change of the password update its --federation-password-file"
  );
}
