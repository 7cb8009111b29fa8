/** Turns what the members report into the text of `skeinctl migrate plan`. */

import { trimAscii } from "../../../base/text.ts";
import type { FlagReport } from "../../server/flags/report.ts";
import { EMULATED_VERSION } from "../../../base/etcd-version.ts";
import {
  hasV2Store,
  isBefore,
  type Obstacle,
  oldestPeerVersion,
  peerObstacle,
  permissionObstacle,
  releaseObstacle,
  v2DataObstacle,
} from "../../../base/old-etcd.ts";

/** With fewer members, stopping one loses the quorum. */
const ROLLING_MEMBERS_MIN = 3;
/** The first start writes a snapshot, and the second one forgets the entries before it. */
const DROP_ENTRIES =
  "Restart each member twice with --snapshot-count=1. Otherwise a member that you add later " +
  "gets Skein's log entries, which this etcd cannot apply.";

const V2_PROXY_STEP =
  "etcd does not serve Skein's v2 keys, so v2 clients would lose their keys and locks. Move " +
  "those clients to skein v2-proxy, and run all members without --enable-v2.";

/** See etcd-io/etcd, pull request 22386. Restarted members of etcd 3.5 differ in the same way. */
const ALARM_WARNING =
  "etcd 3.5 checks no permissions during an alarm, so its members can then apply what Skein " +
  "refuses. Stay well below the quota until all members run the same program.";

const V2_WARNING =
  "Skein refuses data of the v2 API. Only a check with --data-dir finds all of it.";

/** What one voting member reports about itself. */
export interface MemberFacts {
  readonly name: string;
  readonly version: string;
  /** Follows the cluster version. Empty before etcd 3.6. */
  readonly storageVersion: string;
  readonly isLeader: boolean;
  readonly isDowngrading: boolean;
  readonly hasAuth: boolean;
  /** Counts the changes of users and roles; null if the member cannot tell it. */
  readonly authRevision: number | null;
  /** Alarms, and the lack of a leader. */
  readonly errors: readonly string[];
  /** The enabled Skein features; null if the member runs etcd. */
  readonly features: readonly string[] | null;
  /** The paths that an etcd with a v2 store lists through its v2 API; null if that API is off. */
  readonly v2Paths: readonly string[] | null;
  /** Whether the member serves Skein's v2 keys, or only stores some. Null if it does neither. */
  readonly ownV2: "served" | "stored" | null;
}

/** What a check of one member's data directory has found. */
export interface DirectoryReport {
  readonly path: string;
  readonly obstacle: Obstacle | null;
}

/**
 * The release of etcd, such as `3.6`, in a version or in the tag of an image. Null if there is
 * none, or if Skein does not know the data of that release.
 */
export function etcdReleaseIn(text: string): string | null {
  const release = /(?:^|:)v?(\d+\.\d+)(?:\.\d[\w.-]*)?$/u.exec(text)?.[1];
  if (release === undefined || isBefore(EMULATED_VERSION, release)) return null;
  return releaseObstacle("", release) === null ? release : null;
}

const majorMinor = (version: string): string => version.split(".", 2).join(".");

/**
 * The plan for both directions. A string in `reports` says why a member could not be inspected.
 * `isBlocked` is true if no member should be replaced yet. `directory` is what a check of one
 * data directory has found, and `flags` what a check of one configuration has found. With
 * `backTo`, such as `3.6` or `3.6.4`, whatever keeps that etcd from taking over blocks too.
 */
