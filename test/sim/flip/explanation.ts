import { explainStartFailure } from "../../../src/cli/server/start-failure.ts";
import { BoltError } from "../../../src/storage/bolt/pages/error.ts";
import { WalError } from "../../../src/storage/wal/wal.ts";

/** Faults of a log as a whole, which have no place in a segment. */
const OF_WHOLE_LOG: ReadonlySet<string> = new Set(["not-found", "file-gap"]);

/**
 * Says what is missing in the words with which the server refuses a start: the path `damaged`, the
 * place in the file, or a remedy. Null when nothing is. Only a page or a record that is wrong in
 * itself has a place: a database that is too short, or contradicts its log, has none.
 */
export function lackOf(error: Error, damaged: string): string | null {
  const { message, remedy } = explainStartFailure(error);
  if (!message.includes(damaged)) return "the file";
  const isOfPage = error instanceof BoltError && error.code === "damaged";
  if (isOfPage && !/page \d+ at byte \d+/.test(message)) return "the page";
  const isOfRecord = error instanceof WalError && !OF_WHOLE_LOG.has(error.code);
  if (isOfRecord && !/\.wal at byte \d+/.test(message)) return "the offset";
  const advice = "remedy" in error ? String(error.remedy) : "";
  return advice !== "" && `${message} ${remedy}`.includes(advice) ? null : "a remedy";
}
