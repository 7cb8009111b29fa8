import { HOST_SUITES } from "./host-suites.ts";
import { KUBERNETES_SUITES } from "./kubernetes-suites.ts";
import { MUTATION_SUITES } from "./mutation-suites.ts";

/** A suite that takes minutes, in a module that exports `run` (see `LongSuite` in long.ts). */
export interface LongSuiteEntry {
  /** Path from the root. */
  readonly module: string;
  /** One line for the list. */
  readonly what: string;
  /**
   * Whether CI runs it at CI size. `"alternate"` runs it with every second seed, to keep CI within
   * 25 minutes. Never use that for a suite that looks for lost writes or missing permissions.
   */
  readonly inCi: boolean | "alternate";
  /** Its servers get two I/O threads on any machine, unless `ETCD_IO_THREADS` is set. */
  readonly hasIoThreads?: true;
}

/**
 * Every suite by name. CI starts them in this order, so the longest come first. long-runs.ts has
 * their sizes and arguments for a release, and suite-groups.ts has their groups.
 */
export const LONG_SUITES: Readonly<Record<string, LongSuiteEntry>> = {
  flags: {
    module: "test/compat/flags/suite.ts",
    what: "every flag with extreme values, as flag, variable and YAML, beside etcd",
    inCi: "alternate",
  },
  "etcd-suites": {
    module: "test/compat/etcd-suites/suite.ts",
    what: "etcd's own e2e and common tests; --only REGEX, --jobs N, --etcd, --record",
    inCi: true,
  },
  package: {
    module: "test/package/suite.ts",
    what: "a release is built; its tarball and its executable are installed and used",
    inCi: true,
  },
  clients: {
    module: "test/compat/clients/suite.ts",
    what: "every method of third-party clients: Go, Node, Python, Java; full: against etcd too",
    inCi: "alternate",
  },
  "cluster-sim": {
    module: "test/sim/cluster/simulation/suite.ts",
    what: "clusters of whole members in virtual time, with all kinds of faults; --from N --to M",
    inCi: true,
  },
  "large-values": {
    module: "test/integration/large-values/suite.ts",
    what: "self-checking values of up to 1.5 MB on every path, under faults; --only, --mutants",
    inCi: true,
  },
  undo: {
    module: "test/integration/undo/suite.ts",
    what: "random histories, undone on Skein, shards and etcd, and from backups; --only PATTERN",
    inCi: "alternate",
  },
  "kubernetes-storage": {
    module: "test/compat/kubernetes/suite.ts",
    what: "Kubernetes' own storage tests; --only REGEX, --shards N, --members N",
    inCi: false,
  },
  doctor: {
    module: "test/integration/doctor/suite.ts",
    what: "each finding of skeinctl doctor is caused, and cured by its commands; --only PATTERN",
    inCi: false,
  },
  readers: {
    module: "test/compat/readers/suite.ts",
    what: "generated certificates, URLs and settings, read by Go and Skein; --only NAME --count N",
    inCi: "alternate",
  },
  nodes: {
    module: "test/nodes/suite.ts",
    what: "TLS and hostile certificates on the oldest Nodes; full: the newest too; --node VERSION",
    inCi: true,
  },
  "multiraft-sim": {
    module: "test/sim/multiraft/suite.ts",
    what: "many Raft groups on five nodes in virtual time, with faults and moves; --from N --to M",
    inCi: "alternate",
  },
  "learner-sim": {
    module: "test/sim/cluster/simulation/learner-suite.ts",
    what: "cluster-sim with observers, automatic promotion and demotions; --from N --to M",
    inCi: "alternate",
  },
  "priority-sim": {
    module: "test/sim/cluster/simulation/priority-suite.ts",
    what: "cluster-sim with random leader priorities; --from N --to M",
    inCi: false,
  },
  "federation-sim": {
    module: "test/sim/federation/suite.ts",
    what: "a primary, standbys and a witness in virtual time, with all faults; --from --to",
    inCi: "alternate",
  },
  "federation-events": {
    module: "test/sim/federation/events/suite.ts",
    what: "clusters of a federation are wiped, rolled back, restored and forced; --from --to",
    inCi: true,
  },
  "shard-sim": {
    module: "test/sim/shards/suite.ts",
    what: "sharded clusters in virtual time: order, watches, a bank, lease races; --from --to",
    inCi: true,
  },
  "shard-repair-sim": {
    module: "test/sim/shards/damage/suite.ts",
    what: "sharded clusters in virtual time meet damaged, old and foreign files; --from --to",
    inCi: "alternate",
  },
  "shard-events": {
    module: "test/sim/shards/events/suite.ts",
    what: "the majority of a group is wiped, rolled back or on wrong directories; --from --to",
    inCi: true,
  },
  "shard-policy-sim": {
    module: "test/sim/shards/policy/suite.ts",
    what: "rights, alarms and routing rules of shards change during writes; --from --to, --mutants",
    inCi: false,
  },
  "zookeeper-sim": {
    module: "test/sim/zookeeper/suite.ts",
    what: "skein zookeeper under kills, pauses, partitions and restores; --from --to, --mutants",
    inCi: false,
  },
  "shard-export": {
    module: "test/sim/shards/export/suite.ts",
    what: "skeinutl shard export on the disks of sharded clusters that crash under load",
    inCi: false,
  },
  "shard-growth": {
    module: "test/integration/shards/growth.ts",
    what: "sharded processes under load: grow to six, lose one, drain one, damage two; --shards N",
    inCi: false,
  },
  federation: {
    module: "test/integration/federation/suite.ts",
    what: "processes fail over and switch over, under load and under Kubernetes; --only PATTERN",
    inCi: false,
  },
  "repair-sim": {
    module: "test/sim/repair/suite.ts",
    what: "clusters in virtual time meet damaged files and operators' mistakes; --from --to",
    inCi: true,
  },
  repair: {
    module: "test/integration/repair/suite.ts",
    what: "processes under load repair damaged members; --megabytes N times the repair of N MiB",
    inCi: false,
  },
  backup: {
    module: "test/integration/backup/suite.ts",
    what: "skein backup to a directory and to S3, with operators' events; --only PATTERN",
    inCi: "alternate",
  },
  "backup-etcd": {
    module: "test/integration/backup/etcd-suite.ts",
    what: "skein backup of etcd with kills, compactions and restores; --only PATTERN, --events N",
    inCi: true,
  },
  "watch-cost": {
    module: "test/compat/watch-cost/suite.ts",
    what: "what each program that watches costs etcd, beside etcdctl; --only PATTERN",
    inCi: false,
  },
  campaign: {
    module: "test/integration/campaign/suite.ts",
    what: "clusters under load: leaders killed, members restarted and replaced; --members N",
    inCi: "alternate",
  },
  fairness: {
    module: "test/integration/fairness/suite.ts",
    what: "huge lists, stalled readers and compaction do not delay other clients",
    inCi: "alternate",
  },
  abuse: {
    module: "test/integration/abuse/suite.ts",
    what: "attacks on every method and listener, while root is served; --only REGEX, --program P",
    inCi: true,
  },
  hosts: {
    module: "test/compat/hosts/suite.ts",
    what: "etcd and Skein in unusual environments: DNS, mounts, signals, systemd; --only REGEX",
    inCi: "alternate",
  },
  docs: {
    module: "test/docs/suite.ts",
    what: "the commands of the README, tutorial and guides; --only REGEX, --package TARBALL",
    inCi: true,
  },
  chart: {
    module: "test/deploy/suite.ts",
    what: "the Helm chart's rendering and entry script: scaling, volumes, restore; --only REGEX",
    inCi: "alternate",
  },
  deploy: {
    module: "test/deploy/tools-suite.ts",
    what: "the chart's features, as Helm renders them; --only REGEX",
    inCi: false,
  },
  console: {
    module: "test/console/suite.ts",
    what: "the console in Chromium, on Skein and etcd; --on REGEX, --only REGEX, --screenshots DIR",
    inCi: true,
  },
  compose: {
    module: "test/deploy/compose-suite.ts",
    what: "the mounts and users that Compose reads from deploy/compose.yaml; needs no engine",
    inCi: true,
  },
  rebinding: {
    module: "test/integration/programs/rebinding-suite.ts",
    what: "Chromium with a rebound host name against every listener of every program",
    inCi: false,
  },
  handover: {
    module: "test/compat/handover/suite.ts",
    what: "one data directory that etcd and Skein use in turn, stopped or killed",
    inCi: "alternate",
  },
  crash: {
    module: "test/sim/crash/suite.ts",
    what: "a member crashes at every step of its disk, then at random ones; bbolt checks each file",
    inCi: true,
  },
  cluster: {
    module: "test/compat/cluster/suite.ts",
    what: "clusters of Skein and of Skein with etcd, whose leaders are killed under load",
    inCi: "alternate",
  },
  "old-etcd": {
    module: "test/compat/old-etcd/suite.ts",
    what: "directories that etcd 3.4 and 3.5 have made go to Skein and back; --only REGEX",
    inCi: true,
  },
  migration: {
    module: "test/compat/migration/suite.ts",
    what: "etcd members are replaced by Skein and back under traffic, with TLS and authentication",
    inCi: true,
  },
  ctl: {
    module: "test/compat/ctl/suite.ts",
    what: "one script of commands by skeinctl and etcdctl, the same output",
    inCi: "alternate",
  },
  differential: {
    module: "test/compat/differential/suite.ts",
    what: "the same random requests to etcd 3.7 and to Skein, the same answers; --members 3",
    inCi: true,
  },
  "auth-matrix": {
    module: "test/compat/differential/auth-matrix.ts",
    what: "every RPC as every kind of caller, over gRPC and JSON: the same responses as etcd",
    inCi: true,
  },
  robustness: {
    module: "test/compat/etcd-suites/robustness.ts",
    what: "traffic, faults and validators of etcd's robustness suite; --only, --etcd, --shards N",
    inCi: false,
  },
  antithesis: {
    module: "test/compat/antithesis/suite.ts",
    what: "etcd's Antithesis workload and checker under faults; --rounds N, --jobs N, --mutants",
    inCi: false,
  },
  programs: {
    module: "test/compat/programs/suite.ts",
    what: "Kubernetes and others through a leader kill; --only, --etcd, --shards N, --members N",
    inCi: false,
  },
  "zookeeper-differential": {
    module: "test/compat/zookeeper/differential.ts",
    what: "random programs and imports, beside ZooKeeper 3.9.6; --programs N, --imports N, --etcd",
    inCi: true,
  },
  "zookeeper-programs": {
    module: "test/compat/zookeeper/programs.ts",
    what: "kazoo, Curator, Kafka, Solr, ClickHouse and others on skein zookeeper; --only REGEX",
    inCi: false,
  },
  "zookeeper-space": {
    module: "test/compat/zookeeper/space.ts",
    what: "the size of Skein and etcd under steady writes, with the guide's flags; --minutes N",
    inCi: false,
  },
  "consul-differential": {
    module: "test/compat/consul/differential.ts",
    what: "random programs on skein consul and on Consul 1.7.3; --etcd, --shards N",
    inCi: false,
  },
  "consul-go": {
    module: "test/compat/consul/go-client.ts",
    what: "the tests of Consul's Go client against skein consul; --only REGEX, --consul",
    inCi: false,
  },
  "consul-programs": {
    module: "test/compat/consul/programs.ts",
    what: "Spring Cloud, HAProxy, Vault, Patroni and others on skein consul; --only REGEX",
    inCi: false,
  },
  "consul-faults": {
    module: "test/compat/consul/faults.ts",
    what: "locks, blocking queries and DNS through kills, outages and restores; --only REGEX",
    inCi: true,
  },
  v2: {
    module: "test/compat/v2/suite.ts",
    what: "the v2 API beside etcd 3.4: random programs, etcdctl, python-etcd, flannel's requests",
    inCi: true,
  },
  sim: {
    module: "test/sim/raft/suite.ts",
    what: "a Raft group in one process, with all kinds of faults; --from N --to M: these seeds",
    inCi: "alternate",
  },
  "differential-proxy": {
    module: "test/compat/differential/proxy-suite.ts",
    what: "the same through skein grpc-proxy",
    inCi: "alternate",
  },
  "differential-cluster": {
    module: "test/compat/differential/cluster-suite.ts",
    what: "the same to clusters of three members, each request to any of them",
    inCi: true,
    hasIoThreads: true,
  },
  "differential-shards": {
    module: "test/compat/differential/shards-suite.ts",
    what: "the same to a member with four shards",
    inCi: "alternate",
  },
  snapshot: {
    module: "test/compat/snapshot/suite.ts",
    what: "snapshots of a member under load, restored by both tools and served by both servers",
    inCi: "alternate",
  },
  "snapshot-files": {
    module: "test/compat/snapshot/files-suite.ts",
    what: "damaged snapshots of etcd, and zip and gzip above 4 GiB; needs Go; --only PATTERN",
    inCi: false,
  },
  "kubeadm-node": {
    module: "test/compat/kubernetes/node-suite.ts",
    what: "the tools without flags, with kubeadm's manifests and certificates; needs root",
    inCi: false,
  },
  bolt: {
    module: "test/compat/bolt/suite.ts",
    what: "database files of etcd 3.4 to 3.7 read, our own checked by bbolt",
    inCi: "alternate",
  },
  "file-size": {
    module: "test/compat/bolt/file-size.ts",
    what: "the database is at most 5 % larger than etcd's at any size of value; --sizes N,MIN-MAX",
    inCi: false,
  },
  model: {
    module: "test/raft/model-suite.ts",
    what: "model check of the Raft core: every state of small, bounded clusters",
    inCi: true,
  },
  golden: {
    module: "test/raft/golden/suite.ts",
    what: "replays the recorded tests of etcd's Raft library on our core; --dir D",
    inCi: true,
  },
  raft: {
    module: "test/compat/raft/suite.ts",
    what: "our Raft core beside etcd's library: scenario files, and random ones line by line",
    inCi: true,
  },
  "fuzz-mixed": {
    module: "test/compat/fuzz/mixed-cluster.ts",
    what: "random requests to the Skein member of a mixed cluster: no member dies",
    inCi: false,
  },
  fuzz: {
    module: "test/compat/fuzz/suite.ts",
    what: "mutations of recorded connections against a running server: no crash, no growth",
    inCi: true,
  },
  h2spec: {
    module: "test/compat/h2spec/suite.ts",
    what: "h2spec, strict, against the client port",
    inCi: "alternate",
    hasIoThreads: true,
  },
  errors: {
    module: "test/compat/errors/suite.ts",
    what: "every error of the key-value API, beside etcd: the same code and text",
    inCi: "alternate",
  },
  "early-ends": {
    module: "test/compat/errors/early-ends/suite.ts",
    what: "what etcd's Go client gets when a half-sent reply meets each event; --only NAME",
    inCi: "alternate",
  },
  lease: {
    module: "test/compat/lease/suite.ts",
    what: "leases beside etcd: the same answers, keys and expiry, also after kill -9",
    inCi: true,
  },
  lock: {
    module: "test/compat/lock/suite.ts",
    what: "locks and elections beside etcd: the same answers, holders, waiters and observers",
    inCi: true,
  },
  kill: {
    module: "test/integration/kill/suite.ts",
    what: "load, kill -9, restart: no write is lost, and bbolt accepts the file; --rounds N",
    inCi: true,
  },
  power: {
    module: "test/sim/power/suite.ts",
    what: "kill in the simulator, with writes lost or torn at power loss",
    inCi: true,
  },
  snap: {
    module: "test/compat/snap/suite.ts",
    what: "snapshot files of etcd 3.5 to 3.7 read, and etcd started on ours",
    inCi: true,
  },
  watch: {
    module: "test/compat/watch/suite.ts",
    what: "the same writes and watches to etcd 3.7 and to Skein, the same responses",
    inCi: true,
  },
  "watch-guarantees": {
    module: "test/integration/watch-guarantees/suite.ts",
    what: "watches under load, kills and compactions: ordered, complete, resumable",
    inCi: true,
    hasIoThreads: true,
  },
  utl: {
    module: "test/compat/utl/suite.ts",
    what: "skeinutl beside etcdutl: status, hashes, damage, and both servers on what both restore",
    inCi: "alternate",
  },
  flip: {
    module: "test/sim/flip/suite.ts",
    what: "every byte of a small log and a small database changed, every length cut",
    inCi: "alternate",
  },
  faults: {
    module: "test/sim/faults/suite.ts",
    what: "no space, I/O errors and read-only at every call of a disk; slow syncs",
    inCi: "alternate",
  },
  ...MUTATION_SUITES,
  ...KUBERNETES_SUITES,
  ...HOST_SUITES,
  soak: {
    module: "test/soak/suite.ts",
    what: "an hour of load and kills on the packaged programs: no loss, no growth; --minutes N",
    inCi: false,
  },
  bench: {
    module: "bench/suite.ts",
    what: "short benchmark; at full size, fails when CPU per operation got worse than recorded",
    inCi: true,
  },
};
