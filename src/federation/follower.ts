/** A standby's leader copies the primary's log, or a snapshot, into its own cluster's log. */
import { joinBytes } from "../base/span.ts";
import { compareBytes } from "../base/text.ts";
import { GrpcCode } from "../client/errors.ts";
import { RETRY_MS } from "../platform/sched/retry.ts";
import { FEDERATION } from "../proto/features.ts";
import type { Epoch, View } from "../proto/gen/federationpb.ts";
import * as pb from "../proto/gen/skeinpb.ts";
import { hasEncryptionKey } from "../storage/encryption/key-setting.ts";
import { isErrorNamed } from "../wire/grpc/error-names.ts";
import { type Context, newId, Problem } from "./context.ts";
import { callPeer, explain, type Links } from "./links.ts";
import { CallError, Remote, type RemoteCall } from "./remote.ts";
import { claimOf } from "./fencing.ts";
import { continuesWith, isSameEpoch } from "./history.ts";
import { seedRefusal } from "./new-urls.ts";
import { isNamesake, isRegistered } from "./shared.ts";
import type { Change } from "./state.ts";

/** The pause after a failed seed. Each attempt costs the primary a whole snapshot. */
const SEED_RETRY_MS = 3000;
/** The change stream has a message every second. */
const STREAM_IDLE_MAX_MS = 5000;
/**
 * The time limits for the stream's first message, after 0, 1, 2 and more time-outs in a row. Before
 * it, the primary searches its WAL for the position, and each attempt searches from the beginning.
 */
const SEARCH_MAX_MS = [10_000, 40_000, 160_000, 640_000] as const;
/** A snapshot may wait for other snapshots, and it yields to the primary's writes. */
const SNAPSHOT_IDLE_MAX_MS = 60_000;
/**
 * The limit for bytes that are proposed and not yet applied. A higher limit gains nothing, because
 * the WAL is synced in smaller batches.
 */
const IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024;
const CHUNK_BYTES = 256 * 1024;
const DIGEST_BYTES = 32;
/** How often a standby reports if no write waits for it. Each report is a log entry. */
const REPORT_INTERVAL_MS = 1000;
/** Reports in flight. They overlap, so that a write need not wait for an earlier round trip. */
const REPORTS_MAX = 8;
const NO_KEY =
  "the primary encrypts its files, but this standby has no encryption key. Restart its members " +
  "on empty directories with a key, or with --allow-unencrypted to store plain text";

/** One attempt to follow the primary, on one connection. */
interface Session {
  readonly term: number;
  readonly url: string;
  /** The epochs of this cluster and of the primary when the session began. */
  readonly own: Epoch | undefined;
  theirs: Epoch | undefined;
  call: RemoteCall | null;
  inFlightBytes: number;
  heardMs: number;
  idleMaxMs: number;
  isSeeding: boolean;
  /** The change stream has accepted this cluster's position. */
  isAccepted: boolean;
}

/**
 * Invariant: a session begins only when the leader has applied the entries of earlier sessions, so
 * it continues exactly at the replicated cursor. Apply ignores a batch that does not.
 */
export class Follower {
  readonly problem: Problem;
  readonly #context: Context;
  readonly #links: Links;
  readonly #remote: Remote;
  #session: Session | null = null;
  #retryMs = 0;
  /** The last index of the log when the previous session ended. */
  #proposed = { term: 0, index: 0 };
  /** How many members of the primary in a row no longer had the entries at the cursor. */
  #misses = 0;
  /** How many sessions in a row have timed out while the primary searched for the cursor. */
  #slowSearches = 0;
  #reports = 0;
  #reported = { sequence: -1, atMs: Number.NEGATIVE_INFINITY };

  constructor(context: Context, links: Links) {
    this.#context = context;
    this.#links = links;
    this.problem = new Problem(context, "cannot follow the primary");
    this.#remote = new Remote(context.platform, context.config.federation.credentials, []);
  }

  /** The bytes that are proposed and not yet applied. */
  get inFlightBytes(): number {
    return this.#session?.inFlightBytes ?? 0;
  }

