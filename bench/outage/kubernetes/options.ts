import { parseArgs } from "node:util";
import { choose, chooseServers, positive } from "../options.ts";
import { KUBERNETES_FAULTS } from "./faults.ts";

/** The controller manager and the scheduler give up after 10 s, so a fault has to last longer. */
const DEFAULTS = { seconds: 30, defragMb: 1000 };
const NAMES = KUBERNETES_FAULTS.map(({ name }) => name);

export const KUBERNETES_OUTAGE_USAGE = `npm run bench -- outage --kubernetes [options]:
                     the same under a real control plane; needs Go and micromamba
  --faults A,B       only these (all): ${NAMES.join(", ")}
  --seconds S        the time of a fault (${DEFAULTS.seconds})
  --defrag-mb N      the data that is defragmented (${DEFAULTS.defragMb})
  --servers A,B --source DIR --keep --dir D --record as above`;

/** Reads the options of `KUBERNETES_OUTAGE_USAGE`. @throws Error if one is wrong. */
export function parseKubernetesOptions(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      kubernetes: { type: "boolean" },
      faults: { type: "string", default: NAMES.join() },
      servers: { type: "string", default: "skein,etcd-3.7" },
      seconds: { type: "string" },
      "defrag-mb": { type: "string" },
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
    faults: choose("--faults", values.faults, KUBERNETES_FAULTS, ({ name }) => name),
    servers: chooseServers(values.servers),
    seconds: positive("--seconds", values.seconds) ?? DEFAULTS.seconds,
    defragMb: positive("--defrag-mb", values["defrag-mb"]) ?? DEFAULTS.defragMb,
  };
}
