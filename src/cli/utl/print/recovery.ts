// The report of `skeinutl recover`, and the commands that follow it.

import { resolve } from "node:path";
import { maskControls } from "../../../base/terminal/escape.ts";
import { quoted } from "../../../base/terminal/shell.ts";
import type { RecoveryReport } from "../../../offline/recover/report.ts";
import { ADVISED_BUMP } from "../../../storage/restore/restored-revisions.ts";

/** Longer lists are complete only in JSON. */
const SHOWN_MAX = 10;
const LABEL_COLUMNS = 16;
const WAL_DIR_WARNING =
  "If the member has a --wal-dir, these commands do not fit: run recover again with that flag.";

/** Where the old member was. */
export interface RestorePlace {
  /** The words that start this tool in the user's shell. */
  readonly tool: readonly string[];
  readonly dataDir: string;
  /** Empty for the default. */
  readonly walDir: string;
  /** False if the data directory has lost its folder `member`. */
  readonly hasMember: boolean;
  /** The flags for encryption keys, with their values. */
  readonly keyFlags: readonly string[];
  /** Makes the cluster token and the names of the new directories unique. */
  readonly suffix: string;
}

/**
 * Shell commands that restore the result, and only then move the old files aside. They leave the
 * directories themselves in place, which may be mount points or have other files.
 */
export function restoreCommands(report: RecoveryReport, place: RestorePlace): string[] {
  const { output, member } = report;
  if (output === null) return [];
  const dataDir = resolve(place.dataDir);
  const fresh = `${dataDir}.new-${place.suffix}`;
  const kept = `${dataDir}.damaged-${place.suffix}`;
  const name = member?.name || "NAME";
  const urls = member?.peerUrls ?? ["PEER_URL"];
  const flags = {
    "--data-dir": fresh,
    "--name": name,
    "--initial-cluster": urls.map((url) => `${name}=${url}`).join(),
    "--initial-advertise-peer-urls": urls.join(),
    "--initial-cluster-token": `recovered-${place.suffix}`,
    "--bump-revision": String(ADVISED_BUMP + report.newestRevision - report.revision),
  };
  const walDir = resolve(place.walDir || `${dataDir}/member/wal`);
  const commands = [
    [
      ...place.tool,
      "snapshot",
      "restore",
      resolve(output),
      ...Object.entries(flags).flat(),
      "--mark-compacted",
      ...place.keyFlags,
    ],
    ["mkdir", kept],
  ];
  if (place.hasMember) commands.push(["mv", `${dataDir}/member`, kept]);
  commands.push(["mv", `${fresh}/member`, dataDir], ["rmdir", fresh]);
  const lines = commands.map((words) => words.map(quoted).join(" "));
  const usual = `${dataDir}/member/wal`;
  if (walDir === usual) return lines;
  if (walDir.startsWith(`${dataDir}/member/`))
    return [...lines, `mv ${quoted(usual)} ${quoted(walDir)}`];
  const moveSegments = (from: string, to: string): string =>
    `mv ${quoted(from)}/*.wal ${quoted(to)}`;
  return [...lines, moveSegments(walDir, kept), moveSegments(usual, walDir)];
}

function section(label: string, lines: readonly string[]): string[] {
  const shown = lines.slice(0, SHOWN_MAX);
  if (lines.length > SHOWN_MAX)
    shown.push(`and ${lines.length - SHOWN_MAX} more, which -w json lists`);
  return shown.map((line, at) => `${(at === 0 ? `${label}:` : "").padEnd(LABEL_COLUMNS)}${line}`);
}

function uncheckedLines({ hasUncheckedPages, uncheckedKeys }: RecoveryReport): string[] {
  const lines: string[] = [];
  if (hasUncheckedPages)
    lines.push("whether the last changes of keys, leases and users are there: the WAL lacks them");
  if (uncheckedKeys.length > 0)
    lines.push(
      `the insides of ${uncheckedKeys.length} long values that are not in the WAL; ` +
        "-w json lists them",
    );
  return lines;
}

