import type { ClientPlatform } from "../../client/index.ts";
import type { CommandNode } from "../common/command-tree.ts";
import type { FlagSet } from "../common/flags.ts";

/** The tool's access to its process. Input, output and variables are byte strings. */
export interface Io {
  out(text: string): void;
  err(text: string): void;
  /** True when standard error is a terminal, so that long work can show its progress. */
  readonly isTerminal: boolean;
  /** True if errors and the log are plain text; see `isReadByPerson` in terminal-errors.ts. */
  readonly isReadByPerson?: boolean;
  /**
   * Records a cause of the failure, to be printed with the final error. It is set only if a person
   * reads the errors.
   */
  readonly onCause?: (cause: string) => void;
  /** Reads the rest of standard input. */
  readAll(): Promise<string>;
  /**
   * Reads the next line, with its newline; null at the end of the input. With `isShared`, it reads
   * nothing beyond that line, which is slow, because the next program of a script may need it.
   */
  readLine(isShared?: boolean): Promise<string | null>;
  /** The input that has arrived beyond the lines that were read. It never waits for more. */
  unreadInput?(): string;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The directory in which the node's `etc/kubernetes` is, if not `/`. */
  readonly nodeRoot?: string | undefined;
  /** The sockets and timers of the session's clients, if they are not Node's. */
  readonly clientPlatform?: ClientPlatform;
  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;
  /** Milliseconds since an arbitrary origin, fractional. */
  nowMs(): number;
  /** Milliseconds since the epoch. */
  wallMs(): number;
  /** Begins to write a file. @throws when that is not possible. */
  newFile(path: string): NewFile;
  /** Asks a question on the terminal without showing the response, which is a byte string. */
  promptSecret(prompt: string): Promise<string>;
  /**
   * Runs a program until it ends; `words` are its name and arguments. Its output goes where that of
   * this tool goes, and `env` is added to its environment. When `stop` aborts, the program and its
   * descendants are ended, including every process that has all of `env`.
   */
  runProgram(
    words: readonly string[],
    env: Readonly<Record<string, string>>,
    stop?: AbortSignal,
  ): Promise<ProgramEnd>;
  /**
   * Returns a signal that aborts on the first of `signals`, by default SIGINT and SIGTERM. A later
   * one ends the process.
   */
  interruption(signals?: readonly string[]): AbortSignal;
  /**
   * Call it before renewing a lease. From then on `out` and `err` never wait for their reader, and
   * no signal ends or suspends the tool during `runProgram`.
   */
  readonly protectRenewals?: () => void;
  /** Call it if the command's work is not its output, which a full disk may then lose. */
  readonly tolerateLostOutput?: () => void;
  /** The command never calls `String` on a key or value, so the client need not prepare them. */
  readonly omitTextForms?: () => void;
  /** With `--allow-damaged`: prints a warning now and at the end, and sets the exit code. */
  readonly onDamagedFile?: (warning: string) => void;
}

/** How a program ended. */
export interface ProgramEnd {
  readonly exitCode: number;
  /** What went wrong, with Go's text; empty when nothing did. */
  readonly error: string;
}

/** A file that gets its name only when it is complete and durable. */
export interface NewFile {
  /** Its name until then. */
  readonly temporaryPath: string;
  /** True if a file that is not empty has the final name. */
  wouldReplace(): boolean;
  write(bytes: Uint8Array): void;
  /** Makes the file durable and gives it its name. */
  finish(): void;
  /** Deletes the file; does nothing after `finish`. */
  discard(): void;
}

/** What a command gets when it runs. */
export interface Invocation {
  readonly args: readonly string[];
  /** The command's own flags and those that it inherits. */
  readonly flags: FlagSet;
  readonly io: Io;
}

/** A command or command group of skeinctl. */
export type Command = CommandNode<Invocation>;
