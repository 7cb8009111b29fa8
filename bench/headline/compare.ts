/** `npm run bench -- headline`: reads the options, and runs isolated.ts in namespaces. */
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { runIsolated } from "../outage/compare.ts";
import { choose, positive } from "../outage/options.ts";
import { buildDriver } from "../sizes/driver.ts";
import { LOADS } from "./loads.ts";

const ROUNDS = 3;
/** A round hangs if it takes longer than this. With the light load, it needs about 18 minutes. */
const ROUND_MINUTES_MAX = 35;
const QUICK_SCALE = 1 / 20;
const NAMES = LOADS.map(({ name }) => name);

export const HEADLINE_USAGE = `npm run bench -- headline [options]: the README's table; needs Go
  --loads A,B        only these (all): ${NAMES.join(", ")}
  --quick            the light load a twentieth as long
  --rounds N --dir D --record as above (${ROUNDS} rounds; the light load runs once)`;

/** Reads the options of `HEADLINE_USAGE`. @throws Error if one is wrong. */
export function parseHeadlineOptions(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      loads: { type: "string" },
      rounds: { type: "string" },
      dir: { type: "string" },
      quick: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
    },
  });
  if (values.record && (values.loads !== undefined || values.quick)) {
    throw new Error("--record needs the whole table: leave out --loads and --quick");
  }
  return {
    loads: choose("--loads", values.loads ?? NAMES.join(), LOADS, ({ name }) => name),
    rounds: positive("--rounds", values.rounds) ?? ROUNDS,
    dir: values.dir ?? chooseDir(),
    scale: values.quick ? QUICK_SCALE : 1,
    record: values.record,
  };
}

/** Returns the exit code: 1 if a member has failed, or if a write was wrong. */
export function runHeadline(argv: readonly string[]): Promise<number> {
  const { rounds } = parseHeadlineOptions(argv);
  const script = path.join(import.meta.dirname, "isolated.ts");
  return runIsolated(script, [buildDriver(), ...argv], rounds * ROUND_MINUTES_MAX);
}