function missingLines(report: RecoveryReport): string[] {
  const { unusedEntries, newestRevision, revision, partialRevision, otherHistory } = report;
  const lines: string[] = [];
  if (unusedEntries > 0)
    lines.push(`later log entries that could not be used: at least ${unusedEntries}`);
  if (newestRevision > revision)
    lines.push(
      `the revisions ${revision + 1} to ${newestRevision}, of which the database has traces`,
    );
  if (partialRevision !== null)
    lines.push(
      `(--allow-partial reaches revision ${partialRevision}, ` +
        "which the WAL is too short to check)",
    );
  if (otherHistory !== null) lines.push(otherHistory);
  if (report.otherHistoryEntry !== null)
    lines.push(
      "(if clients went on using that server, get its state instead with " +
        `--from-entry ${report.otherHistoryEntry} --allow-partial)`,
    );
  return [...lines, "the last writes before the damage, which can vanish without a trace"];
}

function peerAdvice({ otherMembers, uncommittedEntries, member }: RecoveryReport): string[] {
  if (otherMembers.length === 0 && member !== null) return [];
  const names = otherMembers.map(({ name, peerUrls }) => name || peerUrls.join()).join(", ");
  const lines = [
    "",
    names === ""
      ? "The cluster may have had other members."
      : `The cluster had ${member === null ? "these" : "other"} members: ${names}.`,
    "If they are a healthy majority, do not use this result. Remove this member with",
    "etcdctl member remove, and add it again with etcdctl member add. Start it with an empty",
    "data directory and the settings which that prints, such as --initial-cluster-state=existing.",
    "Otherwise stop them for good, run this command on the directory of each, and restore only",
    "the consistent result with the highest term, and then the highest entry.",
  ];
  if (uncommittedEntries > 0)
    lines.push(
      `The last ${uncommittedEntries} entries of this result may never have been committed.`,
    );
  return lines;
}

function restoreAdvice(report: RecoveryReport, commands: readonly string[]): string[] {
  if (report.output === null) return [];
  const lines = [
    "",
    ...(report.hasWal ? [] : [WAL_DIR_WARNING]),
    "To keep the old files, and restore this member as a new cluster:",
    "",
    ...commands.map((command, at) => `  ${command}${at + 1 < commands.length ? " &&" : ""}`),
    "",
  ];
  if (!report.member?.name)
    lines.push("First replace the words in capitals with the values of this member's flags.");
  lines.push("Give the new files to the user that runs the server, and start it as before.");
  if (report.otherMembers.length > 0)
    lines.push("Then add each other member with etcdctl member add, on an empty data directory.");
  if (report.verdict === "partial" && report.isKubernetes) {
    lines.push(
      "Start Kubernetes without kube-controller-manager, and check its objects first.",
      "Controllers delete what has lost its owner, and may delete volumes.",
    );
  }
  return lines;
}

/** The report for a person. */
export function recoveryText(report: RecoveryReport, commands: readonly string[]): string {
  const { index, term, revision, keys, leases, users, damage, output } = report;
  const verdict =
    report.verdict === "consistent"
      ? `consistent: all evidence agrees on the state after log entry ${index} (term ${term})`
      : "partial: the store may never have been in this state";
  const lines = [
    ...section("Verdict", [verdict]),
    ...section(
      "Damage",
      damage.length > 0 || report.verdict === "partial" ? damage : ["none was found"],
    ),
    ...section("Recovered", [
      `revision ${revision}; keys: ${keys}, leases: ${leases}, users: ${users}`,
      `from ${report.source}`,
    ]),
    ...section("Checked", report.verdict === "consistent" ? report.checked : []),
    ...section("Not checked", uncheckedLines(report)),
    ...section("Doubts", report.doubts),
    ...section(
      "Lost revisions",
      report.lostRevisions.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`)),
    ),
    ...section("Keys in doubt", report.keysInDoubt),
    ...section("May be missing", missingLines(report)),
    ...section(
      "Written",
      output === null
        ? []
        : [report.isEncrypted ? `${output}, encrypted with the given key` : output],
    ),
    ...peerAdvice(report),
    ...restoreAdvice(report, commands),
  ];
  return `${lines.map(maskControls).join("\n")}\n`;
}
