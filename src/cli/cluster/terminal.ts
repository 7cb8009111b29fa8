import { spawnSync } from "node:child_process";

/** Switches to the terminal's alternate screen, and hides the cursor. */
export const ENTER_SCREEN = "\u001B[?1049h\u001B[?25l";
/** Undoes `ENTER_SCREEN`. */
export const LEAVE_SCREEN = "\u001B[0m\u001B[?25h\u001B[?1049l";
/** Matches an escape sequence, as of an arrow key, whose letters and digits are no commands. */
const ESCAPE_SEQUENCE = /\p{Cc}(?:\[[\d;]*|O)./gu;

/** The terminal's settings before and in raw mode, as `stty -g` prints them. */
export interface TerminalModes {
  readonly original: string;
  readonly raw: string;
}

function readModes(): string {
  const result = spawnSync("stty", ["-g"], { stdio: ["inherit", "pipe", "ignore"] });
  // Text: the output is decoded as UTF-8.
  return result.status === 0 ? String(result.stdout).trim() : "";
}

/** Makes the terminal send each key at once. Returns null if the input is not a terminal. */
export function enterRawMode(): TerminalModes | null {
  if (!process.stdin.isTTY) return null;
  const original = readModes();
  process.stdin.setRawMode(true);
  return { original, raw: readModes() };
}

/** The ordinary keys in the input of a terminal, in lower case. */
export function keysOf(input: string): string {
  return input.replaceAll(ESCAPE_SEQUENCE, "").toLowerCase();
}

/** True if the program can read keys and draw on the whole terminal. */
export function canUseScreen(): boolean {
  return process.stdin.isTTY && process.stdout.isTTY && process.env["TERM"] !== "dumb";
}

/** True if the output may have colours. */
export function hasColour(): boolean {
  return process.stdout.isTTY && !process.env["NO_COLOR"];
}
