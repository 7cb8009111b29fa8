import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../../scripts/long.ts";
import { skeinAt } from "../../ctl/servers.ts";
import { programsOf } from "../programs/program.ts";
import { Pair } from "../pair.ts";
import { type Fault, FAULTS } from "./mutants.ts";

const ROOT = path.join(import.meta.dirname, "../../../..");
/** A fault that this many programs do not show counts as not found. */
const PROGRAMS_MAX = 200;
/** Number of programs that must agree without any fault, before the others are planted. */
const CONTROL_PROGRAMS = 25;

/**
 * Tests the differential tester: plants each fault in a copy of the source and runs random programs
 * until one shows it. Prints rows for TRACK_RECORD.md. With `--only WORD`, only faults whose name
 * contains the word are planted, and the run without a fault is left out.
 */
export async function run({ seed, args }: LongOptions): Promise<LongResult> {
  const at = args.indexOf("--only");
  const faults = FAULTS.filter(({ name }) => at < 0 || name.includes(args[at + 1]!));
  const before = at < 0 ? await seek(ROOT, seed, { programs: CONTROL_PROGRAMS }) : null;
  if (before !== null) throw new Error(`nothing is planted, and there is ${before}`);
  let passed = 0;
  for (const fault of faults) {
    const dir = plant(fault);
    try {
      const found = await seek(dir, seed, { programs: PROGRAMS_MAX, members: fault.members });
      if (found !== null) passed += 1;
      const where = `seed ${seed}, ${found ?? "NOT FOUND"}`;
      console.log(`| ${fault.name} | \`npm run long -- planted\` | ${where} |`);
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  }
  return { passed, failed: faults.length - passed };
}

/**
 * Makes a copy of the source with the fault and returns its path. @throws Error when a line to be
 * replaced does not occur exactly once.
 */
function plant({ name, edits }: Fault): string {
  const dir = mkdtempSync(path.join(tmpdir(), "planted-"));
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
