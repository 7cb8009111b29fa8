/** Long suites that give the same kind of evidence. */
interface SuiteGroup {
  readonly title: string;
  /** What a passing run shows, in one sentence. */
  readonly proves: string;
  /** Names in `LONG_SUITES`. */
  readonly suites: readonly string[];
}

/** The groups in which `npm run long` and test/README.md list the suites. Each suite is in one. */
export const SUITE_GROUPS: readonly SuiteGroup[] = [
  {
    title: "Raft core",
    proves: "The algorithm is safe, and behaves as etcd's library does.",
    suites: ["model", "golden", "raft", "sim"],
  },
  {
    title: "Disk simulations",
    proves: "A crash or a disk fault loses no acknowledged write.",
    suites: ["crash", "power", "faults", "flip"],
  },
  {
    title: "Cluster simulations",
    proves: "The protocols keep their guarantees under faults, in virtual time.",
    suites: [
      "cluster-sim",
      "learner-sim",
      "priority-sim",
      "repair-sim",
      "multiraft-sim",
      "federation-sim",
      "federation-events",
      "shard-sim",
      "shard-repair-sim",
      "shard-events",
      "shard-policy-sim",
      "shard-export",
      "zookeeper-sim",
    ],
  },
  {
    title: "Processes under faults",
    proves: "The guarantees also hold with real sockets, disks and threads.",
    suites: [
      "kill",
      "power-cuts",
      "watch-guarantees",
      "large-values",
      "campaign",
      "repair",
      "federation",
      "shard-growth",
      "robustness",
      "antithesis",
    ],
  },
  {
    title: "Answers beside etcd",
    proves: "The same input gets the same answer from etcd and from Skein.",
    suites: [
      "differential",
      "differential-cluster",
      "differential-proxy",
      "differential-shards",
      "auth-matrix",
      "errors",
      "early-ends",
      "watch",
      "lease",
      "lock",
      "v2",
      "flags",
      "readers",
      "ctl",
      "utl",
    ],
  },
  {
    title: "Files and peers of etcd",
    proves: "Each server opens the other's files, and both form one cluster.",
    suites: ["bolt", "snap", "snapshot", "handover", "old-etcd", "cluster", "migration"],
  },
  {
    title: "Other projects' tests and clients",
    proves: "Software that was written for etcd works with Skein.",
    suites: ["etcd-suites", "kubernetes-storage", "clients", "programs", "h2spec"],
  },
  {
    title: "Hostile callers",
    proves: "No caller can crash a server, starve others or get in through a browser.",
    suites: ["abuse", "fairness", "fuzz", "fuzz-mixed", "rebinding"],
  },
  {
    title: "Consul and ZooKeeper",
    proves: "Their clients get the answers that the original servers give.",
    suites: [
      "consul-differential",
      "consul-go",
      "consul-programs",
      "consul-faults",
      "zookeeper-differential",
      "zookeeper-programs",
      "zookeeper-space",
    ],
  },
  {
    title: "Tools",
    proves: "Backup, undo, the doctor and the console work on real clusters and files.",
    suites: [
      "backup",
      "backup-etcd",
      "undo",
      "undo-kubernetes",
      "doctor",
      "console",
      "snapshot-files",
      "watch-cost",
      "etcd-tools",
      "kubernetes-objects",
      "kubernetes-changes",
      "kubeadm-node",
    ],
  },
  {
    title: "Installation and guides",
    proves: "The packages, the deployment files and the guides' commands work.",
    suites: [
      "package",
      "nodes",
      "arm64",
      "hosts",
      "docs",
      "compose",
      "docker",
      "systemd",
      "chart",
      "deploy",
      "kubelet-chart",
      "kubeadm",
    ],
  },
  {
    title: "Resources",
    proves: "CPU time, memory and files stay within their bounds.",
    suites: ["bench", "file-size", "soak"],
  },
  {
    title: "Mutants",
    proves: "The other suites find bugs that were planted on purpose.",
    suites: [
      "mutation-raft",
      "mutation-model",
      "mutation-cluster",
      "mutation-repair",
      "mutation-multiraft",
      "mutation-federation",
      "mutation-events",
      "mutation-shards",
      "mutation-differential",
    ],
  },
];
