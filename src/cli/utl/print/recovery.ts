// The report of `skeinutl recover`, and the commands that follow it.

import { absolutePath, USER_SHELL } from "../../../platform/node/system.ts";
import { maskControls } from "../../../base/terminal/escape.ts";
import { commandLine, quoted, type Shell } from "../../../base/terminal/shell.ts";
import { LISTED_MAX, type RecoveryReport } from "../../../offline/recover/report.ts";
import { ADVISED_BUMP } from "../../../storage/restore/restored-revisions.ts";
import { affectedLines, danglingLines } from "./recovered-keys.ts";

/** Longer lists are complete only in JSON. */
const SHOWN_MAX = 20;
/** The limit for lists that ask nothing of the operator. */
const BRIEF_LINES = 3;
const LABEL_COLUMNS = 16;
const WAL_DIR_WARNING =
  "If the member has a --wal-dir, these commands do not fit: run recover again with that flag.";

/** Where the old member was. */
export interface RestorePlace {
  readonly shell: Shell;
  /** The words that start this tool in the user's shell. */
  readonly tool: readonly string[];
  /** Null if only a database file was given. */
  readonly dataDir: string | null;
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
  const dataDir = place.dataDir === null ? "DATA_DIR" : absolutePath(place.dataDir);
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
  const walDir = place.walDir === "" ? `${dataDir}/member/wal` : absolutePath(place.walDir);
  const restore = [
    ...place.tool,
    "snapshot",
    "restore",
    absolutePath(output),
    ...Object.entries(flags).flat(),
    "--mark-compacted",
    ...place.keyFlags,
  ];
  const { shell } = place;
  // The built-in commands of cmd.exe take a slash for an option.
  const path = (name: string): string =>
    quoted(shell === "cmd" ? name.replaceAll("/", "\\") : name, shell);
  const move = shell === "cmd" ? "move" : "mv";
  const lines = [
    commandLine(restore, shell),
    `mkdir ${path(kept)}`,
    ...(place.hasMember ? [`${move} ${path(`${dataDir}/member`)} ${path(kept)}`] : []),
    `${move} ${path(`${fresh}/member`)} ${path(dataDir)}`,
    `rmdir ${path(fresh)}`,
  ];
  const usual = `${dataDir}/member/wal`;
  if (walDir === usual) return lines;
  if (walDir.startsWith(`${dataDir}/member/`))
    return [...lines, `${move} ${path(usual)} ${path(walDir)}`];
  const moveSegments = (from: string, to: string): string => {
    const segments = shell === "cmd" ? path(`${from}/*.wal`) : `${path(from)}/*.wal`;
    return `${move} ${segments} ${path(to)}`;
  };
  return [...lines, moveSegments(walDir, kept), moveSegments(usual, walDir)];
}

/** The lines that run `commands` in turn, and stop at the first that fails. */
function chained(commands: readonly string[], shell: Shell): string[] {
  // cmd.exe does not continue a line that ends with "&&".
  if (shell === "cmd") return ["In cmd.exe, run this one line:", "", `  ${commands.join(" && ")}`];
  return commands.map((command, at) => `  ${command}${at + 1 < commands.length ? " &&" : ""}`);
}

