/** `npm run bench -- latency`: reads the options, and runs isolated.ts in namespaces. */
import path from "node:path";
import { parseArgs } from "node:util";
import { runIsolated } from "../outage/compare.ts";
import { choose, chooseServers, positive } from "../outage/options.ts";
import { ROWS } from "./rows.ts";

/** In the default time, a dozen requests of each kind are slower than their p99. */
const DEFAULTS = { seconds: 12, warmUp: 3, rate: 100, defragMb: 200, joinMb: 1000, valueKb: 10 };
/** A run hangs if it takes this much longer than the seconds of its rows. */
const SPARE_MINUTES = 40;

export const LATENCY_USAGE = `npm run bench -- latency [options]: slow disks and distance; needs Go
  --rows A,B         only these (all): ${ROWS.map(({ name }) => name).join(", ")}
  --seconds S        the measured time of a row (${DEFAULTS.seconds})
  --warm-up S        the load before that time (${DEFAULTS.warmUp})
  --rate N           puts a second, and as many gets (${DEFAULTS.rate})
  --defrag-mb N      the data of the row defrag (${DEFAULTS.defragMb})
  --join-mb N        the data of the rows restart and join (${DEFAULTS.joinMb})
  --value-kb N       the size of each value of that data, up to 250 (${DEFAULTS.valueKb})
  --servers A,B --source DIR --keep --dir D --record as above`;

/** Reads the options of `LATENCY_USAGE`. @throws Error if one is wrong. */
export function parseLatencyOptions(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      rows: { type: "string", default: ROWS.map(({ name }) => name).join() },
      servers: { type: "string", default: "skein,etcd-3.7" },
      seconds: { type: "string" },
      "warm-up": { type: "string" },
      rate: { type: "string" },
      "defrag-mb": { type: "string" },
      "join-mb": { type: "string" },
      "value-kb": { type: "string" },
      source: { type: "string" },
      dir: { type: "string" },
      keep: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
    },
  });
  if (values.record && values.source !== undefined) {
    throw new Error("--record is only for this checkout: leave it out");
  }
  return {
    ...values,
    rows: choose("--rows", values.rows, ROWS, ({ name }) => name),
    servers: chooseServers(values.servers),
    seconds: positive("--seconds", values.seconds) ?? DEFAULTS.seconds,
    warmUpSeconds: positive("--warm-up", values["warm-up"]) ?? DEFAULTS.warmUp,
    rate: positive("--rate", values.rate) ?? DEFAULTS.rate,
    valueKb: positive("--value-kb", values["value-kb"]) ?? DEFAULTS.valueKb,
    megabytes: {
      empty: 0,
      distant: 0,
      defrag: positive("--defrag-mb", values["defrag-mb"]) ?? DEFAULTS.defragMb,
      join: positive("--join-mb", values["join-mb"]) ?? DEFAULTS.joinMb,
    },
  };
}

/** Returns the exit code: 1 if a member has failed, or if a write was wrong. */
export function runLatency(argv: readonly string[]): Promise<number> {
  const { rows, servers, seconds, warmUpSeconds } = parseLatencyOptions(argv);
  const minutes = (rows.length * servers.length * (warmUpSeconds + seconds)) / 60;
  return runIsolated(path.join(import.meta.dirname, "isolated.ts"), argv, SPARE_MINUTES + minutes);
}
