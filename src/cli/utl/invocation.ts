import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { resolved } from "../../offline/creations.ts";
import { absolutePath } from "../../platform/node/system.ts";
import type { World } from "../../offline/world.ts";
import type { CommandNode } from "../common/command-tree.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { fromByteString } from "../../base/text.ts";

/** What a command gets when it runs. */
export interface Invocation {
  readonly args: readonly string[];
  /** The command's own flags and those that it inherits. */
  readonly flags: FlagSet;
  readonly world: World;
}

/** A command or command group of skeinutl. */
export type Command = CommandNode<Invocation>;

/** The flag `--timeout`, which every command takes. */
export const TIMEOUT_FLAG: FlagSpec = {
  name: "timeout",
  type: "duration",
  fallback: "10s",
  usage: "how long to wait for the database file's lock (0: forever)",
};

/** The value of a string flag, decoded from its byte string. */
export function textFlag(flags: FlagSet, name: string): string {
  return fromByteString(flags.text(name));
}

/**
 * Refuses a member's directory whose path has `..` after a link. The server removes `..` from the
 * text, as etcd does, and the kernel follows the link. @throws ToolError
 */
export function refuseAmbiguousDirs(flags: FlagSet, world: World): void {
  for (const { name, type } of flags.specs) {
    if (name !== "data-dir" && name !== "wal-dir") continue;
    for (const given of type === "string" ? [flags.text(name)] : flags.list(name)) {
      const path = fromByteString(given);
      if (!path.split("/").includes("..")) continue;
      const ofServer = absolutePath(resolved(world, absolutePath(path)));
      const ofKernel = absolutePath(resolved(world, path));
      if (ofServer === ofKernel) continue;
      const meanings = `is ${ofServer} for the server, but ${ofKernel} for other programs`;
      throw new ToolError(Exit.badArgs, `--${name} ${path} ${meanings}; give one of those`);
    }
  }
}
