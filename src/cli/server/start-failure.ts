import { existsSync } from "node:fs";
import { absolutePath, USER_SHELL } from "../../platform/node/system.ts";
import { commandLine } from "../../base/terminal/shell.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { diskFault } from "../../replica/disk-fault.ts";
import { StartError } from "../../replica/start-error.ts";
import { DiskError } from "../../platform/disk.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { RECOVER_COMMAND, RECOVER_REMEDY } from "../../storage/damage-remedy.ts";
import { shardsDirOf } from "../../storage/member-dirs.ts";
import { WalError } from "../../storage/wal/wal.ts";
import { reasonOf } from "../../replica/repair/damage.ts";

/** Why a start has failed, and what the operator can do. */
export interface StartFailure {
  readonly message: string;
  /** Empty when the message already says it. */
  readonly remedy: string;
}

/** `skeinutl recover` reads neither shards nor federations, so they have their own last resorts. */
const SHARDS_REMEDY =
  "If the others cannot be a healthy majority, stop all members, run skeinutl shard export on " +
  "the intact data directories, and restore its snapshot or a backup with skeinutl snapshot " +
  "restore --shards.";
const FEDERATION_REMEDY =
  "If this cluster cannot have a healthy majority, use another cluster of its federation: if " +
  "that is a standby, run skeinctl federation promote there. Then start this cluster on new " +
  "directories with --standby-of.";

/**
 * The message and the remedy for the error of a failed start. With `config`, the remedy has the
 * command for that member's files.
 */
export function explainStartFailure(error: unknown, config?: MemberConfig): StartFailure {
  const fault =
    error instanceof StartError ? withRemedy(error, config) : explainFault(error, config);
  return fault ?? { message: error instanceof Error ? error.message : String(error), remedy: "" };
}

function withRemedy(error: Error & StartFailure, config?: MemberConfig): StartFailure {
  const lastResort = (): string => (config === undefined ? RECOVER_REMEDY : lastResortOf(config));
  return { message: reasonOf(error), remedy: error.remedy.replace(RECOVER_REMEDY, lastResort) };
}

function lastResortOf(config: MemberConfig): string {
  const { dataDir, walDir, encryptionKey, federation } = config;
  if (existsSync(shardsDirOf(config))) return SHARDS_REMEDY;
  if (federation.standbyOf.length > 0) return FEDERATION_REMEDY;
  const words = ["skeinutl", "recover", "--data-dir", absolutePath(dataDir)];
  if (walDir !== `${dataDir}/member/wal`) words.push("--wal-dir", absolutePath(walDir));
  if (encryptionKey.file !== "")
    words.push("--encryption-key-file", absolutePath(encryptionKey.file));
  // The command that prints the key may have a secret in it, and this text goes to the log.
  if (encryptionKey.command !== "") words.push("--encryption-key-command", "COMMAND");
  const command = commandLine([...words, "recovered.db"], USER_SHELL);
  const remedy = RECOVER_REMEDY.replace(RECOVER_COMMAND, () => command);
  // A name alone does not show whether a standby has ever joined.
  return federation.name === "" ? remedy : `${FEDERATION_REMEDY} Without a federation: ${remedy}`;
}

/** Explains a disk failure or a damaged file. Returns null for any other error. */
export function explainFault(error: unknown, config?: MemberConfig): StartFailure | null {
  if (error instanceof BoltError || error instanceof WalError) return withRemedy(error, config);
  if (!(error instanceof DiskError)) return null;
  const { kind, remedy } = diskFault(error);
  return { message: kind === "other" ? error.message : `${error.message} (${kind})`, remedy };
}
