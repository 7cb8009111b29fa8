// Everything that the doctor says. The console translates these templates.

const REPLACE_MEMBER = `Its clients can get wrong answers. Save its data, which may have \
writes that no other member has. Then remove it with the last line, keep its directory, and \
add a new member.`;

/** The title and the advice of each finding. */
export const FINDINGS = {
  "no-answer": [
    "No member answers: {error}",
    "Check that the members run, and that the endpoints and certificates are right.",
  ],
  "no-quorum": [
    "The cluster has no leader, and takes no writes",
    "A majority of the members must run and reach each other. Start them with their data.",
  ],
  "cut-off": [
    "No leader is known to {names}. The other members may have one, and take writes",
    `Examine the other members from their own machines. If they have stopped, start them with \
their data. Never force a new cluster while they may be running.`,
  ],
  "quorum-unstarted": [
    "Member {name} has never started, and the quorum needs it",
    `Start it with --initial-cluster-state=existing. It cannot be removed without a quorum. To \
give it up, restart the only other voter once with --force-new-cluster.`,
  ],
  "other-cluster": [
    "{endpoints} belongs to another cluster",
    "Clients with these endpoints see two different stores. Correct their endpoints.",
  ],
  "mixed-cluster-ids": [
    "The members have different cluster ids, and refuse each other: {ids}",
    `They were restored from different snapshots or with different bumps, or created with \
different flags. Each may have writes that the others lack, so keep all data directories. Restore \
all members from one snapshot, with the same flags. To keep a majority that serves instead, move \
the other members' directories aside, and start them with --rejoin.`,
  ],
  "split-cluster": [
    "The members at {endpoints} have one cluster id, but are not one cluster",
    `One was removed, started with --force-new-cluster, or formed a cluster of its own. Each side \
may have writes that the other lacks. Compare their member lists. Stop the side that you give up, \
and keep its data directories.`,
  ],
  corrupt: [
    "Alarm CORRUPT: the data of {name} differs from that of the others",
    "Compare the hashes. Remove the member that differs, keep its directory, and disarm the alarm.",
  ],
  "corrupt-cluster": [
    "Alarm CORRUPT: the members disagree, and it is not known which is right",
    "Keep every data directory, and read the members' logs before you disarm the alarm.",
  ],
  "likely-loss": [
    "The database of {name} has probably lost keys",
    `At startup it made the copy {copy}. Run this on that machine, with the member's flag for an \
encryption key if it has one. If other members have the keys, replace this member instead. To \
dismiss the doubt, move the copy out of the data directory.`,
  ],
  diverged: [
    `The data of {name} differs from the majority's: it lacks {revisions} or more revisions at \
the same log index`,
    REPLACE_MEMBER,
  ],
  "diverged-hash": [
    "The data of {name} differs from the majority's: it has another hash at revision {revision}",
    REPLACE_MEMBER,
  ],
  "diverged-ahead": [
    `The data of {name} differs from the majority's: it has {revisions} or more revisions that \
they lack at the same log index`,
    `It may have the only copy of some writes. Save the data of every member, and remove none \
before you have compared the copies.`,
  ],
  "diverged-cluster": [
    "The data of {names} differs, and the doctor cannot tell which is right",
    `Any of them may have the only copy of some writes. Save the data of every member, and remove \
none before you have compared the copies.`,
  ],
  "no-space": [
    "Alarm NOSPACE: the cluster refuses writes",
    "Discard the history, shrink the files, and then disarm the alarm.",
  ],
  "file-damaged": [
    "The file is damaged: {error}",
    "Keys may be missing, outdated or wrongly present. The sizes count only what is intact.",
  ],
  refusing: ["Unhealthy: {name}", "{reason}"],
  federation: ["The federation has a problem", "{reason}"],
  "member-down": [
    "{name} is down. Further failures that the cluster can take: {spare}",
    "Start it again. Only if its data is lost, replace it: run the last line without the #.",
  ],
  "member-silent": [
    "{name} does not answer: {error}",
    `If it hangs, stop it, so that its clients move on. Check its disk and the network, and \
start it again.`,
  ],
  "member-unstarted": [
    "Member {name} was added, but has never started",
    "Start it with --initial-cluster-state=existing, or remove it while there is a leader.",
  ],
  "member-unjoined": [
    "{name} is one of the first members, but has never joined this cluster",
    `If it runs or has data, it may belong to an earlier cluster or come from another snapshot, \
and have the only copy of your keys. Keep its directory, and run the doctor with its endpoint too \
before you write here. Otherwise start it.`,
  ],
  "member-stuck": [
    "{name} runs, but serves no current reads: {error}",
    `Check its disk, and its connections to the peer URLs of the other members. If they are a \
healthy majority, stop it meanwhile, so that its clients move on.`,
  ],
  "member-lagging": [
    "{name} is {entries} entries behind",
    "If it does not catch up, check its disk, its CPU and its network.",
  ],
  "two-voters": [
    "The cluster has two voters, and stops if either fails",
    "Add a third member as a learner, and promote it. member provision does both.",
  ],
  "key-reload": [
    "{name} could not reload its encryption keys, so its next start may fail",
    "Its log names the cause. Put the earlier keys back after the new one, and send it SIGHUP.",
  ],
  "unsafe-mix": [
    "etcd {versions} checks permissions differently from Skein, so this cluster can lose writes",
    "Replace the remaining etcd members now, with Skein or with etcd's newest patch release.",
  ],
  "mixed-versions": [
    "The members run different versions: {versions}",
    "Finish the upgrade or the migration, one member at a time.",
  ],
  "prefix-quota": [
    "Puts to {prefix} are refused: it holds {size}, and one prefix may hold {limit} now",
    `The limit keeps space for the other prefixes. Stop the program that writes there. Delete \
the keys that you do not need, in rounds if little is free; a line with # deletes all of them. \
Only a compaction frees deleted keys and old versions, so run the doctor again after each round. \
If you need all keys, raise --quota-backend-bytes.`,
  ],
  quota: [
    "The database of {name} has {percent}% of its quota: {size} of {quota}",
    "Writes may stop at 100%. Discard the history, and shrink the files.",
  ],
  "no-compaction": [
    "No recent compaction: {revisions} revisions keep about {size} of history",
    "Discard the history. Unless Kubernetes compacts, set --auto-compaction-retention=1h.",
  ],
  "fast-history": [
    "About {size} of history has built up in {revisions} revisions",
    "Slow down the busiest writer, or compact more often. To free space now, discard the history.",
  ],
  fragmentation: [
    "{percent}% of the database of {name} is free space: {size}",
    "Shrink the files. An etcd member pauses while it is defragmented.",
  ],
  "backup-overdue": [
    "The backup to {target} is overdue: it last reported success at {time}",
    `Check that skein backup runs; its log says why it fails. If you have retired this backup on \
purpose, delete its status key: run the last line without the #.`,
  ],
  "slow-disk": [
    "The disk of {name} is slow: a sync takes {median} ms, and 1% take over {p99} ms",
    "Give the data directory an SSD that nothing else writes to. A slow member should not lead.",
  ],
  "stalled-disk": [
    "The disk of {name} is very slow: one operation has been running for {waited} ms",
    "Look for other users of the disk, and for errors of the device in the kernel's log.",
  ],
  "io-threads": [
    "The main thread of {name} is busy with connections, TLS handshakes or long lists",
    "Check that all members are healthy. Then restart this one with --io-threads={threads}.",
  ],
  "slow-peer": [
    "A round trip from {name} to {peer} takes {median} ms, and 1% take over {p99} ms",
    "Check the network between the two hosts, and the load of their CPUs.",
  ],
  "certificate-expired": [
    "The {use} certificate {subject} of {place} expired on {date}",
    "Renew it, and replace the file on its host. etcd needs a restart only for a new CA.",
  ],
  "certificate-expiring": [
    "The {use} certificate {subject} of {place} expires on {date}",
    "Renew it, and replace the file on its host. etcd needs a restart only for a new CA.",
  ],
} as const;

