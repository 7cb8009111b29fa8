/** Chooses the cluster of a federation that a client uses. */
import { EtcdError } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import type { HistoryGuard } from "./history-guard.ts";
import { pause } from "./pause.ts";

/** The interval and the time limit of the status requests to each cluster, in ms. */
export const PROBE_MS = 1000;
/**
 * Bad answers in a row after which the client leaves a cluster. Requests go round-robin, so one bad
 * member of three, or two of five, do not reach it. Nor does an ordinary election.
 */
const FAILURES_MAX = 3;
/**
 * Rounds for which a new client waits for a silent cluster before it uses one without a lineage.
 * The first round also has to cover a handshake and a login.
 */
const SURVEY_ROUNDS_MAX = 2;

/** The part of a federation's status that decides. */
interface Health {
  readonly serving: boolean;
  readonly epoch: number;
  readonly lineage: number;
  readonly header: { readonly revision: number };
}

const NO_ANSWER: Health = { serving: false, epoch: 0, lineage: 0, header: { revision: 0 } };

export interface FailoverOptions {
  readonly platform: ClientPlatform;
  /** One per cluster, in order of preference. Each rejects with EtcdError after `PROBE_MS`. */
  readonly probes: readonly (() => Promise<Health>)[];
  /** Moves the client to the cluster at this index. It begins at 0. */
  readonly use: (index: number) => void;
  readonly guard: HistoryGuard;
  /** Called in each round in which the guard refuses the cluster and no other can take over. */
  readonly onRefused: (refusal: EtcdError) => void;
  readonly signal: AbortSignal;
}

/**
 * Moves the client whenever its cluster has stopped serving or is refused, and another one serves,
 * until `signal` aborts. A move interrupts calls, so the client does not return to a cluster that
 * has recovered.
 *
 * Invariant: the client never moves to a cluster of another lineage, or to one whose epoch or
 * revision is below one that it has seen.
 */
export async function failOver(options: FailoverOptions): Promise<void> {
  const { platform, probes, use, guard, onRefused, signal } = options;
  let current = 0;
  let failures = 0;
  for (let round = 1; !signal.aborted; round++) {
    const interval = pause(platform, PROBE_MS, signal);
    // Both are read first, so that no answer is older than the facts that it is judged by.
    const { revision } = guard.seen;
    const wasRefused = guard.refusal !== null;
    const answers = await Promise.all(probes.map((probe) => probe().catch(noAnswer)));
    if (signal.aborted) return;
    for (const answer of answers) guard.learn(answer);
    if (round >= SURVEY_ROUNDS_MAX || !answers.includes(NO_ANSWER)) guard.endSurvey();
    const { seen, refusal } = guard;
    const isUsable = answers.map(
      ({ serving, lineage, epoch }) => serving && lineage === seen.lineage && epoch === seen.epoch,
    );
    failures = isUsable[current] ? 0 : failures + 1;
    const next = answers.findIndex(
      ({ header }, at) => at !== current && isUsable[at] && header.revision >= revision,
    );
    if (next !== -1 && (failures >= FAILURES_MAX || refusal !== null)) {
      current = next;
      failures = 0;
      use(current);
    } else if (wasRefused && refusal !== null) onRefused(refusal);
    await interval;
  }
}

function noAnswer(error: unknown): Health {
  if (!(error instanceof EtcdError)) throw error;
  return NO_ANSWER;
}
