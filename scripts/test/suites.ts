/** The registry of the long suites. `npm run long`, CI and the qualification all read it. */

/** The kinds of evidence, each with what a passing run shows. test/README.md has the same list. */
export const GROUPS = {
  "Raft core":
    "The algorithm is safe as we ship it, and equals etcd's library without our options.",
  "Disk simulations": "A crash or a disk fault loses no acknowledged write.",
  "Cluster simulations": "The protocols keep their guarantees under faults, in virtual time.",
  "Processes under faults": "The guarantees also hold with real sockets, disks and threads.",
  "Answers beside etcd": "The same input gets the same answer from etcd and from Skein.",
  "Files and peers of etcd": "Each server opens the other's files, and both form one cluster.",
  "Other projects' tests and clients": "Software that was written for etcd works with Skein.",
  "Hostile callers": "No caller can crash a server, starve others or get in through a browser.",
  "Consul and ZooKeeper": "Their clients get the answers that the original servers give.",
  Tools: "Backup, undo, the doctor and the console work on real clusters and files.",
  "Installation and guides": "The packages, the deployment files and the guides' commands work.",
  Resources: "CPU time, memory and files stay within their bounds.",
} as const;

/** How much a suite does: `ci` fits into the check of every change, `full` is all of it. */
export type LongSize = "ci" | "full";

/** What a suite needs at full size, besides Node and npm. `npm run oracles` builds the oracles. */
export type Need =
  | "oracles"
  | "Go"
  | "Java"
  | "Chromium"
  | "micromamba"
  | "namespaces"
  | "Debian"
  | "root"
  | "cgroup v1"
  | "Wine 10";

/**
 * What may run beside a suite in `npm run qualify`. No delay can change the outcome of the lanes
 * `simulation` and `deterministic`, so they run at low priority. A suite runs `alone` if it uses
 * all cores, or has time limits that a starved server would miss.
 */
export type Lane = "soak" | "simulation" | "deterministic" | "shared" | "alone";

/** One way to run a suite, with its own step in CI and its own entry in test/results.json. */
export interface Variant {
  /** What a passing run shows, in one line. */
  readonly proves: string;
  /** The module to run in place of the suite's. It does not receive the variant's option. */
  readonly module?: string;
  /** Further options of the command line, as `npm run long` lists them. */
  readonly options?: string;
  /** The servers get two I/O threads on any machine, unless `ETCD_IO_THREADS` is set. */
  readonly hasIoThreads?: true;
  /** How `npm run qualify` runs it. */
  readonly release: {
    /** The size, and then any options that set it more exactly. */
    readonly size: LongSize | `${LongSize} ${string}`;
    readonly lane: Lane;
    /** The rough duration on two cores. Each lane starts its longest run first. */
    readonly minutes: number;
  };
}

/** A test that takes minutes. */
export interface Suite extends Variant {
  readonly group: keyof typeof GROUPS;
  /** The path, from the root, of a module that exports `run` (see `LongSuite` in long.ts). */
  readonly module: string;
  /** What the suite and its variants need. */
  readonly needs?: readonly Need[];
  /** Other ways to run the suite, by the option that selects each. */
  readonly variants?: Readonly<Record<string, Variant>>;
}

