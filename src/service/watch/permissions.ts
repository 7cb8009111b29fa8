// Suspends the watchers that lose their permission, and ends them unless it returns in time.
//
// Apply only counts the changes of users and roles. A watcher is checked again before its next
// response, or by a background sweep if that comes first.
//
// Invariant: a watcher is given events or progress only if the current permissions allow it.

import type { Sliced } from "../../base/sliced.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import type { WatchCreateRequest } from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { cancelReasonOf } from "../../rpc/watch-refusal.ts";
import type { Login, ReadAccess } from "../auth/access-control.ts";
import { rangeOf, watchedKey } from "./range.ts";
import type { StreamWatcher } from "./stream-watcher.ts";

/** Tools such as Terraform change a permission by revoking it and then granting the new one. */
export const SUSPENSION_MS = 10_000;
/** Watchers that are checked in one step: 0.1 ms. */
const WATCHERS_PER_STEP = 64;

export interface PermissionSweepOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly access: ReadAccess;
  /** The permissions of all open streams. */
  readonly streams: () => Iterable<StreamPermissions>;
}

/** Rechecks all streams after a change of the permissions, and when a suspension runs out. */
export class PermissionSweep {
  /** The number of changes so far. */
  version = 0;
  /** The version at which a user was deleted. The name may be in use again before the sweep. */
  readonly deletedUsers = new Map<string, number>();
  readonly options: PermissionSweepOptions;
  #isRunning = false;
  #timer: TimerHandle = 0;

  constructor(options: PermissionSweepOptions) {
    this.options = options;
  }

  /** Takes constant time. Call it before a later revision exists. */
  changed(deletedUser: string | null = null): void {
    this.version += 1;
    if (deletedUser !== null && this.options.access.isEnabled) {
      this.deletedUsers.set(deletedUser, this.version);
    }
    if (!this.#isRunning) this.#start();
  }

  stop(): void {
    this.options.clock.cancelTimer(this.#timer);
  }

  #start(): void {
    const { clock, scheduler } = this.options;
    const { version } = this;
    this.stop();
    this.#isRunning = true;
    scheduler.run(this.#sweep(), (nextEndMs) => {
      if (version !== this.version) return this.#start();
      this.#isRunning = false;
      this.deletedUsers.clear();
      if (nextEndMs === Infinity) return;
      const delayMs = Math.max(1, nextEndMs - clock.monotonicMs());
      this.#timer = clock.startTimer(delayMs, () => this.#start());
    });
  }

  /** Returns when the next suspension runs out, in monotonic ms. */
  *#sweep(): Sliced<number> {
    let nextEndMs = Infinity;
    for (const stream of this.options.streams()) {
      nextEndMs = Math.min(nextEndMs, yield* stream.recheck());
      yield;
    }
    return nextEndMs;
  }
}

/** The stream whose watchers are checked. */
export interface CheckedStream {
  readonly callId: CallId;
  readonly watchers: Iterable<StreamWatcher>;
  /** The permission of a suspended watcher has returned. */
  restore(watcher: StreamWatcher): void;
  /** Ends watchers for good. */
  revoke(watchers: readonly StreamWatcher[], denial: WireError): Sliced<void>;
}

interface Suspension {
  readonly denial: WireError;
  /** When the watcher ends, in monotonic ms. After that, no permission restores it. */
  readonly endMs: number;
}

/** The user of one Watch call, and its suspended watchers. */
export class StreamPermissions {
  /** The user at the first creation of a watcher while authentication was enabled, or null. */
  login: Login | null = null;
  /** Called once, when the sweep has checked all watchers. */
  onRechecked: (() => void) | null = null;
  readonly #sweep: PermissionSweep;
  readonly #stream: CheckedStream;
  readonly #suspended = new Map<StreamWatcher, Suspension>();
  /** All watchers have been checked at this version, or at a later one. */
  #checkedVersion: number;
  /** Watchers that one sweep finds denied end together, so their call can end with an error. */
  #sharedEndMs: number | null = null;

