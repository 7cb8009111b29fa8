/**
 * What CI leaves to the nightly workflow. CI runs every other test file, and every other suite at
 * its small size. An entry must say why it is not the guard of any rule about data or access:
 * it tests something else, or it names the step of CI that guards the same rule.
 */

/** Test files, by their path from the root. */
export const SKIPPED_FILES: Readonly<Record<string, string>> = {
  "test/compat/cluster/leader-priority.test.ts": "only tests which member leads",
  "test/compat/confd/templates.test.ts": "only compares the text that templates render",
  "test/compat/ctl/help-tree.test.ts": "only compares help texts",
  "test/integration/local-cluster.test.ts": "only tests a demo on temporary directories",
  "test/integration/top.test.ts": "only tests a display of metrics",
  "test/sim/cluster/cold-reads.test.ts": "only tests that reads do not block the event loop",
  "test/sim/cluster/leader-priority.test.ts": "only tests which member leads",
  "test/sim/index-memory.test.ts": "only measures memory",
};

const MEASURES = "only measures time, memory or space";

/** Suites and their variants. Every variant `--mutants` is skipped too: it tests a checker. */
export const SKIPPED_RUNS: Readonly<Record<string, string>> = {
  bench: MEASURES,
  fairness: MEASURES,
  "file-size": MEASURES,
  "watch-cost": MEASURES,
  "zookeeper-space": MEASURES,
  "abuse --program cluster-with-shards":
    "tests resource limits, with deadlines that need idle cores",

  "cluster-sim --priorities": "varies only which member leads in `cluster-sim`",
  ctl: "compares only the output of commands, as test/compat/ctl does",
  doctor: "tests only the findings of a tool that changes nothing",
  environments: "tests only startup with unusual DNS, mounts and signals",
  errors: "compares only the codes and texts of errors",
  "kubeadm-node": "tests only how the tools find their flags",
  "kubernetes-changes": "tests only a report",
  "kubernetes-objects": "compares only how objects are displayed",

  antithesis: "applies another checker to what `cluster-sim` and `cluster` guard",
  robustness: "applies another checker to what `cluster-sim` and `cluster` guard",
  "robustness --shards 4": "applies another checker to what `shard-sim` guards",
  campaign: "is a longer form of `cluster` and `kill`",
  soak: "is a longer form of `cluster` and `kill`",
  "cluster --consumers": "repeats with real clients what the consumers of `cluster-sim` guard",
  "cluster --learner-reads": "repeats `cluster-sim --read-replicas` with processes",
  "cluster --slow-wal": "repeats the slow disks of `cluster-sim` with processes",
  federation: "repeats `federation-sim` with processes",
  repair: "repeats `repair-sim` with processes",
  "shard-growth": "repeats `shard-sim` and `shard-repair-sim` with processes",
  "shard-export": "runs more seeds of test/sim/shards/export",
  "power-cuts": "repeats `power-loss-sim` on real file systems",
  "large-values": "repeats `cluster` and `watch-guarantees` with larger values",
  "differential --members 3": "repeats `differential` on the cluster that `cluster` guards",
  "differential --proxy": "repeats `differential` through the proxy that test/sim/proxy guards",
  "differential --shards 4": "repeats `differential` on the shards that `shard-sim` guards",
  "fuzz --mixed-cluster": "repeats `fuzz` in the cluster that `migration` guards",
  "watch --own-client": "repeats the client's watch-faults.test.ts against etcd",
  "watch --proxy": "repeats test/sim/proxy/watches.test.ts against etcd",
  v2: "runs more programs of test/compat/v2",
  "snapshot-files": "repeats `recover` and `utl` with more files, some above 4 GiB",
  "recover --kubernetes": "repeats `recover` with a real API server",
  "undo-kubernetes": "repeats the rules that src/undo/objects tests with a real API server",
  "etcd-tools": "repeats `undo` and the tests of src/undo/objects with a real API server",

  clients: "drives the API that `differential` guards with other clients",
  programs: "drives the API that `differential` guards with other programs",
  "programs --newest-kubernetes": "repeats `programs` with another Kubernetes",
  juicefs: "drives the API that `differential` guards with another program's tests",
  patroni: "drives the gateway that `differential` guards with another program's tests",
  "kubernetes-storage": "drives the API that `differential` and `watch` guard as Kubernetes does",
  "consul-differential": "compares only answers with Consul's; `consul-faults` guards the data",
  "consul-go": "drives the API that test/integration/consul guards with another client",
  "consul-programs": "drives the API that test/integration/consul guards with other programs",
  "zookeeper-differential":
    "compares only answers with ZooKeeper's; `zookeeper-sim` guards the data",
  "zookeeper-programs": "drives the API that `zookeeper-sim` guards with other programs",

  arm64: "repeats parts of `package` on another processor",
  wine: "repeats parts of `platforms` and of the quick tier on another system",
  docker: "repeats `compose` and `package` under Docker",
  systemd: "runs the units that test/deploy/units.test.ts guards under systemd",
  "kubelet-chart": "repeats `chart` and `chart-features` under a kubelet",
  kubeadm: "repeats `migration` and `recover` under kubeadm",
};

/** Whether CI runs the test file at this path from the root. */
export function isFileInCi(file: string): boolean {
  return !Object.hasOwn(SKIPPED_FILES, file);
}

/** Whether CI runs the suite or variant with this name. */
export function isRunInCi(name: string): boolean {
  return !name.endsWith(" --mutants") && !Object.hasOwn(SKIPPED_RUNS, name);
}
