// Gives generated inputs to Go (test/compat/oracles/readers) and to Skein, and compares the
// answers.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { isDeepStrictEqual } from "node:util";
import { oraclePath } from "../oracles/oracles.ts";
import type { Choices } from "./choices.ts";

/** What an input means, or why it was refused. The texts of errors are not compared. */
export interface Answer {
  readonly value?: unknown;
  readonly error?: string;
  /** What Go could read in spite of the error. */
  readonly partial?: unknown;
}

/** One kind of input. */
export interface Reader<Input> {
  /** The oracle's name for it. */
  readonly kind: string;
  /** Returns a JSON value. */
  generate(choices: Choices): Input;
  /** What the input means to Skein, or a promise of that. @throws Error if Skein refuses it. */
  read(input: Input): unknown;
  /** The reason for a deliberate difference; undefined for any other difference. */
  reasonFor?(ours: Answer, theirs: Answer, input: Input): string | undefined;
}

/** The outcome of an input on which Skein and Go differ without a listed reason. */
export const UNLISTED = "UNLISTED DIFFERENCE";
const PRINTED_MAX = 10;

/** The oracle's answer to each input. */
export function askOracle(kind: string, inputs: readonly unknown[]): Answer[] {
  const oracle = oraclePath("readers");
  if (oracle === undefined) throw new Error("the oracle is missing: npm run oracles -- readers");
  const cwd = mkdtempSync(path.join(tmpdir(), "skein-readers-"));
  try {
    const input = inputs.map((each) => JSON.stringify(each)).join("\n");
    const output = execFileSync(oracle, [kind], { cwd, input, maxBuffer: Infinity, stdio: "pipe" });
    return String(output)
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as Answer);
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

/** Counts the outcomes of the inputs, and prints the first unlisted differences. */
export async function compare<Input>(
  reader: Reader<Input>,
  inputs: readonly Input[],
): Promise<Record<string, number>> {
  const answers = askOracle(reader.kind, inputs);
  const counts: Record<string, number> = {};
  for (const [at, input] of inputs.entries()) {
    const theirs = answers[at]!;
    const ours = await new Promise((resolve) => resolve(reader.read(input))).then(
      (value): Answer => ({ value }),
      (error: Error): Answer => ({ error: error.message }),
    );
    let outcome = "accepted";
    if ("error" in ours && "error" in theirs) outcome = "refused";
    else if (!isDeepStrictEqual(ours, theirs))
      outcome = reader.reasonFor?.(ours, theirs, input) ?? UNLISTED;
    const seen = (counts[outcome] ?? 0) + 1;
    counts[outcome] = seen;
    if (outcome === UNLISTED && seen <= PRINTED_MAX)
      console.log(JSON.stringify({ ours, theirs, input }));
  }
  return counts;
}