export function migrationPlan(
  reports: readonly (MemberFacts | string)[],
  directory: DirectoryReport | null = null,
  flags: FlagReport | null = null,
  backTo: string | null = null,
): {
  text: string;
  isBlocked: boolean;
} {
  // The leader comes last, so that leadership changes only once.
  const members = reports
    .filter((report) => typeof report !== "string")
    .toSorted((a, b) => Number(a.isLeader) - Number(b.isLeader) || (a.name < b.name ? -1 : 1));
  const isRolling = members.every(({ version }) => canMix(version));
  const mixes = isRolling && reports.length > 1;
  const blockers = new Set([
    ...reports.flatMap((each) => (typeof each === "string" ? [each] : blockersOf(each, mixes))),
    ...textsOf([directory?.obstacle ?? null, differingUsers(members)]),
  ]);
  if (backTo !== null) {
    for (const blocker of members.flatMap((each) => blockersBack(each, majorMinor(backTo)))) {
      blockers.add(blocker);
    }
  } else if (members.some(({ isDowngrading }) => isDowngrading)) {
    blockers.add("A downgrade is enabled. Finish it, or run: skeinctl downgrade cancel");
  }
  if (flags?.refusal) blockers.add(`Skein would not start with these flags: ${flags.refusal}`);
  const warnings = [...warningsOf(isRolling, reports.length), ...(flags?.warnings ?? [])];
  if (directory === null && members.some(({ version }) => hasV2Store(version))) {
    warnings.push(V2_WARNING);
  }
  const versions = [backTo ?? EMULATED_VERSION, ...members.map(({ version }) => version)];
  const mixesWithAuth = mixes && members.some(({ hasAuth }) => hasAuth);
  if (mixesWithAuth && versions.some((version) => isBefore(version, "3.6")))
    warnings.push(ALARM_WARNING);
  if (backTo !== null && mixesWithAuth) {
    // Without a patch number, the operator may still choose a good one.
    const hasPatch = backTo !== majorMinor(backTo);
    for (const text of textsOf([permissionObstacle(backTo)])) {
      if (hasPatch) blockers.add(text);
      else warnings.push(`Early ${text}`);
    }
  }
  // A v2 proxy may serve these keys already, and then nothing blocks.
  if (backTo !== null && members.some(usesOwnV2) && !blockers.has(V2_PROXY_STEP)) {
    warnings.push(V2_PROXY_STEP);
  }
  const etcds = members.filter(({ features }) => features === null);
  const passed = [
    ...(directory?.obstacle === null
      ? [`${directory.path} has no v2 data that Skein refuses.`]
      : []),
    ...(flags !== null && !flags.refusal ? ["Skein accepts these flags."] : []),
  ];
  const checks = checksOf(etcds, directory !== null, flags !== null);
  const sections = [
    section("Members", members.map(describe)),
    ...(passed.length > 0 ? [section("Checked", passed)] : []),
    section("Blockers", [...blockers]),
    section("Warnings", warnings),
    section("To Skein", numbered([...checks, ...replacements(etcds, "skein", isRolling)])),
    section("Back to etcd", numbered(stepsBack(members, backTo && majorMinor(backTo)))),
  ];
  return { text: sections.join("\n"), isBlocked: blockers.size > 0 };
}

function describe({ name, version, features, isLeader }: MemberFacts): string {
  return `${name}: ${features === null ? `etcd ${version}` : "Skein"}${isLeader ? ", leader" : ""}`;
}

/** The hashes of the keys do not cover users and roles, and releases refuse different changes. */
function differingUsers(members: readonly MemberFacts[]): Obstacle | null {
  const known = members.filter(({ authRevision }) => authRevision !== null);
  if (known.every(({ authRevision }) => authRevision === known[0]!.authRevision)) return null;
  const revisions = known.map(({ name, authRevision }) => `${name} ${authRevision}`).join(", ");
  return {
    message: `The members differ in their auth revision (${revisions}), which loses writes`,
    remedy:
      "If no user or role is being changed, compare the members' keys, and replace those " +
      "that differ from the member that you trust.",
  };
}

function usesOwnV2({ ownV2 }: MemberFacts): boolean {
  return ownV2 !== null;
}

function canMix(version: string): boolean {
  return !isBefore(version, oldestPeerVersion(false));
}

function textsOf(obstacles: readonly (Obstacle | null)[]): string[] {
  return obstacles.flatMap((each) => (each === null ? [] : [`${each.message}. ${each.remedy}`]));
}

function warningsOf(isRolling: boolean, count: number): string[] {
  const warnings: string[] = [];
  if (!isRolling) {
    warnings.push("The cluster is unavailable during the move: its etcd cannot peer with Skein.");
  } else if (count < ROLLING_MEMBERS_MIN) {
    warnings.push("The cluster is unavailable while a member restarts: it has fewer than three.");
  }
  return warnings;
}

/** The checks that are left, if the directory or the flags of one member have been given. */
function checksOf(
  members: readonly MemberFacts[],
  hasDirectory: boolean,
  hasFlags: boolean,
): string[] {
  if (members.length === 0) return [];
  const ofOthers = (what: string, count: number): string[] =>
    count > 1 ? [`Check the ${what} of the other members in the same way.`] : [];
  const flags = ["Check the flags of each member: skeinctl migrate plan -- etcd FLAGS"];
  const files = members
    .filter(({ version }) => hasV2Store(version))
    .map(({ name }) => `Check the files on ${name}'s host: skeinctl migrate plan --data-dir DIR`);
  return [
    ...(hasFlags ? ofOthers("flags", members.length) : flags),
    ...(hasDirectory ? ofOthers("files", files.length) : files),
  ];
}

