/**
 * Makes mutants with Stryker's instrumenter. An instrumented file contains all its mutants, each
 * behind a switch, so it is compiled only once.
 */
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { createRequire } from "node:module";
import path from "node:path";
import { sourceOf } from "./mutant.ts";

const STRYKER = path.join(import.meta.dirname, "stryker");

/** One small change to a source file. */
export interface GeneratedMutant {
  /** The value of the switch that turns it on. */
  readonly id: string;
  /** Identifies the mutant also after other lines of the file have changed. */
  readonly key: string;
  readonly file: string;
  /** Counted from 1. */
  readonly line: number;
  readonly original: string;
  readonly replacement: string;
}

interface SourceFile {
  readonly name: string;
  readonly content: string;
}

interface StrykerMutant {
  readonly id: string;
  readonly fileName: string;
  readonly replacement: string;
  /** Lines and columns are counted from 0. */
  readonly location: Record<"start" | "end", { readonly line: number; readonly column: number }>;
}

interface Stryker {
  readonly Instrumenter: new (logger: object) => {
    instrument(
      files: readonly SourceFile[],
      options: object,
    ): Promise<{ files: SourceFile[]; mutants: StrykerMutant[] }>;
  };
}

/** Installs the instrumenter at its first use. */
function loadStryker(): Stryker {
  const install = ["install", "--prefix", STRYKER, "--no-save", "--no-audit", "--no-fund"];
  const { status } = spawnSync("npm", install, { stdio: ["ignore", "ignore", "inherit"] });
  if (status !== 0) throw new Error("npm could not install Stryker; see the lines above");
  return createRequire(`${STRYKER}/`)("@stryker-mutator/instrumenter") as Stryker;
}

/** Instruments `files`, whose paths start at the project's root, with every mutator. */
export async function instrument(
  files: readonly string[],
): Promise<{ readonly sources: readonly SourceFile[]; readonly mutants: GeneratedMutant[] }> {
  const { Instrumenter } = loadStryker();
  const silent = { debug: () => {}, info: () => {}, warn: () => {}, isDebugEnabled: () => false };
  const result = await new Instrumenter(silent).instrument(
    files.map((name) => ({ name, content: sourceOf(name), mutate: true })),
    { plugins: null, excludedMutations: [], ignorers: [] },
  );
  const linesOf = new Map(files.map((file) => [file, sourceOf(file).split("\n")]));
  const seen = new Map<string, number>();
  const mutants = result.mutants.map(({ id, fileName: file, replacement, location }) => {
    const { start, end } = location;
    const lines = linesOf.get(file)!.slice(start.line, end.line + 1);
    const cut = lines.with(-1, lines.at(-1)!.slice(0, end.column));
    const original = cut.join("\n").slice(start.column);
    const place = [file, lines[0]!.trim(), original, replacement].join("\n");
    seen.set(place, (seen.get(place) ?? 0) + 1);
    const key = hash("sha256", `${place}\n${seen.get(place)}`);
    return { id, key, file, line: start.line + 1, original, replacement };
  });
  return { sources: result.files, mutants };
}