function section(label: string, lines: readonly string[], max = SHOWN_MAX): string[] {
  const shown = lines.slice(0, max);
  if (lines.length > max) shown.push(`and ${lines.length - max} more lines, which -w json lists`);
  return shown.map((line, at) => `${(at === 0 ? `${label}:` : "").padEnd(LABEL_COLUMNS)}${line}`);
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

function verdictLines(report: RecoveryReport): string[] {
  const { verdict, choice, unusedRevisions, unusedEntries, otherHistory } = report;
  const lines = [
    verdict === "consistent"
      ? "consistent: all evidence agrees that the store once was in this state"
      : "partial: the store may never have been in this state",
  ];
  if (choice?.isOpen === true)
    lines[0] = "undecided: choose one of two results; this report describes the older one";
  if (unusedRevisions > 0)
    lines.push(`it leaves out at least ${counted(unusedRevisions, "later revision")}`);
  else if (unusedEntries > 0 && otherHistory === null)
    lines.push(`it may leave out the writes of ${counted(unusedEntries, "later request")}`);
  if (otherHistory !== null) lines.push(otherHistory);
  if (report.hasLostUsers)
    lines.push("authentication is off: if the store had users, they are lost");
  return lines;
}

function fileLines({ files, verdict }: RecoveryReport): readonly string[] {
  if (files.length > 0) return files;
  if (verdict === "consistent") return ["no damage was found"];
  return ["no damage was found, but they do not prove this state; --verbose says why"];
}

function timeLines({ time, lastWriteTime }: RecoveryReport): string[] {
  if (time === null || lastWriteTime === null) return [];
  const seconds = Math.round((Date.parse(lastWriteTime) - Date.parse(time)) / 1000);
  const text = time.replace("T", " ").replace(/\.\d+Z$/u, " UTC");
  return [seconds > 0 ? `${text}; the last write in the files was ${seconds} s later` : text];
}

function choiceLines(report: RecoveryReport): string[] {
  const { choice, otherHistoryEntry } = report;
  if (choice === null) {
    if (otherHistoryEntry === null) return [];
    const flags = `--from-entry ${otherHistoryEntry} --allow-partial`;
    return [`if clients went on using that server, get its state instead with ${flags}`];
  }
  const { older, later, recommended } = choice;
  const advice = (side: string): string => (side === recommended ? " (recommended)" : "");
  const risk =
    later.affectedKeys === null
      ? "it may lack earlier writes"
      : `it is not proven, and has ${counted(later.affectedKeys, "key")} to check`;
  const loss =
    later.revision > older.revision && otherHistoryEntry === null
      ? `the last ${counted(later.revision - older.revision, "revision")}`
      : "the later writes";
  return [
    `${later.flags.join(" ")}${advice("later")}: revision ${later.revision}; ${risk}`,
    `${older.flags.join(" ")}${advice("older")}: revision ${older.revision}; it loses ${loss}`,
  ];
}

/** The certain losses come first, and what needs nothing from the operator comes last. */
function keySections(report: RecoveryReport): string[] {
  const { affected, isAffectedComplete, dangling } = report;
  const groups = Object.groupBy(affected, ({ effect, isCertain }) => {
    if (effect === "unchecked") return effect;
    if (!isCertain) return "uncertain";
    return effect === "fromWal" || effect === "repaired" ? "mended" : "certain";
  });
  const { certain = [], uncertain = [], mended = [], unchecked = [] } = groups;
  const noun = report.isKubernetes ? "objects" : "keys";
  const isClean = certain.length + uncertain.length + dangling.length === 0 && isAffectedComplete;
  const notChecked = affectedLines(unchecked).slice(0, BRIEF_LINES);
  if (unchecked.length > 0) {
    const total = affected.length < LISTED_MAX ? "in all" : "or more";
    notChecked.push(
      `${counted(unchecked.length, "long value")} ${total}, which nothing confirms or contradicts`,
    );
  }
  if (report.encryptedValues > 0)
    notChecked.push(
      `${counted(report.encryptedValues, "encrypted value")}, in which damage may not show;`,
      'if the API server logs "unable to transform key", delete that key with etcdctl del',
    );
  notChecked.push(
    ...report.properties.flatMap(({ name, status, evidence }) =>
      name === "pages" && status === "unknown" ? evidence : [],
    ),
  );
  return [
    ...section(
      "Affected",
      isClean ? [`no ${noun}, as far as the files show`] : affectedLines(certain),
    ),
    ...section("Missing", danglingLines(report)),
    ...section("In doubt", affectedLines(uncertain)),
    ...section(
      "Incomplete",
      isAffectedComplete ? [] : [`other ${noun} may be missing, outdated or back from deletion`],
    ),
    ...section("Mended", affectedLines(mended), BRIEF_LINES),
    ...section("Not checked", notChecked),
  ];
}

/** Entries, terms and trees. */
function detailSections(report: RecoveryReport): string[] {
  const { index, term, unusedEntries, lostRevisions, properties } = report;
  return [
    ...section("Source", [report.source]),
    ...section("Log position", [
      `entry ${index} of term ${term}; unused entries: ${unusedEntries}`,
    ]),
    ...section("Damage", report.damage),
    ...section("Doubts", report.doubts),
    ...section(
      "Lost revisions",
      lostRevisions.map(({ from, to }) => (from === to ? `${from}` : `${from} to ${to}`)),
    ),
    ...properties.flatMap(({ claim, status, evidence }) =>
      section(status, [claim, ...evidence.map((line) => `  ${line}`)]),
    ),
  ];
}

function writtenLines({ output, damagedValues, isEncrypted }: RecoveryReport): string[] {
  if (output === null) return [];
  const lines = [isEncrypted ? `${output}, encrypted with the given key` : output];
  if (damagedValues !== null)
    lines.push(`${damagedValues}, a snapshot of only the damaged values, which may be secret`);
  return lines;
}

function peerAdvice(report: RecoveryReport): string[] {
  const { otherMembers, uncommittedEntries, member, term, index } = report;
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
    `This result has term ${term} and entry ${index}.`,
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
    ...chained(commands, USER_SHELL),
    "",
  ];
  if (!report.member?.name || !report.hasDirectory)
    lines.push("First replace the words in capitals with the values of this member's flags.");
  // This comes before the advice to start, because the controllers act at once.
  if (report.isKubernetes && (report.verdict === "partial" || report.dangling.length > 0)) {
    lines.push(
      "Start Kubernetes without kube-controller-manager, and check its objects first.",
      "Controllers delete what has lost its owner, and may delete volumes.",
    );
  }
  lines.push("Give the new files to the user that runs the server, and start it as before.");
  if (report.otherMembers.length > 0)
    lines.push("Then add each other member with etcdctl member add, on an empty data directory.");
  return lines;
}

/** The report for a person. */
export function recoveryText(
  report: RecoveryReport,
  commands: readonly string[],
  isVerbose: boolean,
): string {
  const { revision, keys, leases, users } = report;
  const isWritten = report.output !== null && report.choice !== null;
  const isLater = isWritten && report.revision === report.choice.later.revision;
  const lines = [
    ...section("Verdict", verdictLines(report)),
    ...section("Choice", isLater ? [] : choiceLines(report)),
    ...section("State as of", timeLines(report)),
    ...section("Files", fileLines(report)),
    ...keySections(report),
    ...section("May be missing", ["the last writes before the damage, which can leave no trace"]),
    ...section("Recovered", [
      `revision ${revision}; keys: ${keys}, leases: ${leases}, users: ${users}`,
    ]),
    ...(isVerbose ? detailSections(report) : []),
    ...section("Written", writtenLines(report)),
    ...peerAdvice(report),
    ...restoreAdvice(report, commands),
  ];
  return `${lines.map(maskControls).join("\n")}\n`;
}
