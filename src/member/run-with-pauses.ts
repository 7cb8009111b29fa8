import type { Sliced } from "../base/sliced.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";

/** A step that takes this long has waited for a slow disk. Other steps take a few ms. */
export const BLOCKED_MS = 250;
/** Enough to forward renewals to a near leader on new connections, and to pass the answers on. */
export const PAUSE_MS = 200;

/**
 * Like `Scheduler.run`, but pauses after each step that has blocked the event loop. A forwarded
 * renewal needs several iterations of that loop, and must not wait for such a step in each of them.
 */
export function runWithPauses(
  platform: Pick<ProcessPlatform, "clock" | "scheduler">,
  work: Sliced<void>,
  done: () => void,
  failed: (error: unknown) => void,
): void {
  const { clock, scheduler } = platform;
  function* untilBlocked(): Sliced<"blocked" | "done"> {
    for (;;) {
      const startMs = clock.monotonicMs();
      if (work.next().done === true) return "done";
      if (clock.monotonicMs() - startMs >= BLOCKED_MS) return "blocked";
      yield;
    }
  }
  const run = (): void =>
    scheduler.run(
      untilBlocked(),
      (outcome) => (outcome === "done" ? done() : void clock.startTimer(PAUSE_MS, run)),
      failed,
    );
  run();
}