  constructor(sweep: PermissionSweep, stream: CheckedStream) {
    this.#sweep = sweep;
    this.#stream = stream;
    this.#checkedVersion = sweep.version;
  }

  /** True if a watcher may have lost its permission without being suspended yet. */
  get awaitsRecheck(): boolean {
    return this.#checkedVersion !== this.#sweep.version;
  }

  get hasSuspended(): boolean {
    return this.#suspended.size > 0;
  }

  /** Returns the cancel reason if the caller may not read the range. */
  checkCreation(request: WatchCreateRequest): string | null {
    const value = { key: watchedKey(request), rangeEnd: request.rangeEnd };
    const error = this.#sweep.options.access.check(this.#stream.callId, { case: "read", value });
    return error && cancelReasonOf(error);
  }

  /** Call for a watcher that has just passed `checkCreation`. */
  created(watcher: StreamWatcher): void {
    watcher.checkedVersion = this.#sweep.version;
    this.login ??= this.#sweep.options.access.loginOf(this.#stream.callId);
  }

  /** Returns false if the watcher is suspended. Rechecks it first if permissions changed. */
  confirm(watcher: StreamWatcher): boolean {
    if (watcher.checkedVersion !== this.#sweep.version) this.#check(watcher);
    return this.#suspended.size === 0 || !this.#suspended.has(watcher);
  }

  /** Call when a watcher is removed. */
  forget(watcher: StreamWatcher): void {
    this.#suspended.delete(watcher);
  }

  /** Checks all watchers, and ends those whose time is up. Returns when the next one's is. */
  *recheck(): Sliced<number> {
    const { version, options } = this.#sweep;
    let visited = 0;
    for (const watcher of this.awaitsRecheck ? this.#stream.watchers : []) {
      this.confirm(watcher);
      if (++visited % WATCHERS_PER_STEP === 0) yield;
    }
    this.#checkedVersion = version;
    this.#sharedEndMs = null;
    const nowMs = options.clock.monotonicMs();
    const ending: StreamWatcher[] = [];
    let denial: WireError | null = null;
    let nextEndMs = Infinity;
    for (const [watcher, suspension] of this.#suspended) {
      if (suspension.endMs <= nowMs) {
        ending.push(watcher);
        denial ??= suspension.denial;
      } else nextEndMs = Math.min(nextEndMs, suspension.endMs);
      if (++visited % WATCHERS_PER_STEP === 0) yield;
    }
    if (denial !== null) yield* this.#stream.revoke(ending, denial);
    const { onRechecked } = this;
    this.onRechecked = null;
    onRechecked?.();
    return nextEndMs;
  }

  #check(watcher: StreamWatcher): void {
    const { version, deletedUsers, options } = this.#sweep;
    const { access, clock } = options;
    const { callId } = this.#stream;
    const name = this.login?.name ?? null;
    const wasUserDeleted = name !== null && (deletedUsers.get(name) ?? 0) > watcher.checkedVersion;
    watcher.checkedVersion = version;
    const suspension = this.#suspended.get(watcher);
    if (suspension !== undefined && suspension.endMs <= clock.monotonicMs()) return;
    const denial = wasUserDeleted
      ? WIRE_ERRORS.permissionDenied
      : access.recheck(callId, name, { case: "read", value: rangeOf(watcher.spec) });
    if (denial === null) {
      // A stream from before authentication was enabled has a user once its credential has passed.
      this.login ??= access.loginOf(callId);
      if (this.#suspended.delete(watcher)) this.#stream.restore(watcher);
    } else if (wasUserDeleted || !this.#hasUser()) {
      // No grant can help, and a client with a password can log in only once its call has ended.
      this.#suspended.set(watcher, { denial, endMs: -Infinity });
    } else if (suspension === undefined) {
      this.#sharedEndMs ??= clock.monotonicMs() + SUSPENSION_MS;
      this.#suspended.set(watcher, { denial, endMs: this.#sharedEndMs });
    }
  }

  #hasUser(): boolean {
    const { access } = this.#sweep.options;
    const login = this.login ?? access.loginOf(this.#stream.callId);
    return login !== null && access.hasUser(login.name);
  }
}
