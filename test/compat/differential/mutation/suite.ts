import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { skeinAt } from "../../ctl/servers.ts";
import { programsOf } from "../programs/program.ts";
import { Pair } from "../pair.ts";
import { type Mutant, MUTANTS } from "./mutants.ts";

const ROOT = path.join(import.meta.dirname, "../../../..");
/** A mutant that this many programs do not show counts as not found. */
const PROGRAMS_MAX = 200;
/** Number of programs that must agree on the unchanged source before any mutant is tested. */
const CONTROL_PROGRAMS = 25;

/**
 * Tests the differential tester: applies each mutant to a copy of the source and runs random
 * programs until one shows it. Prints a table row per mutant. With `--only WORD`, only mutants
 * whose name contains the word are tested, and the run without a mutant is left out.
 */
export async function run({ seed, args }: LongOptions): Promise<LongResult> {
  const at = args.indexOf("--only");
  const mutants = MUTANTS.filter(({ name }) => at < 0 || name.includes(args[at + 1]!));
  const before = at < 0 ? await seek(ROOT, seed, { programs: CONTROL_PROGRAMS }) : null;
  if (before !== null) throw new Error(`the unchanged source differs from etcd at ${before}`);
  let passed = 0;
  for (const mutant of mutants) {
    const dir = mutatedCopy(mutant);
    try {
      const found = await seek(dir, seed, { programs: PROGRAMS_MAX, members: mutant.members });
      if (found !== null) passed += 1;
      const where = `seed ${seed}, ${found ?? "NOT FOUND"}`;
      console.log(`| ${mutant.name} | \`npm run long -- differential --mutants\` | ${where} |`);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  }
  return { passed, failed: mutants.length - passed };
}

/**
 * Makes a copy of the source with the mutant and returns its path. @throws Error when a line to be
 * replaced does not occur exactly once.
 */
function mutatedCopy({ name, edits }: Mutant): string {
  const dir = mkdtempSync(path.join(tmpdir(), "mutant-"));
  for (const each of ["src", "scripts", "package.json"]) {
    cpSync(path.join(ROOT, each), path.join(dir, each), { recursive: true });
  }
  symlinkSync(path.join(ROOT, "node_modules"), path.join(dir, "node_modules"));
  for (const { file, from, to } of edits) {
    const full = path.join(dir, "src", file);
    const parts = readFileSync(full, "utf8").split(from);
    if (parts.length !== 2) throw new Error(`${name}: ${parts.length - 1} places in ${file}`);
    writeFileSync(full, parts.join(to));
  }
  return dir;
}

/** Runs programs until one shows a difference. Returns where that was, or null. */
async function seek(
  dir: string,
  seed: number,
  { programs, members = 1 }: { readonly programs: number; readonly members?: number | undefined },
): Promise<string | null> {
  const startMs = performance.now();
  let pair = await Pair.start(skeinAt(dir), members);
  try {
    for (const [number, program] of programsOf(seed, programs, members).entries()) {
      const { difference, etcdDied } = await pair.run(program());
      if (difference !== null) {
        const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
        return `program ${number}, step ${difference.at} (${difference.step.call}), ${seconds} s`;
      }
      if (!etcdDied) continue;
      await pair.stop();
      pair = await Pair.start(skeinAt(dir), members);
    }
    return null;
  } finally {
    await pair.stop();
  }
}