/**
 * The advice of `no-space` and `quota`, if it is not known to be history that fills the file.
 * `resource` is the advice of `prefix-quota` for a resource of Kubernetes.
 */
export const CAUSES = {
  live: `Live keys need about {live}, and the largest part is {largest} with about {largestSize}. \
A compaction cannot free enough. Delete keys or raise --quota-backend-bytes, and run the doctor \
again.`,
  free: "Free space fills the file. Shrink the files.",
  past: "The database is below its quota again. Disarm the alarm.",
  resource: `The limit keeps space for the other resources. Stop the controller that writes \
there, and delete its objects with kubectl. Kubernetes' own compaction frees their space within \
ten minutes. While little is free, objects with finalizers cannot be deleted: delete the others \
first, and try again after a compaction. If none can be deleted, raise --quota-backend-bytes.`,
  unknown: `It is not known what fills the file; skeinctl doctor --exact finds out. You can \
discard the history and shrink the files, but that does not help if live keys fill it.`,
} as const;

/** What the doctor could not check. */
export const UNCHECKED = {
  members: "the other members, because there is no member list: {error}",
  status: "the state of {names}: {error}",
  metrics: "disk and peer latency of {names}: no metrics (see skeinctl doctor --metrics-urls)",
  quota: "the quota of {names}, which this etcd has only in its metrics",
  certificates: "the certificates of {names}",
  extensions: "shards and standby clusters: {error}",
  backup: "whether a backup is overdue: {error}",
  revisions: "the exact revision of {names}, which was not seen at the log index of another member",
  hashes: "the hashes of the members' data: {error}",
  "hashes-untried": "the hashes of the members' data (see skeinctl doctor)",
  "learner-hashes": "the hash of {names}, because a learner gives none",
  compaction: `whether compactions are set up, because the cluster may be too new to have had one`,
  values: `the values of {keys} keys, whose sizes are estimated from samples. A few large \
values among them can be missing from the tables, and be part of the {size} of other space \
(see skeinctl doctor --exact)`,
  space: "space, writers and compaction: {error}",
  "some-keys": "the keys that this user may not read",
  "deleted-keys":
    "about {size} that no key explains, probably deleted keys (see skeinctl doctor --snapshot)",
  file: "members, latency, certificates and the quota, which are not in a file",
} as const;

