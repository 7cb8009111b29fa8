import { ROUND_TRIP_MS_MAX } from "./group.ts";
import { TINY_MESSAGE_BYTES, type Tuning } from "./tuning.ts";

interface Log {
  readonly committed: number;
  firstIndex(): number;
  lastIndex(): number;
}

/** With tiny messages, the time in ms for the round trips that the longest lag needs; else 0. */
export function catchUpMs(
  tuning: Pick<Tuning, "bytesPerMessageMax" | "inflightMessagesMax" | "iterationMs">,
  logs: readonly Log[],
): number {
  const { bytesPerMessageMax, inflightMessagesMax, iterationMs } = tuning;
  if (bytesPerMessageMax > TINY_MESSAGE_BYTES) return 0;
  let lag = 0;
  for (const sender of logs) {
    // A member that is further behind gets a snapshot, in one message.
    const receivers = logs.filter((log) => log.lastIndex() + 1 >= sender.firstIndex());
    for (const { committed } of receivers) lag = Math.max(lag, sender.lastIndex() - committed);
  }
  return Math.ceil(lag / inflightMessagesMax) * (ROUND_TRIP_MS_MAX + 2 * iterationMs);
}
