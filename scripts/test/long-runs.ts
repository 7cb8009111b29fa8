/** The sizes, arguments and order with which `npm run qualify` runs the long suites. */
import { LONG_SUITES } from "./long-suites.ts";
import type { LongSize } from "./long.ts";

/** One row of test/RESULTS.md. */
export interface Run {
  /** The suite, and for a variant the arguments that make it one. */
  readonly name: string;
  readonly suite: string;
  readonly size: LongSize;
  /** Arguments that set the size more exactly. */
  readonly amount: string;
  readonly lane: Lane;
}

/** What may run beside a suite; see `runLanes` in qualify.ts. */
export type Lane = "soak" | "simulation" | "deterministic" | "shared" | "alone";

type Sizes = Readonly<Record<string, LongSize | `${LongSize} ${string}`>>;

/** Fixed, so that a run after a fix meets the same case again. CI and the nightly run vary it. */
export const SEED = 1;
const seeds = (count: number) => `full --to ${SEED + count}` as const;

/** A suite that is not listed runs at full size in the lane `shared`. */
const LANES: Readonly<Record<Lane, Sizes>> = {
  soak: { soak: "full --minutes 60" },
  // Each takes one to three minutes on two cores.
  simulation: {
    sim: seeds(600),
    "cluster-sim": seeds(250),
    "learner-sim": seeds(60),
    "priority-sim": seeds(60),
    "repair-sim": seeds(80),
    "multiraft-sim": seeds(80),
    "federation-sim": seeds(50),
    "federation-events": seeds(100),
    "shard-sim": seeds(40),
    "shard-repair-sim": seeds(20),
    "shard-events": seeds(30),
    "shard-policy-sim": seeds(20),
    "zookeeper-sim": seeds(20),
    crash: "ci",
    power: "full",
    faults: "ci",
    flip: "ci",
    "shard-export": "full",
  },
  // A search ends when it finds its mutant, so the full size costs more only for a rare one.
  deterministic: {
    "mutation-raft": "full",
    "mutation-model": "full",
    "mutation-cluster": "full",
    "mutation-repair": "full",
    "mutation-multiraft": "full",
    "mutation-federation": "full",
    "mutation-events": "full",
    "mutation-shards": "ci",
    "shard-policy-sim --mutants": "ci",
    "zookeeper-sim --mutants": "ci",
    model: "ci",
    golden: "full",
    "kubernetes-objects": "full",
  },
  // The longest come first.
  shared: {
    "undo-kubernetes": "full",
    "snapshot-files": "full",
    docs: "full",
    programs: "full",
    "consul-programs": "full",
    federation: "full",
    deploy: "full",
    chart: "full",
    docker: "full",
    systemd: "full",
    backup: "ci --only .",
    "backup-etcd": "full --events 4",
    "watch-cost": "full",
    "kubernetes-changes": "full",
    package: "full",
    clients: "full",
    "etcd-tools": "full",
    doctor: "ci",
    migration: "full",
    "old-etcd": "full",
    "mutation-differential": "full",
    // etcd's library has a time limit for each batch, which it misses at low priority.
    raft: "full --scenarios 5000",
    "consul-go": "full",
    "consul-faults": "full",
    "consul-differential": "ci",
    "zookeeper-differential": "full --programs 10 --imports 2",
    "differential-cluster": "ci",
    "differential-proxy": "ci",
    "differential-shards": "ci",
    "auth-matrix": "full",
    "auth-matrix --shards 4": "full",
    campaign: "ci --replacements 1",
    cluster: "ci",
    handover: "ci",
    kill: "full --rounds 20",
    "watch-guarantees": "ci",
    readers: "ci",
    nodes: "ci",
    undo: "ci --only .",
    fairness: "ci",
    flags: "ci",
    ctl: "ci",
    utl: "ci",
    v2: "ci",
    snapshot: "ci",
    bolt: "ci",
    fuzz: "ci",
    "fuzz-mixed": "ci",
    lease: "ci",
    lock: "ci",
    watch: "ci",
    bench: "ci",
  },
  // These use both cores, or have time limits that a starved server would miss.
  alone: {
    "etcd-suites": "full",
    abuse: "full --program member",
    "abuse --program cluster-with-shards": "ci",
    "kubernetes-storage": "full",
    kubeadm: "full",
    robustness: "full",
    "robustness --shards 4": "full",
    antithesis: "full",
    "antithesis --mutants": "full",
    "large-values": "full",
    "large-values --mutants": "full",
    "shard-growth": "full",
    "kubelet-chart": "full",
    "power-cuts": "full",
    arm64: "full",
    console: "full",
    h2spec: "full",
    "zookeeper-space": "full",
    // Some of Curator's tests have races, which they lose on a busy machine.
    "zookeeper-programs": "full",
    // Pauses do not count against leases, so a starved member reports longer TTLs than etcd.
    differential: "full --programs 100",
  },
};

function runsOf(lane: Lane, sizes: Sizes): Run[] {
  return Object.entries(sizes).map(([name, text]) => {
    const [size, ...amount] = text.split(" ") as [LongSize, ...string[]];
    return { name, suite: name.split(" ")[0]!, size, amount: amount.join(" "), lane };
  });
}

const LISTED = Object.entries(LANES).flatMap(([lane, sizes]) => runsOf(lane as Lane, sizes));

/** Every suite and variant, in the order in which each lane starts them. */
export const RUNS: readonly Run[] = [
  ...LISTED,
  ...Object.keys(LONG_SUITES)
    .filter((suite) => !LISTED.some(({ name }) => name === suite))
    .flatMap((suite) => runsOf("shared", { [suite]: "full" })),
];
