/** What a run of the tool uses of the outside. All texts are byte strings (see go-text.ts). */
export interface Io {
  out(text: string): void;
  err(text: string): void;
  /** Reads the rest of standard input. */
  readAll(): Promise<string>;
  /** Reads the next line, with its newline; null at the end of the input. */
  readLine(): Promise<string | null>;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;
  /** Milliseconds since an arbitrary origin, fractional. */
  nowMs(): number;
  /** Milliseconds since the epoch. */
  wallMs(): number;
  /** Reads a file. @throws when that is not possible. */
  readFile(path: string): string;
  /** Begins to write a file. @throws when that is not possible. */
  newFile(path: string): NewFile;
  /** Asks a question on the terminal without showing the answer. */
  promptSecret(prompt: string): Promise<string>;
  /**
   * Runs a program until it ends; `words` are its name and arguments. Its output goes where that of
   * this tool goes, and `env` is added to its environment.
   */
  runProgram(words: readonly string[], env: Readonly<Record<string, string>>): Promise<ProgramEnd>;
  /**
   * Aborted when the user or the system asks the tool to end. From the first call on the first
   * signal does nothing else; another one later ends the tool.
   */
  interruption(): AbortSignal;
}

/** How a program ended. */
export interface ProgramEnd {
  readonly exitCode: number;
  /** What went wrong, with Go's text; empty when nothing did. */
  readonly error: string;
}

/** A file that gets its name only when it is complete and durable. */
export interface NewFile {
  write(bytes: Uint8Array): void;
  /** Makes the file durable and gives it its name. */
  finish(): void;
  /** Deletes the file; does nothing after `finish`. */
  discard(): void;
}
