import { parseArgs } from "node:util";
import { SERVER_NAMES, type ServerName } from "../servers.ts";
import {
  DOUBTFUL_OUTAGES,
  FAULTS,
  FOLLOWER_FREEZE,
  LEADER_LOSSES,
  OPTIONAL_FAULTS,
} from "./faults.ts";
import { OUTAGE_SECONDS, ROUTES } from "./repeats.ts";

/** With this many busy loops on its core, a thread gets about a tenth of the core. */
const BUSY_LOOPS = 8;

export const OUTAGE_USAGE = `npm run bench -- outage [options]: one member of three fails; needs Go
  --faults A,B       only these (all): ${FAULTS.map(({ name }) => name).join(", ")};
                     also, with nftables: ${OPTIONAL_FAULTS.map(({ name }) => name).join(", ")}
  --failovers N      instead, kills, freezes or cuts off the leader of one cluster N times;
                     fails on any error, lost session or wrong write at the other members
  --repeats N        instead, causes N long faults (also: quorum, deaf, follower-freeze) under a
                     client of all members, --through ${ROUTES.join(", ")};
                     the proxy has TLS and users; fails on a wrong write
  --seconds A,B      with --repeats, the shortest times of the faults, in turn (${OUTAGE_SECONDS})
  --starve MINUTES   instead, all members share a core with --loops N busy loops (${BUSY_LOOPS});
                     counts the changes of leader, and fails on a hand-over
  --client 3.5       uses the Go client of etcd 3.5 or 3.6 instead of the newest
  --source DIR       runs the Skein of another checkout
  --keep             keeps the members' logs and data
  --servers A,B --dir D --record as above`;

/** The items that a list with commas names. @throws Error for an unknown name. */
export function choose<T>(
  flag: string,
  list: string,
  all: readonly T[],
  nameOf: (each: T) => string,
): T[] {
  return list.split(",").map((name) => {
    const found = all.find((each) => nameOf(each) === name);
    if (found === undefined) throw new Error(`${flag} ${name}: use ${all.map(nameOf).join(", ")}`);
    return found;
  });
}

/** The servers of `--servers`. @throws Error for an unknown name. */
export function chooseServers(list: string): ServerName[] {
  // etcd 3.4 lacks /readyz.
  const usable = SERVER_NAMES.filter((name) => name !== "etcd-3.4");
  return choose("--servers", list, usable, String);
}

/** The number of a flag, if it is given. @throws Error unless it is above 0. */
export function positive(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (!(Number(text) > 0)) throw new Error(`${flag} ${text}: use a number above 0`);
  return Number(text);
}

/** Reads the options of `OUTAGE_USAGE`. @throws Error if one is wrong. */
export function parseOutageOptions(argv: readonly string[]) {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      faults: { type: "string" },
      servers: { type: "string" },
      failovers: { type: "string" },
      repeats: { type: "string" },
      through: { type: "string", default: "members" },
      seconds: { type: "string", default: String(OUTAGE_SECONDS) },
      starve: { type: "string" },
      loops: { type: "string" },
      client: { type: "string" },
      source: { type: "string" },
      dir: { type: "string" },
      keep: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
    },
  });
  const isTable = (values.failovers ?? values.repeats ?? values.starve) === undefined;
  if (values.record && (!isTable || values.source !== undefined)) {
    throw new Error("--record is only for the table of this checkout: leave it out");
  }
  let faults = isTable ? FAULTS : LEADER_LOSSES;
  if (values.repeats !== undefined) faults = [...DOUBTFUL_OUTAGES, ...FAULTS, FOLLOWER_FREEZE];
  const servers = values.servers ?? (isTable ? "skein,etcd-3.7" : "skein");
  return {
    ...values,
    faults:
      values.faults === undefined
        ? faults
        : choose("--faults", values.faults, [...faults, ...OPTIONAL_FAULTS], ({ name }) => name),
    servers: chooseServers(servers),
    failovers: positive("--failovers", values.failovers),
    repeats: positive("--repeats", values.repeats),
    route: choose("--through", values.through, ROUTES, String)[0]!,
    seconds: values.seconds.split(",").map((text) => positive("--seconds", text)!),
    starve: positive("--starve", values.starve),
    loops: positive("--loops", values.loops) ?? BUSY_LOOPS,
  };
}