/** What fills the `{names}` of a template. Each front end formats sizes in its own way. */
export type Values = Readonly<Record<string, string | number | { readonly bytes: number }>>;

/** A command of skeinctl, or of `program`. */
export interface Step {
  readonly program?: string;
  readonly words: readonly string[];
  /** Global flags of skeinctl that replace those of the user. */
  readonly flags?: Readonly<Record<string, string>>;
  /** It is safe only if the step before it has succeeded. */
  readonly needsPrevious?: boolean;
  /** A person must decide on it, so its line is a comment, which does nothing when it is pasted. */
  readonly needsDecision?: boolean;
}

/** Something that an operator should act on. */
export interface Finding {
  readonly id: keyof typeof FINDINGS;
  readonly severity: "critical" | "warning";
  readonly values: Values;
  readonly steps: readonly Step[];
  /** It replaces the advice. The title stays, so it can be printed before the keys are read. */
  readonly cause?: keyof typeof CAUSES;
}

/** The template of a finding's advice. */
export function adviceOf({ id, cause }: Finding) {
  return cause === undefined ? FINDINGS[id][1] : CAUSES[cause];
}

/** A check that was left out. */
export interface Unchecked {
  readonly id: keyof typeof UNCHECKED;
  readonly values: Values;
}

/** A finding that stops the cluster, or soon will. */
export function critical(id: Finding["id"], values: Values, ...steps: Step[]): Finding {
  return { id, severity: "critical", values, steps };
}

/** A finding that leaves time to act. */
export function warning(id: Finding["id"], values: Values, ...steps: Step[]): Finding {
  return { id, severity: "warning", values, steps };
}

/** Fills in a template. */
export function filled(template: string, values: Values, size: (bytes: number) => string): string {
  return template.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = values[name]!;
    if (typeof value === "object") return size(value.bytes);
    return typeof value === "number" ? Math.round(value).toLocaleString("en") : value;
  });
}