/** Every suite by name. CI starts them in this order, so its longest steps come first. */
export const SUITES: Readonly<Record<string, Suite>> = {
  flags: {
    proves: "every flag with extreme values, as flag, variable and YAML, beside etcd",
    group: "Answers beside etcd",
    module: "test/compat/flags/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  "etcd-suites": {
    proves: "etcd's own e2e and common tests",
    group: "Other projects' tests and clients",
    module: "test/compat/etcd-suites/suite.ts",
    options: "--only REGEX, --jobs N, --etcd, --record",
    needs: ["oracles", "namespaces"],
    release: { size: "full", lane: "alone", minutes: 50 },
  },
  package: {
    proves: "a release is built; its tarball and its executable are installed and used",
    group: "Installation and guides",
    module: "test/package/suite.ts",
    needs: ["oracles", "namespaces"],
    release: { size: "full", lane: "shared", minutes: 10 },
  },
  clients: {
    proves: "every method of third-party clients: Go, Node, Python, Java; full: against etcd too",
    group: "Other projects' tests and clients",
    module: "test/compat/clients/suite.ts",
    needs: ["oracles", "Go", "Java"],
    release: { size: "full", lane: "shared", minutes: 11 },
  },
  "cluster-sim": {
    proves: "clusters of whole members in virtual time, with all kinds of faults",
    group: "Cluster simulations",
    module: "test/sim/cluster/simulation/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 251", lane: "simulation", minutes: 5 },
    variants: {
      "--learners": {
        proves: "the guarantees hold with observers, automatic promotion and demotions",
        module: "test/sim/cluster/simulation/learner-suite.ts",
        options: "--from N --to M",
        release: { size: "full --to 61", lane: "simulation", minutes: 2 },
      },
      "--read-replicas": {
        proves: "no read at a learner is stale while leaders and roles change",
        module: "test/sim/cluster/simulation/read-replica-suite.ts",
        options: "--from N --to M",
        release: { size: "full", lane: "simulation", minutes: 12 },
      },
      "--priorities": {
        proves: "the guarantees hold with random leader priorities",
        module: "test/sim/cluster/simulation/priority-suite.ts",
        options: "--from N --to M",
        release: { size: "full --to 61", lane: "simulation", minutes: 5 },
      },
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/mutation/suite.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 8 },
      },
    },
  },
  "large-values": {
    proves: "self-checking values of up to 1.5 MB on every path, under faults",
    group: "Processes under faults",
    module: "test/integration/large-values/suite.ts",
    options: "--only",
    release: { size: "full", lane: "alone", minutes: 11 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        release: { size: "full", lane: "alone", minutes: 2 },
      },
    },
  },
  undo: {
    proves: "random histories, undone on Skein, shards and etcd, and from backups",
    group: "Tools",
    module: "test/integration/undo/suite.ts",
    options: "--only PATTERN",
    needs: ["oracles"],
    release: { size: "ci --only .", lane: "shared", minutes: 2 },
  },
  "kubernetes-storage": {
    proves: "the storage tests of Kubernetes 1.37 and 1.38",
    group: "Other projects' tests and clients",
    module: "test/compat/kubernetes/suite.ts",
    options: "--release 1.38, --only REGEX, --shards N, --members N, --proxy skein|etcd",
    needs: ["oracles"],
    release: { size: "full", lane: "alone", minutes: 12 },
  },
  doctor: {
    proves: "each finding of skeinctl doctor is caused, and cured by its commands",
    group: "Tools",
    module: "test/integration/doctor/suite.ts",
    options: "--only PATTERN",
    needs: ["oracles", "micromamba"],
    release: { size: "ci", lane: "shared", minutes: 19 },
  },
  readers: {
    proves: "generated certificates, URLs and settings, read by Go and Skein",
    group: "Answers beside etcd",
    module: "test/compat/readers/suite.ts",
    options: "--only NAME --count N",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  nodes: {
    proves: "TLS and hostile certificates on the oldest Node; full: the newest too",
    group: "Installation and guides",
    module: "test/nodes/suite.ts",
    options: "--node VERSION",
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  platforms: {
    proves: "the programs on other systems, real or faked; the libraries in Bun, Deno and jsdom",
    group: "Installation and guides",
    module: "test/platforms/suite.ts",
    options: "--only REGEX, --musl-node PATH",
    release: { size: "full", lane: "shared", minutes: 3 },
  },
  "multiraft-sim": {
    proves: "many Raft groups on five nodes in virtual time, with faults and moves",
    group: "Cluster simulations",
    module: "test/sim/multiraft/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 81", lane: "simulation", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/multiraft/mutation.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 3 },
      },
    },
  },
  "federation-sim": {
    proves: "a primary, standbys and a witness in virtual time, with all faults",
    group: "Cluster simulations",
    module: "test/sim/federation/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 51", lane: "simulation", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/federation/mutation.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 11 },
      },
    },
  },
  "federation-events": {
    proves: "clusters of a federation are wiped, rolled back, restored and forced",
    group: "Cluster simulations",
    module: "test/sim/federation/events/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 101", lane: "simulation", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/federation/events/mutation.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 6 },
      },
    },
  },
  "shard-sim": {
    proves: "sharded clusters in virtual time: order, watches, a bank, lease races",
    group: "Cluster simulations",
    module: "test/sim/shards/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 41", lane: "simulation", minutes: 3 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/shards/mutation.ts",
        options: "--only PATTERN",
        release: { size: "ci", lane: "deterministic", minutes: 2 },
      },
    },
  },
  "shard-repair-sim": {
    proves: "sharded clusters in virtual time meet damaged, old and foreign files",
    group: "Cluster simulations",
    module: "test/sim/shards/damage/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 21", lane: "simulation", minutes: 5 },
  },
  "shard-events": {
    proves: "the majority of a group is wiped, rolled back or on wrong directories",
    group: "Cluster simulations",
    module: "test/sim/shards/events/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 31", lane: "simulation", minutes: 3 },
  },
  "shard-policy-sim": {
    proves: "rights, alarms and routing rules of shards change during writes",
    group: "Cluster simulations",
    module: "test/sim/shards/policy/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 21", lane: "simulation", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        release: { size: "ci", lane: "deterministic", minutes: 9 },
      },
    },
  },
  "zookeeper-sim": {
    proves: "skein zookeeper under kills, pauses, partitions and restores",
    group: "Cluster simulations",
    module: "test/sim/zookeeper/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 21", lane: "simulation", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        release: { size: "ci", lane: "deterministic", minutes: 56 },
      },
    },
  },
  "shard-export": {
    proves: "skeinutl shard export on the disks of sharded clusters that crash under load",
    group: "Cluster simulations",
    module: "test/sim/shards/export/suite.ts",
    release: { size: "full", lane: "simulation", minutes: 8 },
  },
  "shard-growth": {
    proves: "sharded processes under load: grow to six, lose one, drain one, damage two",
    group: "Processes under faults",
    module: "test/integration/shards/growth.ts",
    options: "--shards N",
    release: { size: "full", lane: "alone", minutes: 2 },
  },
  federation: {
    proves: "processes fail over and switch over, under load and under Kubernetes",
    group: "Processes under faults",
    module: "test/integration/federation/suite.ts",
    options: "--only PATTERN",
    needs: ["micromamba"],
    release: { size: "full", lane: "shared", minutes: 7 },
  },
  "repair-sim": {
    proves: "clusters in virtual time meet damaged files and operators' mistakes",
    group: "Cluster simulations",
    module: "test/sim/repair/suite.ts",
    options: "--from N --to M",
    release: { size: "full --to 81", lane: "simulation", minutes: 6 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/sim/repair/mutation.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 39 },
      },
    },
  },
  repair: {
    proves: "processes under load repair damaged members",
    group: "Processes under faults",
    module: "test/integration/repair/suite.ts",
    options: "--megabytes N times the repair of N MiB",
    release: { size: "full", lane: "shared", minutes: 2 },
  },
  backup: {
    proves: "skein backup to a directory and to S3, with operators' events",
    group: "Tools",
    module: "test/integration/backup/suite.ts",
    options: "--only PATTERN",
    needs: ["oracles", "micromamba"],
    release: { size: "ci --only .", lane: "shared", minutes: 8 },
    variants: {
      "--etcd": {
        proves: "skein backup of etcd with kills, compactions and restores",
        module: "test/integration/backup/etcd-suite.ts",
        options: "--only PATTERN, --events N",
        release: { size: "full --events 4", lane: "shared", minutes: 4 },
      },
    },
  },
  "watch-cost": {
    proves: "what each program that watches costs etcd, beside etcdctl",
    group: "Tools",
    module: "test/compat/watch-cost/suite.ts",
    options: "--only PATTERN",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 25 },
  },
  campaign: {
    proves: "clusters under load: leaders killed, members restarted and replaced",
    group: "Processes under faults",
    module: "test/integration/campaign/suite.ts",
    options: "--members N",
    release: { size: "ci --replacements 1", lane: "shared", minutes: 3 },
  },
  fairness: {
    proves: "huge lists, stalled readers and compaction do not delay other clients",
    group: "Hostile callers",
    module: "test/integration/fairness/suite.ts",
    release: { size: "ci", lane: "shared", minutes: 2 },
  },
  abuse: {
    proves: "attacks on every method and listener, while root is served",
    group: "Hostile callers",
    module: "test/integration/abuse/suite.ts",
    options: "--only REGEX, --program P",
    release: { size: "full --program member", lane: "alone", minutes: 13 },
    variants: {
      "--program cluster-with-shards": {
        proves: "a sharded cluster withstands the attacks",
        release: { size: "ci", lane: "alone", minutes: 1 },
      },
    },
  },
  environments: {
    proves: "etcd and Skein in unusual environments: DNS, mounts, signals, systemd",
    group: "Installation and guides",
    module: "test/compat/hosts/suite.ts",
    options: "--only REGEX",
    needs: ["oracles", "namespaces"],
    release: { size: "full", lane: "shared", minutes: 1 },
  },
  docs: {
    proves: "the commands of the README, tutorial and guides; the site's links and search",
    group: "Installation and guides",
    module: "test/docs/suite.ts",
    options: "--only REGEX, --package TARBALL",
    needs: ["oracles", "namespaces", "Chromium"],
    release: { size: "full", lane: "shared", minutes: 15 },
  },
  chart: {
    proves: "the Helm chart's rendering and entry script: scaling, volumes, restore",
    group: "Installation and guides",
    module: "test/deploy/suite.ts",
    options: "--only REGEX",
    needs: ["oracles", "micromamba", "namespaces"],
    release: { size: "full", lane: "shared", minutes: 17 },
  },
  "chart-features": {
    proves: "the chart's features, as Helm renders them",
    group: "Installation and guides",
    module: "test/deploy/tools-suite.ts",
    options: "--only REGEX",
    needs: ["micromamba"],
    release: { size: "full", lane: "shared", minutes: 5 },
  },
  console: {
    proves: "the console in Chromium, on Skein and etcd",
    group: "Tools",
    module: "test/console/suite.ts",
    options: "--on REGEX, --only REGEX, --screenshots DIR",
    needs: ["oracles", "Chromium", "micromamba"],
    release: { size: "full", lane: "alone", minutes: 13 },
  },
  playground: {
    proves: "the playground's lessons, links, snapshot and check of writes, in Chromium",
    group: "Tools",
    module: "test/playground/suite.ts",
    options: "--only REGEX, --screenshots DIR",
    needs: ["oracles", "Chromium"],
    release: { size: "full", lane: "shared", minutes: 12 },
  },
  compose: {
    proves: "the mounts and users that Compose reads from deploy/compose.yaml; needs no engine",
    group: "Installation and guides",
    module: "test/deploy/compose-suite.ts",
    needs: ["micromamba"],
    release: { size: "full", lane: "shared", minutes: 1 },
  },
  rebinding: {
    proves: "Chromium with a rebound host name against every listener of every program",
    group: "Hostile callers",
    module: "test/integration/programs/rebinding-suite.ts",
    needs: ["Chromium"],
    release: { size: "full", lane: "shared", minutes: 1 },
  },
  handover: {
    proves: "one data directory that etcd and Skein use in turn, stopped or killed",
    group: "Files and peers of etcd",
    module: "test/compat/handover/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 2 },
  },
  crash: {
    proves:
      "a member crashes at every step of its disk, then at random ones; bbolt checks each file",
    group: "Disk simulations",
    module: "test/sim/crash/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "simulation", minutes: 1 },
  },
  cluster: {
    proves: "clusters of Skein and of Skein with etcd, whose leaders are killed under load",
    group: "Files and peers of etcd",
    module: "test/compat/cluster/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
    variants: {
      "--slow-wal": {
        proves: "etcd and Skein go on with a WAL that lacks writes which its member has answered",
        release: { size: "full", lane: "alone", minutes: 3 },
      },
      "--learner-reads": {
        proves: "Porcupine accepts the reads at six learners under kills and cuts, also with etcd",
        module: "test/compat/cluster/learner-reads.ts",
        options: "--only REGEX",
        release: { size: "full", lane: "alone", minutes: 6 },
      },
      "--consumers": {
        proves: "watchers and sessions of unchanged programs get through faults as on etcd",
        module: "test/compat/consumers/suite.ts",
        options: "--only REGEX, --keep",
        release: { size: "full", lane: "alone", minutes: 8 },
      },
    },
  },
  "old-etcd": {
    proves: "directories that etcd 3.4 and 3.5 have made go to Skein and back",
    group: "Files and peers of etcd",
    module: "test/compat/old-etcd/suite.ts",
    options: "--only REGEX",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 12 },
  },
  migration: {
    proves: "members of etcd, or of the last release, are replaced and put back under traffic",
    group: "Files and peers of etcd",
    module: "test/compat/migration/suite.ts",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 5 },
  },
  ctl: {
    proves: "one script of commands by skeinctl and etcdctl, the same output",
    group: "Answers beside etcd",
    module: "test/compat/ctl/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  differential: {
    proves: "the same random requests to etcd 3.7 and to Skein, the same answers",
    group: "Answers beside etcd",
    module: "test/compat/differential/suite.ts",
    needs: ["oracles"],
    // Pauses do not count against leases, so a starved member reports longer TTLs than etcd.
    release: { size: "full --programs 100", lane: "alone", minutes: 2 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/compat/differential/mutation/suite.ts",
        release: { size: "full", lane: "shared", minutes: 31 },
      },
      "--members 3": {
        proves: "the answers are the same from any member of a cluster",
        hasIoThreads: true,
        release: { size: "ci", lane: "shared", minutes: 5 },
      },
      "--proxy": {
        proves: "the answers are the same through skein grpc-proxy",
        release: { size: "ci", lane: "shared", minutes: 1 },
      },
      "--shards 4": {
        proves: "the answers are the same from a member with four shards",
        release: { size: "ci", lane: "shared", minutes: 1 },
      },
    },
  },
  "auth-matrix": {
    proves: "every RPC as every kind of caller, over gRPC and JSON: the same responses as etcd",
    group: "Answers beside etcd",
    module: "test/compat/differential/auth-matrix.ts",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 1 },
    variants: {
      "--shards 4": {
        proves: "a member with four shards checks the same permissions",
        release: { size: "full", lane: "shared", minutes: 1 },
      },
    },
  },
  robustness: {
    proves: "traffic, faults and validators of etcd's robustness suite",
    group: "Processes under faults",
    module: "test/compat/etcd-suites/robustness.ts",
    options: "--only, --etcd, --shards N",
    needs: ["oracles", "namespaces"],
    release: { size: "full", lane: "alone", minutes: 6 },
    variants: {
      "--shards 4": {
        proves: "members with four shards pass the validators",
        release: { size: "full", lane: "alone", minutes: 5 },
      },
    },
  },
  antithesis: {
    proves: "etcd's Antithesis workload and checker under faults",
    group: "Processes under faults",
    module: "test/compat/antithesis/suite.ts",
    options: "--rounds N, --jobs N, --slow-disk",
    needs: ["oracles", "Go"],
    release: { size: "full", lane: "alone", minutes: 11 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        release: { size: "full", lane: "alone", minutes: 1 },
      },
    },
  },
  programs: {
    proves: "Kubernetes and others through a leader kill",
    group: "Other projects' tests and clients",
    module: "test/compat/programs/suite.ts",
    options: "--only, --etcd, --shards N, --members N",
    needs: ["micromamba"],
    release: { size: "full", lane: "shared", minutes: 10 },
    variants: {
      "--newest-kubernetes": {
        proves: "the same for Kubernetes 1.38, which lists with RangeStream",
        release: { size: "full", lane: "shared", minutes: 8 },
      },
    },
  },
  juicefs: {
    proves: "JuiceFS's own tests of its metadata engine, with etcd as the control",
    group: "Other projects' tests and clients",
    module: "test/compat/own-suites/juicefs.ts",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 4 },
  },
  patroni: {
    proves: "Patroni's own behave suite, with etcd as the control",
    group: "Other projects' tests and clients",
    module: "test/compat/own-suites/patroni.ts",
    options: "--only",
    needs: ["oracles", "micromamba", "namespaces", "Debian"],
    release: { size: "full", lane: "shared", minutes: 25 },
  },
  "zookeeper-differential": {
    proves: "random programs and imports, beside ZooKeeper 3.9.6",
    group: "Consul and ZooKeeper",
    module: "test/compat/zookeeper/differential.ts",
    options: "--programs N, --imports N, --etcd",
    needs: ["Java"],
    release: { size: "full --programs 10 --imports 2", lane: "shared", minutes: 2 },
  },
  "zookeeper-programs": {
    proves: "kazoo, Curator, Kafka, Solr, ClickHouse and others on skein zookeeper",
    group: "Consul and ZooKeeper",
    module: "test/compat/zookeeper/programs.ts",
    options: "--only REGEX",
    needs: ["Java", "micromamba", "namespaces"],
    // Some of Curator's tests have races, which they lose on a busy machine.
    release: { size: "full", lane: "alone", minutes: 12 },
  },
  "zookeeper-space": {
    proves: "the size of Skein and etcd under steady writes, with the guide's flags",
    group: "Consul and ZooKeeper",
    module: "test/compat/zookeeper/space.ts",
    options: "--minutes N",
    needs: ["oracles"],
    release: { size: "full", lane: "alone", minutes: 21 },
  },
  "consul-differential": {
    proves: "random programs on skein consul and on Consul 1.7.3",
    group: "Consul and ZooKeeper",
    module: "test/compat/consul/differential.ts",
    options: "--etcd, --shards N",
    needs: ["micromamba"],
    release: { size: "ci", lane: "shared", minutes: 3 },
  },
  "consul-go": {
    proves: "the tests of Consul's Go client against skein consul",
    group: "Consul and ZooKeeper",
    module: "test/compat/consul/go-client.ts",
    options: "--only REGEX, --consul",
    needs: ["Go", "micromamba"],
    release: { size: "full", lane: "shared", minutes: 7 },
  },
  "consul-programs": {
    proves: "Spring Cloud, HAProxy, Vault, Patroni and others on skein consul",
    group: "Consul and ZooKeeper",
    module: "test/compat/consul/programs.ts",
    options: "--only REGEX",
    needs: ["Go", "Java", "micromamba"],
    release: { size: "full", lane: "shared", minutes: 7 },
  },
  "consul-faults": {
    proves: "locks, blocking queries and DNS through kills, outages and restores",
    group: "Consul and ZooKeeper",
    module: "test/compat/consul/faults.ts",
    options: "--only REGEX",
    release: { size: "full", lane: "shared", minutes: 5 },
  },
  v2: {
    proves: "the v2 API beside etcd 3.4: random programs, etcdctl, python-etcd, flannel's requests",
    group: "Answers beside etcd",
    module: "test/compat/v2/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  "raft-sim": {
    proves: "a Raft group in one process, with all kinds of faults",
    group: "Raft core",
    module: "test/sim/raft/suite.ts",
    options: "--from N --to M: these seeds",
    release: { size: "full --to 601", lane: "simulation", minutes: 6 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/raft/mutation/suite.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "deterministic", minutes: 11 },
      },
    },
  },
  "snapshot-restore": {
    proves: "snapshots of a member under load, restored by both tools and served by both servers",
    group: "Files and peers of etcd",
    module: "test/compat/snapshot/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  recover: {
    proves:
      "files of etcd and Skein after a disk has lost synced writes, beside their true history",
    group: "Tools",
    module: "test/compat/recover/suite.ts",
    options:
      "--records DIR, --cuts N, --restarts N, --histories N, --restores N, --plain-stores N, " +
      "--starts-every N, --record REGEX, --only REGEX, --keep",
    needs: ["oracles"],
    // Beside two other suites, it would exceed their time limit.
    release: { size: "full", lane: "alone", minutes: 110 },
    variants: {
      "--mutants": {
        proves: "the tests notice if a verdict on damaged files omits one of its checks",
        module: "test/compat/recover/mutation.ts",
        options: "--only PATTERN",
        release: { size: "full", lane: "shared", minutes: 5 },
      },
      "--kubernetes": {
        proves: "a real API server runs on the results; the full size needs micromamba",
        module: "test/compat/recover/kubernetes/suite.ts",
        options:
          "--records DIR, --directories N, --starts N, --record REGEX, --only REGEX, " +
          "--keep DIR, --new-sample",
        release: { size: "full", lane: "alone", minutes: 30 },
      },
    },
  },
  "snapshot-files": {
    proves: "damaged snapshots of etcd, and zip and gzip above 4 GiB",
    group: "Tools",
    module: "test/compat/snapshot/files-suite.ts",
    options: "--only PATTERN",
    needs: ["oracles", "Go", "namespaces"],
    release: { size: "full", lane: "shared", minutes: 16 },
  },
  "kubeadm-node": {
    proves: "the tools without flags, with kubeadm's manifests and certificates",
    group: "Tools",
    module: "test/compat/kubernetes/node-suite.ts",
    needs: ["oracles", "micromamba", "root"],
    release: { size: "full", lane: "shared", minutes: 4 },
  },
  bolt: {
    proves: "database files of etcd 3.4 to 3.7 read, our own checked by bbolt",
    group: "Files and peers of etcd",
    module: "test/compat/bolt/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  "file-size": {
    proves: "the database is at most 5 % larger than etcd's, or 9 % with some random updates",
    group: "Resources",
    module: "test/compat/bolt/file-size.ts",
    options: "--sizes N,MIN-MAX",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 27 },
  },
  "raft-model": {
    proves: "model check of the Raft core: every state of small, bounded clusters",
    group: "Raft core",
    module: "test/raft/model-suite.ts",
    release: { size: "full", lane: "deterministic", minutes: 3 },
    variants: {
      "--mutants": {
        proves: "the suite finds bugs that were planted on purpose",
        module: "test/raft/mutation/model-suite.ts",
        release: { size: "full", lane: "deterministic", minutes: 3 },
      },
    },
  },
  "raft-golden": {
    proves: "replays the recorded tests of etcd's Raft library on our core",
    group: "Raft core",
    module: "test/raft/golden/suite.ts",
    options: "--dir D",
    needs: ["Go"],
    release: { size: "full", lane: "deterministic", minutes: 1 },
  },
  raft: {
    proves: "our Raft core beside etcd's library: scenario files, and random ones line by line",
    group: "Raft core",
    module: "test/compat/raft/suite.ts",
    needs: ["oracles"],
    // etcd's library has a time limit for each batch, which it misses at low priority.
    release: { size: "full --scenarios 5000", lane: "shared", minutes: 3 },
  },
  fuzz: {
    proves: "mutations of recorded connections against a running server: no crash, no growth",
    group: "Hostile callers",
    module: "test/compat/fuzz/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
    variants: {
      "--mixed-cluster": {
        proves: "random requests to the Skein member of a mixed cluster: no member dies",
        module: "test/compat/fuzz/mixed-cluster.ts",
        release: { size: "ci", lane: "shared", minutes: 1 },
      },
    },
  },
  h2spec: {
    proves: "h2spec, strict, against the client port",
    group: "Other projects' tests and clients",
    module: "test/compat/h2spec/suite.ts",
    needs: ["oracles"],
    hasIoThreads: true,
    release: { size: "full", lane: "alone", minutes: 1 },
  },
  errors: {
    proves: "every error of the key-value API, beside etcd: the same code and text",
    group: "Answers beside etcd",
    module: "test/compat/errors/suite.ts",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 1 },
  },
  "early-ends": {
    proves: "what etcd's Go client gets when a half-sent reply meets each event",
    group: "Answers beside etcd",
    module: "test/compat/errors/early-ends/suite.ts",
    options: "--only NAME",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 6 },
  },
  lease: {
    proves: "leases beside etcd: the same answers, keys and expiry, also after kill -9",
    group: "Answers beside etcd",
    module: "test/compat/lease/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  lock: {
    proves: "locks and elections beside etcd: the same answers, holders, waiters and observers",
    group: "Answers beside etcd",
    module: "test/compat/lock/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  kill: {
    proves: "load, kill -9, restart: no write is lost, and bbolt accepts the file",
    group: "Processes under faults",
    module: "test/integration/kill/suite.ts",
    options: "--rounds N",
    needs: ["oracles"],
    release: { size: "full --rounds 20", lane: "shared", minutes: 5 },
  },
  "power-loss-sim": {
    proves: "a simulated member keeps its data when a power loss drops or tears writes",
    group: "Disk simulations",
    module: "test/sim/power/suite.ts",
    release: { size: "full", lane: "simulation", minutes: 3 },
  },
  "raft-snapshot-files": {
    proves: "snapshot files of etcd 3.5 to 3.7 read, and etcd started on ours",
    group: "Files and peers of etcd",
    module: "test/compat/snap/suite.ts",
    needs: ["oracles"],
    release: { size: "full", lane: "shared", minutes: 1 },
  },
  watch: {
    proves: "the same writes and watches to etcd 3.7 and to Skein, the same responses",
    group: "Answers beside etcd",
    module: "test/compat/watch/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
    variants: {
      "--own-client": {
        proves:
          "the watch of Skein's client at etcd 3.4 to 3.7: history, broken connections, restores",
        module: "test/compat/watch/own-client.ts",
        options: "--only REGEX",
        release: { size: "ci", lane: "shared", minutes: 2 },
      },
      "--proxy": {
        proves: "skein grpc-proxy before etcd: restarts, restores, cancellations, greedy clients",
        module: "test/compat/proxy/suite.ts",
        options: "--only REGEX",
        release: { size: "full", lane: "alone", minutes: 5 },
      },
    },
  },
  "watch-guarantees": {
    proves: "watches under load, kills and compactions: ordered, complete, resumable",
    group: "Processes under faults",
    module: "test/integration/watch-guarantees/suite.ts",
    hasIoThreads: true,
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  utl: {
    proves:
      "skeinutl beside etcdutl: status, hashes, damage, and both servers on what both restore",
    group: "Answers beside etcd",
    module: "test/compat/utl/suite.ts",
    needs: ["oracles"],
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
  "bit-flip-sim": {
    proves: "every byte of a small log and a small database changed, every length cut",
    group: "Disk simulations",
    module: "test/sim/flip/suite.ts",
    release: { size: "ci", lane: "simulation", minutes: 1 },
  },
  "disk-error-sim": {
    proves: "no space, I/O errors and read-only at every call of a disk; slow syncs",
    group: "Disk simulations",
    module: "test/sim/faults/suite.ts",
    release: { size: "ci", lane: "simulation", minutes: 1 },
  },
  "kubernetes-objects": {
    proves: "our YAML of every Kubernetes kind, compared with Kubernetes' own fixtures",
    group: "Tools",
    module: "test/compat/kubernetes/objects-suite.ts",
    needs: ["Go"],
    release: { size: "full", lane: "deterministic", minutes: 1 },
  },
  "undo-kubernetes": {
    proves: "random incidents under a real Kubernetes, each undone",
    group: "Tools",
    module: "test/compat/kubernetes/undo/suite.ts",
    options: "--rounds N, --skip-known",
    needs: ["oracles", "micromamba"],
    release: { size: "full", lane: "shared", minutes: 20 },
  },
  "etcd-tools": {
    proves: "doctor, changes, undo and --snapshot on etcd under a real Kubernetes",
    group: "Tools",
    module: "test/compat/kubernetes/tools-suite.ts",
    options: "--hold MINUTES",
    needs: ["oracles", "micromamba"],
    release: { size: "full", lane: "shared", minutes: 7 },
  },
  "kubernetes-changes": {
    proves: "skeinctl changes finds a person's changes among those of 50 nodes and the controllers",
    group: "Tools",
    module: "test/compat/kubernetes/changes-suite.ts",
    needs: ["oracles", "micromamba"],
    release: { size: "full", lane: "shared", minutes: 4 },
  },
  docker: {
    proves: "the image in place of etcd's, and compose.yaml, under Docker",
    group: "Installation and guides",
    module: "test/hosts/docker/suite.ts",
    options: "--only REGEX",
    needs: ["oracles", "root", "cgroup v1"],
    release: { size: "full", lane: "shared", minutes: 9 },
  },
  systemd: {
    proves: "the three units and their guides under systemd",
    group: "Installation and guides",
    module: "test/hosts/systemd/suite.ts",
    options: "--only life, single or cluster",
    needs: ["root", "cgroup v1"],
    release: { size: "full", lane: "shared", minutes: 8 },
  },
  "kubelet-chart": {
    proves: "the Helm chart and its guide on three nodes of kubeadm, under load",
    group: "Installation and guides",
    module: "test/hosts/chart/suite.ts",
    options: "--only REGEX",
    needs: ["oracles", "micromamba", "root", "cgroup v1"],
    release: { size: "full", lane: "alone", minutes: 17 },
  },
  kubeadm: {
    proves: "the guides on kubeadm: init, join, upgrade, a migration, the way back and a rescue",
    group: "Installation and guides",
    module: "test/hosts/kubeadm/suite.ts",
    options: "--only REGEX",
    needs: ["oracles", "Go", "micromamba", "root", "cgroup v1"],
    release: { size: "full", lane: "alone", minutes: 28 },
  },
  "power-cuts": {
    proves: "power cuts of a virtual disk under ext4 and xfs, with a control",
    group: "Processes under faults",
    module: "test/hosts/power/suite.ts",
    options: "--only REGEX",
    needs: ["root"],
    release: { size: "full", lane: "alone", minutes: 5 },
  },
  wine: {
    proves: "the npm scripts of a fresh clone on Windows' Node, under Wine 10",
    group: "Installation and guides",
    module: "test/platforms/wine.ts",
    options: "--only PATTERN",
    needs: ["oracles", "Wine 10"],
    release: { size: "full", lane: "alone", minutes: 15 },
  },
  arm64: {
    proves: "the package on an emulated arm64, and its files read by etcd",
    group: "Installation and guides",
    module: "test/hosts/arm64.ts",
    needs: ["oracles", "root"],
    release: { size: "full", lane: "alone", minutes: 2 },
  },
  soak: {
    proves: "hours of load and kills on the packaged programs: no loss, no growth",
    group: "Resources",
    module: "test/soak/suite.ts",
    options: "--minutes N",
    release: { size: "full --minutes 120", lane: "soak", minutes: 122 },
  },
  bench: {
    proves: "short benchmark; at full size, fails when CPU per operation got worse than recorded",
    group: "Resources",
    module: "bench/suite.ts",
    release: { size: "ci", lane: "shared", minutes: 1 },
  },
};
