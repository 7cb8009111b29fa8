import type { CommandNode } from "../common/command-tree.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { ProgressBar } from "../common/progress.ts";
import { fromByteString } from "../../base/go/go-text.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Crypto } from "../../platform/crypto.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Digest } from "../../platform/crypto.ts";

/** The tool's access to its process, disk and clock. */
export interface World {
  out(text: string): void;
  err(text: string): void;
  /** True when standard error is a terminal, so that long work can show its progress. */
  readonly isTerminal: boolean;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly crypto: Crypto;
  /** Makes a SHA-256. */
  readonly newDigest: () => Digest;
  /** 32 unpredictable bits that seed hash tables. */
  readonly hashSeed: number;
  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;
}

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

/** A progress bar on the tool's standard error. */
export function newProgress(world: World): ProgressBar {
  return new ProgressBar({ ...world, nowMs: () => world.clock.monotonicMs() });
}

/** The value of a string flag, decoded from its byte string. */
export function textFlag(flags: FlagSet, name: string): string {
  return fromByteString(flags.text(name));
}
