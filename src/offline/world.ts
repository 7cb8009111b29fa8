import { ProgressBar } from "../base/terminal/progress.ts";
import type { Clock } from "../platform/clock.ts";
import type { Crypto, Digest } from "../platform/crypto.ts";
import type { Disk } from "../platform/disk.ts";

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
  /** The words that run this tool, if `skeinutl` may not be on the PATH. */
  readonly ownCommand?: readonly string[];
  /** The place that a path names, without links and `..`. A simulated disk has neither. */
  readonly resolvePath?: (path: string) => string;
  /** Has a temporary directory removed if the process dies before the result is disposed. */
  readonly removeAfterExit?: (dir: string) => Disposable;
  /** True if a process listens on this local address. A simulated machine has no ports. */
  readonly isPortTaken?: (host: string, port: number) => Promise<boolean>;
}

/** A progress bar on the tool's standard error. */
export function newProgress(world: World): ProgressBar {
  return new ProgressBar({ ...world, nowMs: () => world.clock.monotonicMs() });
}
