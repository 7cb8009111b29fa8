// The findings about members, their disks, their network and their certificates.

import { hasOwnWrites, isRefusal } from "./compare/revisions.ts";
import { divergence } from "./compare/rules.ts";
import {
  alarmed,
  type CertificateFacts,
  type ExaminedMember,
  type Facts,
  failuresTolerated,
  hasLeader,
  isHeard,
  isLeaderless,
  isRunning,
  isHungDisk,
  spareOf,
} from "./facts.ts";
import { at, othersThan, statusTable } from "./steps.ts";
import { critical, type Finding, type Step, warning } from "./texts.ts";
import type { Durations, Latency } from "./vitals.ts";

/** The lag from which a member is reported. A short pause under a light load stays below it. */
const LAG_ENTRIES_MIN = 100;
/**
 * The highest good medians. Those of the disk are a multiple of what etcd recommends, which many
 * cloud disks miss without harm. That of a round trip is half of the default heartbeat interval.
 */
const MEDIAN_MS_MAX = { walSync: 20, commit: 100, peer: 50 } as const;
/** The 99th percentile may be this many times the highest good median. */
const P99_FACTOR = 10;
/** The observations that a median and a 99th percentile need, and those that prove a recovery. */
const COUNT_MIN = { median: 4, p99: 500, recovery: 20 } as const;
/** The first syncs of a member create its files, and say little about its disk. */
const START_SYNCS = 30;
const SHOW_DISK_LOAD = { program: "vmstat", words: ["1", "5"] };
const DAY_MS = 86_400_000;
/** The doctor reports a certificate this long before it expires. A month is time to renew it. */
const EXPIRY_MS = { warning: 30 * DAY_MS, critical: 7 * DAY_MS } as const;
/** kubeadm's names for certificates, by their use or, for a client, by their subject. */
const KUBEADM_NAMES: ReadonlyMap<string, string> = new Map([
  ["server", "etcd-server"],
  ["peer", "etcd-peer"],
  ["kube-etcd-healthcheck-client", "etcd-healthcheck-client"],
  ["kube-apiserver-etcd-client", "apiserver-etcd-client"],
]);

function refusalsOf({ state }: ExaminedMember): string[] {
  return (state?.errors ?? []).filter(isRefusal);
}

/** All findings that are not about space, in no order. */
export function memberFindings(facts: Facts): Finding[] {
  const { members } = facts;
  const certificates = facts.certificates.flatMap((each) => expiry(each, facts));
  const health = at(members, "endpoint", "health");
  const lacksQuorum = isLeaderless(facts);
  if (!lacksQuorum && members.every(({ contact }) => contact !== "answers")) {
    return [critical("no-answer", { error: members[0]!.error }, health), ...certificates];
  }
  // All other advice rests on the member list of one side, which may be the wrong one.
  if (facts.splitEndpoints.length > 0) return [split(facts), ...certificates];
  const mixed = mixedClusterIds(facts);
  if (mixed !== null) return [mixed, ...certificates];
  return [
    ...(lacksQuorum ? [missingLeader(facts)] : []),
    ...members.flatMap((member) =>
      isRunning(facts, member) ? service(member, facts, lacksQuorum) : absence(member, facts),
    ),
    ...corruption(facts),
    ...members.flatMap(likelyLoss),
    ...members.flatMap(failedKeyReload),
    ...divergence(facts),
    ...refusals(facts),
    ...composition(facts),
    ...members.flatMap((member) => slowDisk(member, facts)),
    ...members.flatMap((member) => missingThreads(member, facts)),
    ...slowPeers(facts),
    ...certificates,
  ];
}

function split({ splitEndpoints }: Facts): Finding {
  const lists = splitEndpoints.map((endpoints) => {
    return { words: ["member", "list", "--consistency=s"], flags: { endpoints } };
  });
  return critical("split-cluster", { endpoints: splitEndpoints.join(", ") }, ...lists);
}

/** A member with another cluster id than its peers never finds a leader, as after a bad restore. */
function mixedClusterIds({ members, clusterId }: Facts): Finding | null {
  const known = members.flatMap(({ name, vitals }) =>
    vitals?.clusterId ? [{ name, id: vitals.clusterId }] : [],
  );
  if (known.every(({ id }) => id === (clusterId || known[0]!.id))) return null;
  const ids = known.map(({ name, id }) => `${name}=${id}`).join(", ");
  return critical("mixed-cluster-ids", { ids }, at(members, "endpoint", "health"));
}