/** `mixes` is true if the member will run beside Skein members that have the same flags. */
function blockersOf(facts: MemberFacts, mixes: boolean): string[] {
  const { name, version, errors, v2Paths } = facts;
  const blockers = errors.map(
    (error) => `The cluster reports "${trimAscii(error)}". Resolve it first.`,
  );
  const obstacles = [
    releaseObstacle(name, version),
    v2Paths !== null && v2Paths.length > 0 ? v2DataObstacle("The cluster", v2Paths) : null,
    mixes ? peerObstacle(name, version, v2Paths !== null) : null,
    mixes && facts.hasAuth ? permissionObstacle(version) : null,
  ];
  blockers.push(...textsOf(obstacles));
  if (isBefore(EMULATED_VERSION, version)) {
    blockers.push(`${name} runs etcd ${version}. Move it to etcd 3.6 or 3.7 first.`);
  }
  return blockers;
}

/** The release of etcd whose format the member's data has. */
function releaseOf({ storageVersion, version }: MemberFacts): string {
  return majorMinor(storageVersion || version);
}

/** The release that comes `count` minor releases after `release`. */
function releaseAfter(release: string, count: number): string {
  const [major, minor] = release.split(".").map(Number);
  return `${major}.${minor + count}`;
}

function disableStep(feature: string): string {
  return `etcd cannot run with this feature: skeinctl feature disable ${feature}`;
}

/** etcd takes over the data of its own release, and of the release before it. */
function blockersBack(facts: MemberFacts, target: string): string[] {
  const blockers = (facts.features ?? []).map(disableStep);
  if (facts.ownV2 === "served") blockers.push(V2_PROXY_STEP);
  const release = releaseOf(facts);
  const refusal = `etcd ${target} cannot take over data of version ${release}.`;
  const next = releaseAfter(release, 1);
  if (isBefore(next, target)) {
    blockers.push(`${refusal} Give all members --max-cluster-version=${next} first.`);
  }
  if (isBefore(target, release)) blockers.push(`${refusal} ${downgradeStep(facts)}`);
  return blockers;
}

/** A member can lower its data only to the release before its own. */
function downgradeStep(facts: MemberFacts): string {
  const release = releaseOf(facts);
  if (release !== majorMinor(facts.version)) {
    return `Go back to etcd ${release}, and downgrade from there.`;
  }
  if (facts.isDowngrading) return `Wait until ${facts.name} is ready for the enabled downgrade.`;
  return `Run: skeinctl downgrade enable ${releaseAfter(release, -1)}`;
}

function stepsBack(members: readonly MemberFacts[], backTo: string | null): string[] {
  const features = new Set(members.flatMap((member) => member.features ?? []));
  const oldest = members
    .map(releaseOf)
    .reduce((a, b) => (isBefore(a, b) ? a : b), majorMinor(EMULATED_VERSION));
  const release = backTo ?? oldest;
  return [
    ...[...features].map(disableStep),
    ...(members.some(usesOwnV2) ? [V2_PROXY_STEP] : []),
    ...replacements(members, `etcd ${release}`, canMix(release)),
    ...(canMix(release) ? [] : [DROP_ENTRIES]),
  ];
}

function replacements(
  members: readonly MemberFacts[],
  program: string,
  isRolling: boolean,
): string[] {
  if (members.length === 0) return [];
  const names = members.map(({ name }) => name);
  const start = `Start ${program} with the same etcd flags and data directory`;
  const swaps = isRolling
    ? names.map((name) => `Stop ${name} with SIGTERM. ${start}.`)
    : [`Stop the clients, and then all of ${names.join(", ")} with SIGTERM. ${start} on each.`];
  return [
    "Save a backup: skeinctl snapshot save backup.db",
    ...swaps.flatMap((swap) => [
      swap,
      "Wait until this succeeds: skeinctl endpoint health --cluster",
    ]),
    "Compare the hashes at one revision: skeinctl endpoint hashkv --cluster --rev REVISION",
    "Compare the users and roles: skeinctl migrate plan",
  ];
}

function numbered(steps: readonly string[]): string[] {
  return steps.map((step, at) => `${at + 1}. ${step}`);
}

function section(title: string, lines: readonly string[]): string {
  return lines.length === 0 ? `${title}: none\n` : `${title}:\n  ${lines.join("\n  ")}\n`;
}
