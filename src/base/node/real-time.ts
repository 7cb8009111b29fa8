/**
 * Node's timers and clocks, unaffected by the fake timers of a test runner. A member and a client
 * talk over real sockets, so they would hang if their time stood still.
 *
 * This module keeps the functions that it finds when it is loaded, so later fakes do not reach it.
 * Of earlier fakes, those of Vitest, Jest and Sinon lead to the originals. Those of `node:test` do
 * not; see `requireRealTime`.
 */
import { performance } from "node:perf_hooks";
import nodeTimers from "node:timers";

type Timers = Pick<typeof nodeTimers, `${"set" | "clear"}${"Timeout" | "Interval" | "Immediate"}`>;

/** `owner[name]`, or its original if that is a fake of Sinon, which Vitest and Jest use too. */
function original<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = owner[name] as { clock?: Record<string, Owner[Name]> };
  return clock?.[`_${name}`] ?? owner[name];
}

/** True if `start` gives the event loop something to wait for, which no fake timer does. */
function isReal<Handle>(
  start: (callback: () => void) => Handle,
  clear: (handle: Handle) => void,
): boolean {
  // Other runtimes do not list their timers.
  if ("bun" in process.versions || "deno" in process.versions) return true;
  const before = process.getActiveResourcesInfo().length;
  const handle = start(() => {});
  const isListed = process.getActiveResourcesInfo().length > before;
  clear(handle);
  return isListed;
}

/** Returns Node's real timer functions, or null while a test's fake timers hide them. */
function findTimers(): Timers | null {
  const timers = {
    setTimeout: original(nodeTimers, "setTimeout"),
    clearTimeout: original(nodeTimers, "clearTimeout"),
    setInterval: original(nodeTimers, "setInterval"),
    clearInterval: original(nodeTimers, "clearInterval"),
    setImmediate: original(nodeTimers, "setImmediate"),
    clearImmediate: original(nodeTimers, "clearImmediate"),
  };
  const areReal =
    isReal<NodeJS.Timeout>(timers.setTimeout, timers.clearTimeout) &&
    isReal<NodeJS.Timeout>(timers.setInterval, timers.clearInterval) &&
    isReal<NodeJS.Immediate>(timers.setImmediate, timers.clearImmediate);
  return areReal ? timers : null;
}

/** The built-in `Date.now`. If it was replaced, a new context still has its own. */
function findWallClock(): () => number {
  if (String(Date.now).startsWith("function now() { [native code]")) return Date.now;
  return process.getBuiltinModule("node:vm").runInNewContext("Date.now") as () => number;
}

/** All members and clients of a thread share its timers. */
const FOUND = { timers: findTimers() };

/**
 * Returns Node's real timer functions. While fake timers hide them, it returns the fakes, and
 * searches again at the next call.
 */
function timers(): Timers {
  FOUND.timers ??= findTimers();
  return FOUND.timers ?? nodeTimers;
}

/** Checks that a member or a client would not hang. @throws Error with the remedy, if it would. */
export function requireRealTime(): void {
  if (timers() === nodeTimers) {
    throw new Error(
      "Skein needs real timers, but fake ones were already on when it was loaded. " +
        "Import it at the top of the file, before the call of mock.timers.enable()",
    );
  }
  // Jest fakes only its own copy of `process`, which Node's sockets do not use.
  const own = process.getBuiltinModule("node:vm").runInThisContext("process") as NodeJS.Process;
  if ("clock" in own.nextTick) {
    throw new Error(
      "Skein needs Node's sockets, which hang while process.nextTick is faked. " +
        'Pass the option toFake without "nextTick" to useFakeTimers()',
    );
  }
}

/** The real `performance.now`: milliseconds since the start of the process. */
export const monotonicMs: () => number = performance.now.bind(performance);

/** The real `Date.now`: milliseconds since the epoch. */
export const wallMs = findWallClock();

/** The real `queueMicrotask`. */
export const queueMicrotask: (callback: () => void) => void = original(
  globalThis,
  "queueMicrotask",
).bind(undefined);

/** Calls `callback` once, after `delayMs` of real time. */
export function setTimeout(callback: () => void, delayMs: number): NodeJS.Timeout {
  return timers().setTimeout(callback, delayMs);
}

/** Cancels a timer of this module's `setTimeout`. */
export function clearTimeout(timer: NodeJS.Timeout | undefined): void {
  timers().clearTimeout(timer);
}

/** Calls `callback` after each `intervalMs` of real time. */
export function setInterval(callback: () => void, intervalMs: number): NodeJS.Timeout {
  return timers().setInterval(callback, intervalMs);
}

/** Cancels a timer of this module's `setInterval`. */
export function clearInterval(timer: NodeJS.Timeout | undefined): void {
  timers().clearInterval(timer);
}

/** Calls `callback` after the I/O of this event-loop iteration. */
export function setImmediate(callback: () => void): void {
  timers().setImmediate(callback);
}