/** The cluster has no leader only if the voters that did not say so are too few to elect one. */
function missingLeader({ members, listError }: Facts): Finding {
  const health = at(members, "endpoint", "health");
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unheard = voters.filter((each) => hasLeader(each) === undefined);
  if (listError === "" && spareOf(unheard.length, voters.length) < 0) {
    return critical("no-quorum", {}, health);
  }
  const names = members.filter((each) => hasLeader(each) === false).map(({ name }) => name);
  return critical("cut-off", { names: names.join(", ") }, health);
}

function absence(member: ExaminedMember, facts: Facts): Finding[] {
  const { id, name, error, isLearner } = member;
  const spare = failuresTolerated(facts) ?? 0;
  const finding = spare === 0 && !isLearner ? critical : warning;
  const others = othersThan(member, facts).slice(0, 1);
  const remove = at(others, "member", "remove", id);
  const health = at([member], "endpoint", "health");
  // An added member has no name before its start. The first members have theirs from the flags.
  if (member.endpoint === "" && name !== id) {
    return [finding("member-unjoined", { name }, at(others, "member", "list"))];
  }
  if (member.endpoint === "") {
    // Of two voters, each has every committed write. So the other one can go on alone.
    const isNeeded = !isLearner && facts.members.filter((each) => !each.isLearner).length === 2;
    if (isNeeded) return [critical("quorum-unstarted", { name }, statusTable(facts))];
    return [finding("member-unstarted", { name }, remove)];
  }
  // Only the cluster's own word justifies a removal, and a removal needs a quorum.
  const isDown = member.contact === "unreachable" && isHeard(facts, member) === false;
  if (!isDown || others.length === 0 || facts.listError !== "") {
    return [finding("member-silent", { name, error }, health)];
  }
  return [finding("member-down", { name, spare }, health, ...replacement(member, others, facts))];
}

/** The folder of `skeinutl init`, which the name of its CA reveals; null for another cluster. */
function clusterFolder({ certificates }: Facts): string | null {
  const ca = certificates.find(
    (each) => each.isFile && each.subject.startsWith("Skein client CA "),
  );
  return ca === undefined ? null : ca.place.replace(/[^/]*\/+ca\.crt$/, "") || ".";
}

/** Removes `member` and adds a learner: in one command if there is a folder, or else in two. */
function replacement(member: ExaminedMember, others: ExaminedMember[], facts: Facts): Step[] {
  const { id, name, endpoint, peerUrls, isLearner } = member;
  // A provisioned member promotes itself, which a read replica must not do.
  if (clusterFolder(facts) !== null && !isLearner) {
    const address = `${endpoint.replace("https://", "")}:${peerUrls[0]!.split(":").at(-1)}`;
    const words = ["member", "provision", `${name}=${address}`, `--replace=${id}`];
    return [{ ...at(others, ...words), needsDecision: true }];
  }
  const add = at(others, "member", "add", name, `--peer-urls=${peerUrls.join(",")}`, "--learner");
  return [
    { ...at(others, "member", "remove", id), needsDecision: true },
    { ...add, needsPrevious: true },
  ];
}

function service(member: ExaminedMember, facts: Facts, lacksQuorum: boolean): Finding[] {
  const { name, state } = member;
  const error = hasLeader(member) === false ? "it has no leader" : member.readError;
  const isExplained =
    lacksQuorum || refusalsOf(member).length > 0 || alarmed(facts, "CORRUPT").length > 0;
  const entries = state?.lagEntries ?? 0;
  return [
    ...(error === "" || isExplained
      ? []
      : [critical("member-stuck", { name, error }, at([member], "endpoint", "health"))]),
    ...(entries < LAG_ENTRIES_MIN
      ? []
      : [warning("member-lagging", { name, entries }, statusTable(facts))]),
  ];
}

