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
  usage: "how long to wait for the lock of the database file (0: for ever)",
};

/** The value of a string flag, decoded from its byte string. */
export function textFlag(flags: FlagSet, name: string): string {
  return fromByteString(flags.text(name));
}
