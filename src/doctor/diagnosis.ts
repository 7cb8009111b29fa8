// From facts to findings. skeinctl and the console both call this, and it does no I/O.

import { backupFindings } from "./backup.ts";
import { uncompared } from "./compare/rules.ts";
import {
  alarmed,
  type Database,
  databasesOf,
  type Facts,
  isLeaderless,
  isRunning,
  memberToSurvey,
  revisionOf,
} from "./facts.ts";
import { memberFindings } from "./member-rules.ts";
import { refusedPrefixesOf } from "./prefix-rules.ts";
import { spaceFindings, type Storage, uncheckedOfSpace } from "./space-rules.ts";
import type { Space } from "./space/tally.ts";
import { withoutLeader } from "./steps.ts";
import { critical, type Finding, FINDINGS, type Unchecked } from "./texts.ts";

/** The result of an examination. */
export interface Diagnosis {
  /** The worst first. */
  readonly findings: readonly Finding[];
  readonly unchecked: readonly Unchecked[];
}

/** What is known about a snapshot file. The name of its database is its path. */
export interface ExaminedFile {
  readonly diagnosis: Diagnosis;
  readonly facts: null;
  readonly database: Database & { readonly name: string };
  readonly space: Space;
}

/** By severity, and then in the order of the table of texts. */
function worstFirst(findings: readonly Finding[]): Finding[] {
  const ids = Object.keys(FINDINGS);
  return findings.toSorted(
    (a, b) => a.severity.localeCompare(b.severity) || ids.indexOf(a.id) - ids.indexOf(b.id),
  );
}

/** Judges a cluster. A string in the place of the space says why it was not measured. */
export function diagnose(facts: Facts, measured: Space | string): Diagnosis {
  const space = typeof measured === "string" ? null : measured;
  const storage: Storage = {
    databases: databasesOf(facts),
    endpoint: memberToSurvey(facts)?.endpoint ?? "",
    isSharded: facts.spareReplicas !== null,
    hasAlarm: alarmed(facts, "NOSPACE").length > 0,
    refusedPrefixes: refusedPrefixesOf(facts),
    revision: revisionOf(facts),
    uncompactedMs: uncompactedMs(facts, space),
    space,
  };
  const findings = memberFindings(facts);
  const unchecked = [...uncheckedOfMembers(facts), ...uncompared(facts)];
  const { backup } = facts;
  if (typeof backup === "string") unchecked.push({ id: "backup", values: { error: backup } });
  else if (backup !== null) findings.push(...backupFindings(backup, facts.nowMs));
  if (typeof measured === "string") unchecked.push({ id: "space", values: { error: measured } });
  else if (!measured.coverage.hasAllKeys) unchecked.push({ id: "some-keys", values: {} });
  if (storage.databases.length > 0) {
    findings.push(...spaceFindings(storage));
    unchecked.push(...uncheckedOfSpace(storage));
  }
  const fitting = isLeaderless(facts)
    ? findings.map((each) => withoutLeader(each, facts))
    : findings;
  return { findings: worstFirst(fitting), unchecked };
}

/** The time since the last compaction, or the least age of a store that never had one. */
function uncompactedMs({ members, nowMs }: Facts, space: Space | null): number {
  const vitals = members.flatMap((member) => member.vitals ?? []);
  if (space?.coverage.oldestRevision === 1) {
    return nowMs - Math.min(nowMs, ...vitals.map(({ startedAtMs }) => startedAtMs || nowMs));
  }
  const lastMs = Math.max(0, ...vitals.map(({ compactedAtMs }) => compactedAtMs));
  return lastMs > 0 ? nowMs - lastMs : 0;
}

function uncheckedOfMembers(facts: Facts): Unchecked[] {
  const unchecked: Unchecked[] = [];
  const note = (id: Unchecked["id"], subjects: readonly { name: string }[], error = ""): void => {
    const names = subjects.map(({ name }) => name).join(", ");
    if (names !== "") unchecked.push({ id, values: { names, error } });
  };
  const { members, listError } = facts;
  const stateless = members.filter((each) => each.state === null && isRunning(facts, each));
  const unmeasured = members.filter(({ contact, vitals }) => contact === "answers" && !vitals);
  const unlimited = databasesOf(facts).filter(({ quotaBytes }) => quotaBytes === 0);
  const unread = facts.unreadCertificates.map((name) => ({ name }));
  if (listError !== "") note("members", members, listError);
  note("status", stateless, stateless[0]?.error);
  const silent = facts.silentEndpoints.map((name) => ({ name }));
  note("status", silent, "no member is known to be there, and nothing answers");
  note("metrics", unmeasured);
  note("quota", unlimited);
  note("certificates", unread);
  if (facts.extensionsError !== "") note("extensions", members, facts.extensionsError);
  return unchecked;
}

/**
 * Judges a snapshot file with these alarms. The cluster has moved on since, and the flags may not
 * lead to it. So the next command is to examine the cluster, and never one that changes it.
 */
export function diagnoseFile(
  database: Database & { readonly name: string },
  alarms: readonly string[],
  space: Space,
): Diagnosis {
  const storage: Storage = {
    databases: [database],
    endpoint: "",
    isSharded: false,
    hasAlarm: alarms.includes("NOSPACE"),
    refusedPrefixes: [],
    revision: space.coverage.revision,
    uncompactedMs: 0,
    space,
  };
  const findings = spaceFindings(storage);
  if (alarms.includes("CORRUPT")) findings.push(critical("corrupt-cluster", {}));
  return {
    findings: worstFirst(findings).map((each) => ({ ...each, steps: [{ words: ["doctor"] }] })),
    unchecked: [{ id: "file", values: {} }, ...uncheckedOfSpace(storage)],
  };
}
