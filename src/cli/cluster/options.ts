import { flagTable } from "../common/flag-help.ts";
import { type FlagSpec, FlagSet, UsageError } from "../common/flags.ts";
import { refuseFlagsTakenByNpm } from "../common/npm-flags.ts";
import { type Fault, FAULTS, OFFERED_FAULTS } from "./faults.ts";

const SIZES = [1, 3, 5, 7];
const SIZE_DEFAULT = 3;
/** Each member needs a default port and a key of its own. */
const MEMBERS_MAX = 7;
const FLAGS: readonly FlagSpec[] = [
  {
    name: "compare",
    type: "bool",
    fallback: "false",
    usage: "also run the etcd from the PATH, with the same writer and the same faults",
  },
  {
    name: "data-dir",
    type: "string",
    fallback: "",
    usage: "directory that keeps the cluster between runs (default: a temporary one)",
  },
  {
    name: "standby",
    type: "int",
    fallback: "0",
    usage: "also run a standby cluster with this many members",
  },
  {
    name: "shards",
    type: "int",
    fallback: "0",
    usage: "spread the keys over this many shards",
  },
  {
    name: "tls",
    type: "bool",
    fallback: "false",
    usage: "use mutual TLS for clients and peers, with generated certificates",
  },
  {
    name: "logs",
    type: "bool",
    fallback: "false",
    usage: "print the members' logs instead of the full screen",
  },
];

const FAULT_HELP: Readonly<Record<Fault, string>> = {
  kill: "kills the target (SIGKILL)",
  freeze: "freezes it (SIGSTOP)",
  cut: "cuts it off from its peers; clients still reach it",
  stop: "stops it (SIGTERM); a leader hands over first",
};
const faultLine = (fault: Fault): string => `  ${FAULTS[fault].key}         ${FAULT_HELP[fault]}`;

/** The keys that work with and without the full screen. */
export const KEY_HELP = `${OFFERED_FAULTS.map(faultLine).join("\n")}
  h         heals the chosen member if it has a fault, and otherwise all members
  1 2 3 …   chooses that member as the target
  l         chooses the leader as the target, as at the start
  q         stops the cluster`;

/** The text of `--help`. */
export const HELP = `Runs a cluster of Skein on this machine, for trying things out.

Usage:
  npm run cluster -- [MEMBERS] [flags]

MEMBERS is 1, 3, 5 or 7, or with --shards any number up to 7; 3 by default. They listen on 2379,
22379, 32379 and so on, or on a free port in place of one that is taken. The cluster ends with this
program. With --standby, the clusters are called east and west, and west listens on 3379, 23379 and
so on.

Flags:
${flagTable(FLAGS)}
Keys, on a terminal:
  w         starts or stops a writer of all members, and draws how long its puts wait
${KEY_HELP}

With --compare, both clusters have their default settings, and a key hits the member with the same
role in each. A cut holds the traffic back. With --tls, --standby or --shards it closes the
connections instead, which members notice sooner.
`;

/** The options from a valid command line. */
export interface ClusterOptions {
  readonly size: number;
  /** The members of the standby cluster; 0 for none. */
  readonly standbySize: number;
  /** 0 for a cluster without shards. */
  readonly shards: number;
  /** Null: a temporary directory. */
  readonly dataDir: string | null;
  readonly usesTls: boolean;
  readonly printsLogs: boolean;
  /** A cluster of etcd with the same size runs too. */
  readonly compares: boolean;
}

/** Reads the command line. @throws UsageError, ToolError, and HelpRequest for `--help`. */
export function readOptions(argv: readonly string[]): ClusterOptions {
  const flags = new FlagSet(FLAGS);
  const [text = String(SIZE_DEFAULT), ...more] = flags.parse(argv);
  refuseFlagsTakenByNpm("cluster", flags, process.env);
  const size = Number(text);
  const shards = Number(flags.number("shards"));
  if (shards < 0) throw new UsageError(`--shards ${shards}: a positive number, such as 128`);
  // Each shard has its own majority, so an even number of members is of use.
  if (shards === 0 ? !SIZES.includes(size) : !(Number.isInteger(size) && size >= 1))
    throw new UsageError(`${text} members: 1, 3, 5 or 7`);
  if (more.length > 0) throw new UsageError(`unexpected argument: ${more.join(" ")}`);
  const standbySize = Number(flags.number("standby"));
  if (standbySize !== 0 && !SIZES.includes(standbySize))
    throw new UsageError(`--standby ${standbySize}: 1, 3 or 5`);
  if (standbySize > 0 && shards > 0)
    throw new UsageError("a sharded cluster cannot have a standby");
  if (size + standbySize > MEMBERS_MAX) {
    const where = standbySize > 0 ? " in both clusters together" : "";
    throw new UsageError(`at most ${MEMBERS_MAX} members${where}`);
  }
  const dataDir = flags.text("data-dir");
  const compares = flags.flag("compare");
  const others = {
    "--standby": standbySize > 0,
    "--shards": shards > 0,
    "--data-dir": dataDir !== "",
    "--tls": flags.flag("tls"),
    "--logs": flags.flag("logs"),
  };
  for (const [name, isSet] of Object.entries(others))
    if (compares && isSet) throw new UsageError(`--compare cannot be used with ${name}`);
  return {
    compares,
    size,
    standbySize,
    shards,
    dataDir: dataDir === "" ? null : dataDir,
    usesTls: flags.flag("tls"),
    printsLogs: flags.flag("logs"),
  };
}