  update(): void {
    const { state, host, now } = this.#context;
    const { group } = host;
    // A cluster that has lost its state may be on a wrong directory, which a seed would hide.
    const mayFollow = state.stored !== null && !state.awaitsRejoin;
    const isDue = group.isLeader && mayFollow && !state.isPrimary && !state.isBlocked;
    const session = this.#session;
    if (session !== null && (!isDue || this.#isOutdated(session))) this.#end(session, "", 0);
    else if (session !== null && now() - session.heardMs > session.idleMaxMs) {
      if (session.call !== null && !session.isSeeding && !session.isAccepted)
        this.#slowSearches += 1;
      this.#end(session, "no data for too long");
    }
    if (!isDue) return this.problem.set("");
    this.#report();
    const awaited = this.#proposed.term === group.term ? this.#proposed.index : 0;
    const isCaughtUp = group.appliedTerm === group.term && group.appliedIndex >= awaited;
    if (this.#session === null && isCaughtUp && now() >= this.#retryMs) this.#begin();
  }

  stop(): void {
    this.#session = null;
    this.#remote.close();
  }

  get #wantsSeed(): boolean {
    return this.#context.state.stored!.difference?.isRejoining === true;
  }

  #isOutdated({ term, own, theirs, isSeeding }: Session): boolean {
    const { state, host } = this.#context;
    const next = this.#links.primary?.view!.epoch;
    if (term !== host.group.term || own?.number !== state.epoch?.number) return true;
    if (theirs === undefined) return false;
    const isStreaming = !isSeeding && theirs.number === own?.number;
    if (isStreaming && (state.shared!.ended || this.#wantsSeed)) return true;
    if (next === undefined || next.number <= theirs.number) return false;
    // A standby that still gets the rest of the old primary's log needs no new seed.
    const isBehind =
      next.previousNumber === theirs.number && next.sequence > (state.shared?.sequence ?? 0);
    return !(isStreaming && isBehind);
  }

  #begin(): void {
    const { state, host, now, timeoutMs } = this.#context;
    const link = this.#links.primary;
    if (link === undefined) return;
    const refusal = seedRefusal(this.#context);
    if (refusal !== null) return this.problem.set(refusal);
    const remote = this.#remote;
    if (remote.urls.join() !== link.remote.urls.join()) {
      remote.rotate();
      // The session begins with the member of the primary that is known to answer.
      remote.use(link.remote.urls, link.remote.url);
    }
    const session: Session = {
      term: host.group.term,
      url: remote.url,
      own: state.epoch,
      theirs: undefined,
      call: null,
      inFlightBytes: 0,
      heardMs: now(),
      idleMaxMs: 2 * timeoutMs,
      isSeeding: false,
      isAccepted: false,
    };
    this.#session = session;
    this.#reported = { sequence: -1, atMs: Number.NEGATIVE_INFINITY };
    if (!link.view!.isFree) return this.#join(session);
    const method = { path: "/skeinpb.Settings/FeatureEnable", timeoutMs };
    const request = pb.encodeFeatureRequestToBytes({ name: FEDERATION });
    remote.call(method, request, pb.decodeChangeResponse, (result) => {
      if (result instanceof CallError) this.#end(session, explain(result), SEED_RETRY_MS);
      else if (session === this.#session) this.#join(session);
    });
  }

  /** Registers this standby. The answer shows the history of the member on this connection. */
  #join(session: Session): void {
    const { ownSite, timeoutMs } = this.#context;
    const target = { remote: this.#remote, timeoutMs };
    callPeer(this.#context, target, { case: "join", value: ownSite() }, (result) => {
      if (result instanceof CallError) this.#end(session, explain(result));
      else if (session === this.#session) this.#continue(session, result.view);
    });
  }

  #continue(session: Session, view: View | undefined): void {
    const { shared, epoch } = this.#context.state;
    const theirs = view?.epoch;
    if (theirs === undefined) return this.#end(session, "an answer without an epoch");
    session.theirs = theirs;
    const { config } = this.#context;
    // Only the first seed is checked, so that encrypting the primary later stops no standby.
    const wouldLeak = view!.isEncrypted && !hasEncryptionKey(config) && !config.allowUnencrypted;
    if (shared === undefined && wouldLeak) return this.#end(session, NO_KEY, SEED_RETRY_MS);
    if (shared === undefined || epoch === undefined) return this.#seed(session, "it has no data");
    if (isSameEpoch(theirs, epoch) && !shared.ended) {
      if (this.#wantsSeed) this.#seed(session, "its data differs");
      else if (this.#misses < this.#remote.urls.length) this.#stream(session);
      else this.#seed(session, "the primary's log no longer reaches back to its position");
    } else if (theirs.number <= epoch.number) this.#end(session, "it is not the primary any more");
    else if (!continuesWith(shared, theirs)) {
      this.#seed(session, `epoch ${theirs.number} did not begin at its position`);
    } else
      this.#propose(session, { case: "begin", value: theirs }, 0, () => this.#end(session, "", 0));
  }

  #stream(session: Session): void {
    let after = this.#context.state.stored!.cursor;
    session.idleMaxMs = SEARCH_MAX_MS[Math.min(this.#slowSearches, SEARCH_MAX_MS.length - 1)]!;
    const request = pb.encodeChangesRequestToBytes({ after, withoutEffects: false });
    this.#open(session, { path: "/skeinpb.Changes/Stream", request }, (message) => {
      const response = pb.decodeChangesResponse(message, 0, message.length);
      const { entries, position, header, appliedIndex } = response;
      this.#misses = 0;
      this.#slowSearches = 0;
      session.idleMaxMs = STREAM_IDLE_MAX_MS;
      this.problem.set("");
      if (!session.isAccepted) this.#context.wake();
      session.isAccepted = true;
      if (entries.length === 0) return;
      const revision = position?.index === appliedIndex ? (header?.revision ?? 0) : 0;
      this.#propose(
        session,
        { case: "mirror", value: { after, position, entries, revision } },
        message.length,
      );
      after = position;
    });
  }

  #seed(session: Session, reason: string): void {
    const { platform } = this.#context;
    platform.logger.log("info", "seeding this standby", { reason, from: this.#remote.url });
    Object.assign(session, { isSeeding: true, idleMaxMs: SNAPSHOT_IDLE_MAX_MS });
    const seed = { id: newId(platform), chunks: 0, position: undefined as pb.Position | undefined };
    const digest = platform.crypto.newSha256();
    let parts: Uint8Array[] = [];
    let heldBytes = 0;
    let leftBytes = 0;
    const request = new Uint8Array(0);
    this.#open(session, { path: "/skeinpb.Changes/Snapshot", request }, (message) => {
      const { position, remainingBytes, blob } = pb.decodeSeedResponse(message, 0, message.length);
      this.problem.set("");
      if (position !== undefined) {
        seed.position = position;
        leftBytes = remainingBytes;
        return;
      }
      if (leftBytes === 0 && blob.length === DIGEST_BYTES) {
        if (compareBytes(blob, digest.finish()) !== 0) return this.#end(session, "a wrong digest");
        session.call!.cancel();
        this.#misses = 0;
        const done = (): void => this.#end(session, "", SEED_RETRY_MS);
        return this.#propose(session, { case: "seed", value: seed }, 0, done);
      }
      digest.update(blob);
      parts.push(blob);
      heldBytes += blob.length;
      leftBytes -= blob.length;
      if (heldBytes < CHUNK_BYTES && leftBytes > 0) return;
      const chunk = { seed: seed.id, index: seed.chunks++, data: joinBytes(parts) };
      parts = [];
      heldBytes = 0;
      this.#propose(session, { case: "chunk", value: chunk }, chunk.data.length);
    });
  }

  #open(
    session: Session,
    { path, request }: { readonly path: string; readonly request: Uint8Array },
    onMessage: (message: Uint8Array) => void,
  ): void {
    session.heardMs = this.#context.now();
    session.call = this.#remote.stream(path, request, {
      // On a slow link, one large message can take longer than the time limit.
      onData: () => void (session.heardMs = this.#context.now()),
      onMessage,
      wantsMore: () => session.inFlightBytes < IN_FLIGHT_BYTES_MAX,
      onEnd: (error) => {
        if (error?.code === GrpcCode.outOfRange) this.#misses += 1;
        const end = (): void =>
          this.#end(session, error === null ? "the stream has ended" : explain(error));
        if (isErrorNamed(error, "OtherHistory")) this.#reportRefusal(end);
        else end();
      },
    });
  }