function corruption(facts: Facts): Finding[] {
  const ids = alarmed(facts, "CORRUPT");
  if (ids.length === 0) return [];
  // Skein raises it for the cluster if the member that differs may have the only copy of writes.
  // The refusal then has the remedy.
  const isRefusing = facts.members.flatMap(refusalsOf).length > 0;
  if (ids.includes(facts.clusterId) && isRefusing) return [];
  const named = facts.members.find(({ id }) => ids.length === 1 && id === ids[0]);
  const others = named === undefined ? [] : othersThan(named, facts);
  const hashes = at(facts.members, "endpoint", "hashkv");
  // An etcd leader whose own data is wrong can raise the alarm for a member that is right.
  const isDisputed = divergence(facts).some(
    ({ id, values }) => id === "diverged-ahead" || values["name"] !== named?.name,
  );
  const mayBeRight = facts.members.flatMap(refusalsOf).some(hasOwnWrites);
  // Of two members that differ, either may have the right data.
  if (named === undefined || others.length < 2 || isDisputed || mayBeRight) {
    return [critical("corrupt-cluster", {}, hashes)];
  }
  const remove = { ...at(others, "member", "remove", named.id), needsDecision: true };
  const disarm = { ...at(others, "alarm", "disarm"), needsPrevious: true };
  return [critical("corrupt", { name: named.name }, hashes, remove, disarm)];
}

function likelyLoss({ name, vitals }: ExaminedMember): Finding[] {
  const copy = vitals?.doubtedCopy ?? "";
  if (copy === "") return [];
  const recover = { program: "skeinutl", words: ["recover", "--data-dir", copy, "recovered.db"] };
  return [critical("likely-loss", { name, copy }, recover)];
}

function failedKeyReload(member: ExaminedMember): Finding[] {
  if (member.vitals?.hasKeyReloadFailed !== true) return [];
  return [critical("key-reload", { name: member.name }, at([member], "endpoint", "health"))];
}

function refusals({ members, federation }: Facts): Finding[] {
  const findings = [...new Set(members.flatMap(refusalsOf))].map((reason) => {
    const refusing = members.filter((each) => refusalsOf(each).includes(reason));
    const name = refusing.map((each) => each.name).join(", ");
    if (isHungDisk(reason)) return critical("refusing", { name, reason }, SHOW_DISK_LOAD);
    const words = reason.startsWith("SHARD_") ? ["shard", "status"] : ["endpoint", "health"];
    return critical("refusing", { name, reason }, at(refusing, ...words));
  });
  if (federation !== null && (!federation.isServing || federation.problem !== "")) {
    const reason = federation.problem || "This cluster cannot serve writes.";
    const finding = federation.isServing ? warning : critical;
    findings.push(finding("federation", { reason }, { words: ["federation", "status"] }));
  }
  return findings;
}

/** The distinct programs and versions of the members, such as `etcd 3.6.4`. */
export function versionsOf(facts: Facts): string[] {
  return [...membersByVersion(facts).keys()].sort();
}

function membersByVersion({ members }: Facts): Map<string, ExaminedMember[]> {
  const known = members.filter(({ state }) => state !== null);
  // Only the metrics tell the two programs apart.
  const hasPrograms = known.every(({ vitals }) => vitals !== null);
  return Map.groupBy(known, ({ state, vitals }) => {
    if (!hasPrograms) return state!.version;
    if (!vitals!.isSkein) return `etcd ${state!.version}`;
    const program = vitals!.skeinVersion === "" ? "Skein" : `Skein ${vitals!.skeinVersion}`;
    return `${program} for etcd API ${state!.version}`;
  });
}

function composition(facts: Facts): Finding[] {
  const { members, foreignEndpoints } = facts;
  const findings: Finding[] = [];
  for (const endpoints of foreignEndpoints) {
    const step = { words: ["member", "list"], flags: { endpoints } };
    findings.push(critical("other-cluster", { endpoints }, step));
  }
  const versions = [...membersByVersion(facts)]
    .map(([version, same]) => `${version} (${same.map(({ name }) => name).join(", ")})`)
    .sort();
  if (versions.length > 1) {
    findings.push(warning("mixed-versions", { versions: versions.join(", ") }, statusTable(facts)));
  }
  const unsafe = [...new Set(members.flatMap(({ vitals }) => vitals?.unsafePeers ?? []))];
  if (unsafe.length > 0) {
    findings.push(critical("unsafe-mix", { versions: unsafe.join(", ") }, statusTable(facts)));
  }
  const voters = members.filter(({ isLearner }) => !isLearner);
  if (facts.listError === "" && voters.length === 2) {
    const learner = members.find(({ isLearner, state }) => isLearner && state !== null);
    const words = learner === undefined ? ["list"] : ["promote", learner.id];
    findings.push(warning("two-voters", {}, at(voters, "member", ...words)));
  }
  return findings;
}

