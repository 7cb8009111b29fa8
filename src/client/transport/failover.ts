/** Chooses the cluster of a federation that a client uses. */
import { EtcdError } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import { pause } from "./pause.ts";

/** The interval and the time limit of the status requests to each cluster, in ms. */
export const PROBE_MS = 1000;
/**
 * Bad answers in a row after which the client leaves a cluster. Requests go round-robin, so one bad
 * member of three, or two of five, do not reach it. Nor does an ordinary election.
 */
const FAILURES_MAX = 3;

/** The part of a federation's status that decides. */
interface Health {
  readonly serving: boolean;
  readonly epoch: number;
}

export interface FailoverOptions {
  readonly platform: ClientPlatform;
  /** One per cluster, in order of preference. Each rejects with EtcdError after `PROBE_MS`. */
  readonly probes: readonly (() => Promise<Health>)[];
  /** Moves the client to the cluster at this index. It begins at 0. */
  readonly use: (index: number) => void;
  readonly signal: AbortSignal;
}

/**
 * Moves the client whenever its cluster has stopped serving and another one serves, until `signal`
 * aborts. A move interrupts calls, so the client does not return to a cluster that has recovered.
 *
 * Invariant: the client never moves to a cluster whose epoch is below one that it has seen.
 */
export async function failOver({ platform, probes, use, signal }: FailoverOptions): Promise<void> {
  let [current, failures, epoch] = [0, 0, 0];
  while (!signal.aborted) {
    const interval = pause(platform, PROBE_MS, signal);
    const answers = await Promise.all(probes.map((probe) => probe().catch(noAnswer)));
    if (signal.aborted) return;
    epoch = Math.max(epoch, ...answers.map((answer) => answer.epoch));
    const isUsable = answers.map((answer) => answer.serving && answer.epoch === epoch);
    failures = isUsable[current] ? 0 : failures + 1;
    if (failures >= FAILURES_MAX && isUsable.includes(true)) {
      [current, failures] = [isUsable.indexOf(true), 0];
      use(current);
    }
    await interval;
  }
}

function noAnswer(error: unknown): Health {
  if (!(error instanceof EtcdError)) throw error;
  return { serving: false, epoch: 0 };
}
