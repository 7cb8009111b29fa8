import { diskFault } from "../../replica/disk-fault.ts";
import { StartError } from "../../replica/start-error.ts";
import { DiskError } from "../../platform/disk.ts";
import { BoltError, isPageDamage } from "../../storage/bolt/pages/error.ts";
import { reasonOf } from "../../replica/repair/damage.ts";

/** Why a start has failed, and what the operator can do. */
export interface StartFailure {
  readonly message: string;
  /** Empty when the message already says it. */
  readonly remedy: string;
}

/** The message and the remedy for the error of a failed start. */
export function explainStartFailure(error: unknown): StartFailure {
  if (error instanceof StartError) return { message: error.message, remedy: error.remedy };
  const fault = explainFault(error);
  if (fault !== null) return fault;
  return { message: error instanceof Error ? error.message : String(error), remedy: "" };
}

/**
 * The recovery advice for a member that has stopped at a damaged page. It begins with the option
 * that loses the least data.
 */
function pageRemedy({ file, remedy }: BoltError): string {
  return (
    "Keep this data directory. If the other members can be a majority, bring them up, and start " +
    "this member with self-repair on: nothing is lost. If they cannot, stop them, start the " +
    "intact one with the newest data with --force-new-cluster, and add the others as new " +
    "members. If no member is intact, restore a continuous backup. Without one, start a new " +
    'cluster, and copy the intact keys into it: skeinctl undo "" --prefix --only-create ' +
    `--other-cluster --allow-damaged --from ${file} (keys of the damaged page may be missing ` +
    "or outdated; users, leased keys and the writes of the last seconds, which only the WAL has, " +
    "are not copied). A snapshot lacks all later " +
    `writes, so it is the last resort: ${remedy}`
  );
}

/** Explains a disk failure or database corruption. Returns null for any other error. */
export function explainFault(error: unknown): StartFailure | null {
  if (isPageDamage(error)) return { message: reasonOf(error), remedy: pageRemedy(error) };
  if (error instanceof BoltError) return { message: error.message, remedy: error.remedy };
  if (!(error instanceof DiskError)) return null;
  const { kind, remedy } = diskFault(error);
  return { message: kind === "other" ? error.message : `${error.message} (${kind})`, remedy };
}
