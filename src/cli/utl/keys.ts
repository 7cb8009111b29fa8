import type { World } from "../../offline/world.ts";
import type { KeySource } from "../../platform/node/encryption-key.ts";
import { EncryptedDisk } from "../../storage/encryption/encrypted-disk.ts";
import { MasterKeys } from "../../storage/encryption/header.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet } from "../common/flags.ts";
import { KEY_FLAGS } from "../common/key-flags.ts";
import { type Command, type Invocation, textFlag } from "./invocation.ts";

/** Loads the keys that `KEY_FLAGS` name; null if they name none. @throws ToolError. */
export function masterKeysOf(flags: FlagSet): Promise<MasterKeys | null> {
  const [file, command] = KEY_FLAGS.map(({ name }) => textFlag(flags, name));
  return loadMasterKeys({ file, command });
}

/** Loads a member's keys; null if `source` names none. @throws ToolError. */
export async function loadMasterKeys(source: KeySource): Promise<MasterKeys | null> {
  const keys = await loadToolKeys(source);
  if (keys === null) return null;
  const { nodeCiphers } = await import("../../platform/node/ciphers.ts");
  return new MasterKeys(nodeCiphers, keys);
}

/** Loads the keys that `BACKUP_KEY_FLAGS` name; null if they name none. @throws ToolError. */
export function backupKeysOf(flags: FlagSet): Promise<Uint8Array[] | null> {
  const file = textFlag(flags, "backup-key-file");
  const command = textFlag(flags, "backup-key-command");
  if (file === "" || command === "") return loadToolKeys({ file, command });
  throw new ToolError(Exit.error, "give --backup-key-file or --backup-key-command");
}

async function loadToolKeys(source: KeySource): Promise<Uint8Array[] | null> {
  if (!source.file && !source.command) return null;
  const { KeyError, loadKeys } = await import("../../platform/node/encryption-key.ts");
  try {
    return await loadKeys(source);
  } catch (error) {
    throw error instanceof KeyError ? new ToolError(Exit.error, error.message) : error;
  }
}

/**
 * Adds `KEY_FLAGS` to a command. With a key, the command reads encrypted and plain files, and
 * encrypts all files that it creates.
 */
export function withKeys(command: Command): Command {
  return {
    ...command,
    flags: [...(command.flags ?? []), ...KEY_FLAGS],
    run: async (invocation) =>
      command.run!({ ...invocation, world: await worldWithKeys(invocation) }),
  };
}

/** The invocation's world, with a disk that uses the keys of `KEY_FLAGS`. @throws ToolError. */
export async function worldWithKeys({ world, flags }: Invocation): Promise<World> {
  const keys = await masterKeysOf(flags);
  if (keys === null) return world;
  return { ...world, disk: new EncryptedDisk(world.disk, keys, { readsPlainFiles: true }) };
}