/** The durations that are too long, or null. Recent durations take precedence over older ones. */
function slowness({ recent, overall }: Latency, medianMsMax: number): Durations | null {
  const isSlow = ({ count, medianMs, p99Ms }: Durations): boolean =>
    (count >= COUNT_MIN.median && medianMs > medianMsMax) ||
    (count >= COUNT_MIN.p99 && p99Ms > P99_FACTOR * medianMsMax);
  if (isSlow(recent)) return recent;
  return recent.count < COUNT_MIN.recovery && isSlow(overall) ? overall : null;
}

function diskSlowness({ vitals }: ExaminedMember): Durations | null {
  if (vitals === null || vitals.walSync.overall.count < START_SYNCS) return null;
  const { walSync, commit } = MEDIAN_MS_MAX;
  return slowness(vitals.walSync, walSync) ?? slowness(vitals.commit, commit);
}

/**
 * Warns of a member that has been waiting long for its disk. The histograms miss a very slow disk,
 * because it finishes too few syncs during an examination.
 */
function stalledDisk(member: ExaminedMember): Finding[] {
  const waited = Math.round(member.vitals?.diskWaitMs ?? 0);
  if (waited <= P99_FACTOR * MEDIAN_MS_MAX.walSync || refusalsOf(member).length > 0) return [];
  return [warning("stalled-disk", { name: member.name, waited }, SHOW_DISK_LOAD)];
}

function slowDisk(member: ExaminedMember, facts: Facts): Finding[] {
  const slow = diskSlowness(member);
  if (slow === null) return stalledDisk(member);
  const faster = othersThan(member, facts).find((each) => each.vitals && !diskSlowness(each));
  const step =
    member.state?.leader === member.id && faster !== undefined
      ? at([member], "move-leader", faster.id)
      : SHOW_DISK_LOAD;
  const values = { name: member.name, median: slow.medianMs, p99: slow.p99Ms };
  return [warning("slow-disk", values, step)];
}

/** Repeats a member's own advice. Only the member knows its cores, and its load over time. */
function missingThreads({ name, vitals }: ExaminedMember, { members }: Facts): Finding[] {
  const threads = vitals?.advisedIoThreads ?? 0;
  if (threads === 0) return [];
  return [warning("io-threads", { name, threads }, at(members, "endpoint", "health"))];
}

/** Only the slowest link is reported, because one slow member makes many links slow. */
function slowPeers({ members }: Facts): Finding[] {
  const links = members.flatMap(({ name, vitals, readMs }) =>
    members.flatMap((peer) => {
      // The metric remembers one slow probe for minutes. Fast reads at both ends disprove it.
      if (Math.max(readMs ?? Infinity, peer.readMs ?? Infinity) <= MEDIAN_MS_MAX.peer) return [];
      const latency = vitals?.peers[peer.id];
      const slow = latency && slowness(latency, MEDIAN_MS_MAX.peer);
      return slow ? { name, peer, slow } : [];
    }),
  );
  links.sort((a, b) => b.slow.medianMs - a.slow.medianMs);
  return links.slice(0, 1).map(({ name, peer, slow }) => {
    const values = { name, peer: peer.name, median: slow.medianMs, p99: slow.p99Ms };
    // It prints the time of a read at each member, which needs a round trip to a majority.
    return warning("slow-peer", values, at(members, "endpoint", "health"));
  });
}

function expiry(certificate: CertificateFacts, facts: Facts): Finding[] {
  const { nowMs, certificates } = facts;
  const { use, subject, place, expiresAtMs } = certificate;
  const leftMs = expiresAtMs - nowMs;
  if (leftMs > EXPIRY_MS.warning) return [];
  const isKubeadm = certificates.some((each) => /\/kubernetes\/pki\//.test(each.place));
  const kubeadmName = isKubeadm && KUBEADM_NAMES.get(use === "client" ? subject : use);
  const inspect = certificate.isFile
    ? ["x509", "-noout", "-subject", "-issuer", "-enddate", "-in", place]
    : ["s_client", "-showcerts", "-connect", place];
  const folder = use === "CA" ? null : clusterFolder(facts);
  let step = { program: "openssl", words: inspect };
  if (kubeadmName) step = { program: "kubeadm", words: ["certs", "renew", kubeadmName] };
  else if (folder !== null) step = { program: "skeinutl", words: ["renew", folder] };
  const finding = leftMs > EXPIRY_MS.critical ? warning : critical;
  const values = { use, subject, place, date: new Date(expiresAtMs).toISOString().slice(0, 10) };
  return [finding(leftMs < 0 ? "certificate-expired" : "certificate-expiring", values, step)];
}
