/** Turns what the members report into the text of `skeinctl migrate plan`. */

/** The etcd releases that can run in one cluster with Skein. */
const ROLLING_VERSIONS: readonly string[] = ["3.6", "3.7"];
/** With fewer members, stopping one loses the quorum. */
const ROLLING_MEMBERS_MIN = 3;

/** What one voting member reports about itself. */
export interface MemberFacts {
  readonly name: string;
  readonly version: string;
  /** Follows the cluster version. Empty before etcd 3.6. */
  readonly storageVersion: string;
  readonly isLeader: boolean;
  readonly isDowngrading: boolean;
  /** Alarms, and the lack of a leader. */
  readonly errors: readonly string[];
  /** The enabled Skein features; null if the member runs etcd. */
  readonly features: readonly string[] | null;
}

const majorMinor = (version: string): string => version.split(".", 2).join(".");

/**
 * The plan for both directions. A string in `reports` says why a member could not be inspected.
 * `isBlocked` is true if no member should be replaced yet.
 */
export function migrationPlan(reports: readonly (MemberFacts | string)[]): {
  text: string;
  isBlocked: boolean;
} {
  // The leader comes last, so that leadership changes only once.
  const members = reports
    .filter((report) => typeof report !== "string")
    .toSorted((a, b) => Number(a.isLeader) - Number(b.isLeader) || (a.name < b.name ? -1 : 1));
  const blockers = new Set(
    reports.flatMap((report) => (typeof report === "string" ? [report] : blockersOf(report))),
  );
  const etcds = members.filter(({ features }) => features === null);
  const warning = "The cluster is unavailable while a member restarts: it has fewer than three.";
  const sections = [
    section("Members", members.map(describe)),
    section("Blockers", [...blockers]),
    section("Warnings", reports.length < ROLLING_MEMBERS_MIN ? [warning] : []),
    section("To Skein", numbered(replacements(etcds, "skein"))),
    section("Back to etcd", numbered(stepsBack(members))),
  ];
  return { text: sections.join("\n"), isBlocked: blockers.size > 0 };
}

function describe({ name, version, features, isLeader }: MemberFacts): string {
  return `${name}: ${features === null ? `etcd ${version}` : "Skein"}${isLeader ? ", leader" : ""}`;
}

function blockersOf({ name, version, errors, isDowngrading }: MemberFacts): string[] {
  const blockers = errors.map(
    (error) => `The cluster reports "${error.trim()}". Resolve it first.`,
  );
  if (!ROLLING_VERSIONS.includes(majorMinor(version))) {
    blockers.push(`${name} runs etcd ${version}. Move it to etcd 3.6 or 3.7 first.`);
  }
  if (isDowngrading)
    blockers.push("A downgrade is enabled. Finish it, or run: skeinctl downgrade cancel");
  return blockers;
}

function stepsBack(members: readonly MemberFacts[]): string[] {
  const features = new Set(members.flatMap((member) => member.features ?? []));
  const isLatest = members.some(({ storageVersion }) => majorMinor(storageVersion) === "3.7");
  return [
    ...[...features].map(
      (name) => `etcd cannot run with this feature: skeinctl feature disable ${name}`,
    ),
    ...replacements(members, isLatest ? "etcd 3.7" : "etcd 3.6"),
  ];
}

function replacements(members: readonly MemberFacts[], program: string): string[] {
  if (members.length === 0) return [];
  return [
    "Save a backup: skeinctl snapshot save backup.db",
    ...members.flatMap(({ name }) => [
      `Stop ${name} with SIGTERM. Start ${program} with the same etcd flags and data directory.`,
      "Wait until this succeeds: skeinctl endpoint health --cluster",
    ]),
    "Compare the hashes at one revision: skeinctl endpoint hashkv --cluster --rev REVISION",
  ];
}

function numbered(steps: readonly string[]): string[] {
  return steps.map((step, at) => `${at + 1}. ${step}`);
}

function section(title: string, lines: readonly string[]): string {
  return lines.length === 0 ? `${title}: none\n` : `${title}:\n  ${lines.join("\n  ")}\n`;
}
