/** `npm run bench -- headline`: reads the options, and runs isolated.ts in namespaces. */
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { runIsolated } from "../outage/compare.ts";
import { choose, positive } from "../outage/options.ts";
import { buildDriver } from "../sizes/driver.ts";
import { LOADS } from "./loads.ts";

const ROUNDS = 3;
/** A round hangs if it takes longer than this. It needs about eight minutes. */
const ROUND_MINUTES_MAX = 20;
const NAMES = LOADS.map(({ name }) => name);

export const HEADLINE_USAGE = `npm run bench -- headline [options]: the README's table; needs Go
  --loads A,B        only these (all): ${NAMES.join(", ")}
  --rounds N --dir D --record as above (${ROUNDS} rounds)`;

/** Reads the options of `HEADLINE_USAGE`. @throws Error if one is wrong. */
export function parseHeadlineOptions(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      loads: { type: "string" },
      rounds: { type: "string" },
      dir: { type: "string" },
      record: { type: "boolean", default: false },
    },
  });
  if (values.record && (values.loads ?? values.rounds) !== undefined) {
    throw new Error("--record needs the whole table: leave out --loads and --rounds");
  }
  return {
    loads: choose("--loads", values.loads ?? NAMES.join(), LOADS, ({ name }) => name),
    rounds: positive("--rounds", values.rounds) ?? ROUNDS,
    dir: values.dir ?? chooseDir(),
    record: values.record,
  };
}

/** Returns the exit code: 1 if a member has failed, or if a write was wrong. */
export function runHeadline(argv: readonly string[]): Promise<number> {
  const { rounds } = parseHeadlineOptions(argv);
  const script = path.join(import.meta.dirname, "isolated.ts");
  return runIsolated(script, [buildDriver(), ...argv], rounds * ROUND_MINUTES_MAX);
}
