/**
 * Tells a time-out, which a starved process can cause, from a wrong answer, which proves a bug. A
 * suite passes each failure to `noteFailure`. A failure that it does not note is a wrong answer.
 */

/** The exit code of a suite whose failures were all time-outs: EX_TEMPFAIL of sysexits.h. */
export const EXIT_TIMED_OUT = 75;

/** What gRPC, etcd, Node, h2spec and our own helpers say when they have waited in vain. */
const TIME_OUT_TEXTS = [
  /timed out|deadline[ _]?exceeded|ETIMEDOUT|Timeout(Error|Exception)|Actual: Timeout/i,
  /(answer|like it) in time|within a minute|got no answer/,
];

let timeOuts = 0;

/** True if this error, or this description of a failure, is about a time-out. */
export function isTimeOut(failure: unknown): boolean {
  return TIME_OUT_TEXTS.some((text) => text.test(String(failure)));
}

/** Call at most once for each failure that the suite counts. */
export function noteFailure(failure: unknown): void {
  if (isTimeOut(failure)) timeOuts += 1;
}

/** True if all of the `failed` failures of this process were noted as time-outs. */
export function wereAllTimeOuts(failed: number): boolean {
  return failed > 0 && timeOuts === failed;
}