  /**
   * Tells the primary that it lacks an entry that it once sent, although the timelines do not show
   * that.
   */
  #reportRefusal(done: () => void): void {
    const claim = { ...claimOf(this.#context)!, wasRefused: true };
    const target = { remote: this.#remote, timeoutMs: this.#context.timeoutMs, claim };
    callPeer(this.#context, target, { case: "hello", value: true }, done);
  }

  #propose(session: Session, change: Change, bytes: number, done?: () => void): void {
    const { host, proposeAsLeader, now } = this.#context;
    const settle = (isApplied: boolean): void => {
      if (!isApplied) return this.#end(session, "", 0);
      session.inFlightBytes -= bytes;
      if (session.inFlightBytes + bytes >= IN_FLIGHT_BYTES_MAX) session.heardMs = now();
      if (session.inFlightBytes < IN_FLIGHT_BYTES_MAX) session.call?.release();
      done?.();
    };
    session.inFlightBytes += bytes;
    const isTaken = session.term === host.group.term && proposeAsLeader(change, settle);
    if (!isTaken) this.#end(session, "");
  }

  /** With a `failure`, the next session uses another member of the primary. */
  #end(session: Session, failure: string, pauseMs: number = RETRY_MS.stream): void {
    if (session !== this.#session) return;
    const { host, now, wake } = this.#context;
    this.#session = null;
    session.call?.cancel();
    this.#proposed = { term: session.term, index: host.group.lastIndex };
    this.#retryMs = now() + (session.isSeeding ? SEED_RETRY_MS : pauseMs);
    if (failure !== "") {
      this.problem.set(failure);
      // A failed connection has moved on already. A second step would skip a member each time.
      if (this.#remote.url === session.url) this.#remote.rotate();
      this.#links.doubt();
    }
    wake();
  }

  /**
   * Reports this standby's progress. An applied request is committed in this cluster, so it
   * survives a promotion.
   */
  #report(): void {
    const { state, host, now, wake, timeoutMs, ownSite } = this.#context;
    const remote = this.#links.current;
    const session = this.#session;
    if (remote === undefined || session?.isAccepted !== true) return;
    const shared = state.shared!;
    const { id: site } = state.stored!;
    const { sequence } = shared;
    const isAwaited = shared.waitsFor === site && sequence > this.#reported.sequence;
    const isLate = now() - this.#reported.atMs >= REPORT_INTERVAL_MS;
    if (this.#reports >= REPORTS_MAX || !(isAwaited || isLate)) return;
    const own = ownSite();
    const isDisplaced = isNamesake(shared, own);
    if (isLate && !isRegistered(shared, own)) {
      callPeer(this.#context, { remote, timeoutMs }, { case: "join", value: own }, (result) => {
        if (isDisplaced && result instanceof CallError) this.#end(session, explain(result));
      });
    }
    if (isLate || !isDisplaced) this.#reported = { sequence, atMs: now() };
    // The report of a copy would count as the acknowledgement of the original.
    if (isDisplaced) return;
    this.#reports += 1;
    const value = {
      site,
      sequence,
      revision: host.store.currentRevision,
      lagMs: this.#links.lag.ms,
    };
    callPeer(this.#context, { remote, timeoutMs }, { case: "progress", value }, () => {
      this.#reports -= 1;
      wake();
    });
  }
}
