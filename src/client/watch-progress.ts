/** The position of a watch, and its progress requests. */
import type { ClientPlatform, TimerHandle } from "./platform.ts";
import { COSTLY_CALL_MS } from "./transport/live-call.ts";
import type { MoveCheck } from "./transport/move-check.ts";
import { PROGRESS_REQUEST } from "./transport/progress-support.ts";
import type { StreamCall } from "./transport/stream-call.ts";

/**
 * Initial delay before a progress request is repeated, in ms: the server's watcher sync interval.
 */
const PROGRESS_RETRY_MS = 100;

/** The progress of a watch, kept across reconnects. */
export class WatchProgress {
  /** The revision to resume from; 0 means after the server's current revision. */
  next: number;
  /**
   * The cluster's revision when a watch "from now on" began, or 0 without read replicas. A replica
   * that lags still sends the events up to there, and the watch drops them.
   */
  past = 0;
  /** The caller knows that the watch exists, or did not ask for `createdNotify`. */
  isAnnounced: boolean;
  /** Called whenever the start revision is known, and when the watch ends. */
  onStarted = (): void => {};
  /** When a member last showed a revision at or above `position`. */
  confirmedAtMs = 0;
  /** True if the last progress request was the client's own. The caller gets no response to it. */
  isRequestHidden = false;
  /** How many progress requests the caller has made. */
  requests = 0;
  /** The highest revision in the header of a response. */
  #shown = 0;
  /** The call, once the member has confirmed the watch. */
  #call: StreamCall | null = null;
  #isReportDue = false;
  /** The member's revision when it created the watch. Up to there, it reads its history. */
  #createdAt = 0;
  /** How often members have begun to read history for this watch since its last batch. */
  #catchUps = 0;
  readonly #platform: ClientPlatform;
  readonly #moveCheck: MoveCheck;
  /** Repeats the progress request. */
  #timer: TimerHandle = 0;
  #intervalTimer: TimerHandle = 0;

  constructor(platform: ClientPlatform, moveCheck: MoveCheck, next: number, isAnnounced: boolean) {
    this.#moveCheck = moveCheck;
    this.#platform = platform;
    this.next = next;
    this.isAnnounced = isAnnounced;
  }

  /** True once any member has confirmed the watch. */
  get wasCreated(): boolean {
    return this.#call !== null;
  }

  /**
   * The newest revision that the watch has passed. A watch from a revision in the future has only
   * passed those that a member has shown.
   */
  get position(): number {
    return Math.max(0, Math.min(this.next - 1, Math.max(this.#shown, this.past)));
  }

  /** Records the revision in the header of a response. */
  saw(revision: number): void {
    this.#shown = Math.max(this.#shown, revision);
    if (revision >= this.position) this.confirmedAtMs = this.#platform.monotonicMs();
  }

  requestProgress(): void {
    this.requests++;
    this.isRequestHidden = false;
    this.#isReportDue = true;
    if (this.#call !== null) this.#sendRequest(this.#call, PROGRESS_RETRY_MS);
  }

  requestEvery(intervalMs: number): void {
    this.#intervalTimer = this.#platform.startTimer(intervalMs, () => {
      // A member ignores requests until its first write after the watch's start, however late.
      if (this.#isReportDue) this.#call?.send(PROGRESS_REQUEST);
      else this.requestProgress();
      this.requestEvery(intervalMs);
    });
  }

  close(): void {
    this.onStarted();
    this.#platform.cancelTimer(this.#intervalTimer);
    this.end();
  }

  /** Cancels the pending progress request. */
  end(): void {
    this.#isReportDue = false;
    this.#platform.cancelTimer(this.#timer);
  }

  /** Records that the server created the watch at `revision`. */
  created(call: StreamCall, revision: number): void {
    // Pin the start revision, so that a reconnect misses no event.
    if (this.next === 0) this.next = Math.max(revision, this.past) + 1;
    this.#call = call;
    this.#createdAt = revision;
    call.isResumable = true;
    call.agreesToMove = () => this.#moveCheck.canResumeAt(this.next, () => this.#catchUp(call));
    // The time doubles, so that a watch whose history slows every member down still advances.
    if (this.next <= revision) call.expectDelay(COSTLY_CALL_MS * 2 ** this.#catchUps++);
    this.onStarted();
    if (this.#isReportDue) this.#sendRequest(call, PROGRESS_RETRY_MS);
  }

  /**
   * Records that all events up to `revision` have arrived. `isRequested` marks the response to a
   * progress request.
   */
  reached(revision: number, isRequested: boolean): void {
    // A progress report may name an older revision than events before it.
    this.next = Math.max(this.next, revision + 1);
    this.#catchUps = 0;
    if (this.next > this.#createdAt) this.#call?.expectDelay(0);
    this.onStarted();
    if (isRequested) this.end();
  }

  /** An idle watch can be behind a compaction. A cut-off member still tells its progress. */
  #catchUp(call: StreamCall): void {
    if (this.#isReportDue) return;
    this.isRequestHidden = true;
    call.send(PROGRESS_REQUEST);
  }

  /**
   * Members ignore a progress request while the watcher is unsynced, so it is repeated with
   * exponential backoff.
   */
  #sendRequest(call: StreamCall, pauseMs: number): void {
    call.send(PROGRESS_REQUEST);
    this.#platform.cancelTimer(this.#timer);
    this.#timer = this.#platform.startTimer(pauseMs, () => this.#sendRequest(call, 2 * pauseMs));
  }
}
