// The report of `skeinutl recover`, and the commands that follow it.

import { openedPath } from "../../../platform/node/disk/resolve-path.ts";
import { absolutePath, USER_SHELL } from "../../../platform/node/system.ts";
import { maskControls } from "../../../base/terminal/escape.ts";
import { commandLine, quoted, type Shell } from "../../../base/terminal/shell.ts";
import { verdictOf } from "../../../offline/recover/properties.ts";
import {
  type AffectedKey,
  LISTED_MAX,
  type RecoveryReport,
} from "../../../offline/recover/report.ts";
import { FOUNDATIONS } from "../../../offline/recover/result/affected.ts";
import { affectedLines, danglingLines, namesOf } from "./recovered-keys.ts";

/** Longer lists are complete only in JSON. */
const SHOWN_MAX = 20;
/** With the line of its error, the report fits a terminal of 24 lines. */
const REPORT_LINES_MAX = 23;
/** Longer lists of objects are complete only in JSON. */
const VERBOSE_OBJECT_LINES = 100;
/** The cluster writes these again by itself, or does not need them. */
const SHORT_LIVED = ["events", "leases", "masterleases"];
const LABEL_COLUMNS = 16;
const WAL_DIR_WARNING =
  "If the member has a --wal-dir, these commands do not fit: run recover again with that flag. ";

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
    "--bump-revision": String(report.advisedBump),
  };
  const walDir = place.walDir === "" ? `${dataDir}/member/wal` : absolutePath(place.walDir);
  const restore = [
    ...place.tool,
    "snapshot",
    "restore",
    openedPath(output),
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
  if (shell === "cmd") return [`  ${commands.join(" && ")}`];
  return [`  ${commands[0]} &&`, `  ${commands.slice(1).join(" && ")}`];
}

function section(label: string, lines: readonly string[], max = SHOWN_MAX): string[] {
  const shown = lines.slice(0, max);
  if (lines.length > max) shown.push(`and ${lines.length - max} more lines, which -w json lists`);
  return shown.map((line, at) => `${(at === 0 ? `${label}:` : "").padEnd(LABEL_COLUMNS)}${line}`);
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

const VERDICTS: Readonly<Record<RecoveryReport["verdict"], string>> = {
  consistent: "all evidence agrees that the store once was in this state",
  partial: "the store may never have been in this state",
  undecided: "choose one of two results; this report describes the older one",
};

/** What the result may lack, in one sentence. */
function lackText(report: RecoveryReport): string {
  const { unusedRevisions, unusedEntries, otherHistory } = report;
  const untraced = "and any last writes that left no trace";
  if (unusedRevisions > 0)
    return `it leaves out at least ${counted(unusedRevisions, "later revision")}, ${untraced}`;
  if (unusedEntries > 0 && otherHistory === null)
    return `it may leave out ${counted(unusedEntries, "later request")}, ${untraced}`;
  return "it may lack the last writes before the damage, which can leave no trace";
}

function verdictLines(report: RecoveryReport): string[] {
  const { verdict, otherHistory } = report;
  const lines = [`${verdict}: ${VERDICTS[verdict]}`, lackText(report)];
  if (otherHistory !== null) lines.push(otherHistory);
  if (report.lacksV2Keys)
    lines.push("it has no keys of the v2 API: those are only in the old files, so keep them");
  if (report.hasLostUsers)
    lines.push("authentication is off: if the store had users, they are lost");
  return lines;
}

function fileLines({ files, properties }: RecoveryReport): readonly string[] {
  if (files.length > 0) return [files.join("; ")];
  if (verdictOf(properties) === "consistent") return ["no damage was found"];
  return ["no damage was found, but they do not prove this state; --verbose says why"];
}

function timeLines({ time, lastWriteTime }: RecoveryReport): string[] {
  if (time === null) return [];
  const text = time.replace("T", " ").replace(/\.\d+Z$/u, " UTC");
  if (lastWriteTime === null)
    return [`${text}; the time of the last write in the files is unknown`];
  const seconds = Math.round((Date.parse(lastWriteTime) - Date.parse(time)) / 1000);
  return [seconds > 0 ? `${text}; the last write in the files was ${seconds} s later` : text];
}

function choiceLines(report: RecoveryReport): string[] {
  const { choice, otherHistoryEntry } = report;
  if (choice === null) {
    if (otherHistoryEntry === null) return [];
    const flags = `--from-entry ${otherHistoryEntry} --allow-partial`;
    return [`if clients kept using that server, get its state instead with ${flags}`];
  }
  const { older, later, recommended } = choice;
  const advice = (side: string): string => (side === recommended ? " (recommended)" : "");
  // Only their keys tell two results of one revision apart.
  const isSame = otherHistoryEntry === null && later.revision === older.revision;
  const size = (keys: number | null): string =>
    isSame && keys !== null ? `, ${counted(keys, "key")}` : "";
  const risk =
    later.affectedKeys === null
      ? otherHistoryEntry === null
        ? "it may have keys of the former cluster"
        : "it may lack earlier writes"
      : `it is not proven, and has ${counted(later.affectedKeys, "key")} to check`;
  const gain = otherHistoryEntry === null ? (later.revision ?? 0) - older.revision! : 0;
  const others = isSame ? "the writes that only the other has" : "the later writes";
  // Writes that the later result takes from the WAL get revisions that the store never had.
  const lost = Math.min(gain, report.unusedRevisions || gain);
  const loss = lost > 0 ? `the last ${counted(lost, "revision")}` : others;
  const reach = later.revision === null ? "its last commit is lost" : `revision ${later.revision}`;
  const lines = [
    `${later.flags.join(" ")}${advice("later")}: ${reach}${size(later.keys)}; ${risk}`,
  ];
  if (report.output !== null) return lines;
  const olderLine = `${older.flags.join(" ")}${advice("older")}: revision ${older.revision}`;
  return [...lines, `${olderLine}${size(older.keys)}; it loses ${loss}`];
}

function kindOf({
  effect,
  resource,
}: AffectedKey): "unchecked" | "shortLived" | "doubtful" | "named" {
  if (effect === "unchecked") return effect;
  if (SHORT_LIVED.includes(resource)) return "shortLived";
  return effect === "doubtful" ? effect : "named";
}

/** Names the most urgent objects in at most `room` lines, and counts the others in the last one. */
function affectedSection(report: RecoveryReport, room: number): string[] {
  const { affected, dangling } = report;
  const { named = [], shortLived = [], doubtful = [] } = Object.groupBy(affected, kindOf);
  const noun = report.isKubernetes ? "object" : "key";
  const end = named.findIndex(({ resource }) => !FOUNDATIONS.includes(resource));
  const rest = named.splice(end < 0 ? named.length : end);
  const lines = [
    ...danglingLines(dangling.filter(({ missing }) => missing !== "owner")),
    ...affectedLines(named),
    ...danglingLines(dangling.filter(({ missing }) => missing === "owner")),
    ...affectedLines(rest),
  ];
  const hidden = lines.splice(room - 1).reduce((sum, { count }) => sum + count, 0);
  const counts = [
    hidden > 0 && counted(hidden, `more ${noun}`),
    shortLived.length > 0 && `Events and Leases: ${shortLived.length}`,
    doubtful.length > 0 && `perhaps wrong: ${counted(doubtful.length, noun)}`,
  ].filter((text) => text !== false);
  const texts = lines.map(({ text }) => text);
  if (counts.length > 0) texts.push(`${counts.join("; ")}; -w json lists them`);
  if (texts.length === 0 && report.isAffectedComplete)
    texts.push(`no ${noun}s, as far as the files show`);
  return section("Affected", texts, room);
}

/** What the list of affected objects cannot show. */
function limitSections(report: RecoveryReport): string[] {
  const { affected, encryptedValues, properties } = report;
  const unchecked = affected.filter(({ effect }) => effect === "unchecked");
  const notChecked = properties.flatMap(({ name, status, evidence }) =>
    name === "pages" && status === "unknown" ? evidence : [],
  );
  const least = affected.length < LISTED_MAX ? "" : "at least ";
  if (unchecked.length > 0)
    notChecked.push(`${least}${counted(unchecked.length, "long value")}: ${namesOf(unchecked)}`);
  if (encryptedValues > 0)
    notChecked.push(
      `${counted(encryptedValues, "encrypted value")}: ` +
        'if the API server logs "unable to transform key", delete that key with etcdctl del',
    );
  // The verdict of a consistent result has already said all that it may lack.
  const isIncomplete = !report.isAffectedComplete && verdictOf(properties) === "partial";
  const others = `other ${report.isKubernetes ? "objects" : "keys"}`;
  return [
    ...section(
      "Incomplete",
      isIncomplete ? [`${others} may be missing, outdated or back from deletion`] : [],
    ),
    ...section("Not checked", notChecked.length > 0 ? [notChecked.join("; ")] : []),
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
  const result = isEncrypted ? `${output}, encrypted with the given key` : output;
  if (damagedValues === null) return [result];
  return [`${result}; ${damagedValues} has the damaged values, which may be secret`];
}

/** How far the files lead, whichever result is taken. The user compares members by this. */
function reachText(report: RecoveryReport): string {
  const { uncommittedEntries: uncommitted, hasOwnRevisions, wasRestored } = report;
  // A former leader may have many entries that its successor has replaced.
  const entry = `entry ${report.committedIndex}`;
  const reach = hasOwnRevisions
    ? `revision ${report.committedRevision} and ${entry}`
    : `${entry}; its revision is unknown, so compare entries`;
  const rest = uncommitted > 0 ? `; ${uncommitted} entries more may never have been committed` : "";
  return `This one ${wasRestored ? "came from a restore, and " : ""}reaches ${reach}${rest}.`;
}

/** Neither a verdict nor a term shows that a member is recent: one that was down is consistent. */
function peerAdvice(report: RecoveryReport): string[] {
  const { otherMembers, member } = report;
  if (otherMembers.length === 0 && member !== null) return [];
  const names = otherMembers.map(({ name, peerUrls }) => name || peerUrls.join()).join(", ");
  return section("Members", [
    `${names || "There may be others"}. If they are a healthy majority, do not use this result.`,
    "Use etcdctl member remove and add, and start empty with --initial-cluster-state=existing.",
    "Otherwise stop them permanently, and recover each that missed no restore. Take the highest",
    "revision, even if partial, unless it lacks most keys: a lower one loses the writes between.",
    reachText(report),
  ]);
}

function restoreAdvice(report: RecoveryReport, commands: readonly string[]): string[] {
  if (report.output === null) return [];
  const hasCapitals = !report.member?.name || !report.hasDirectory;
  const first = hasCapitals ? "replace the words in capitals with this member's flags, and " : "";
  const where = USER_SHELL === "cmd" ? " in cmd.exe" : "";
  const warning = report.hasWal ? "" : WAL_DIR_WARNING;
  const goal = "To keep the old files and restore this member as a new cluster";
  const lines = [`${warning}${goal}, ${first}run${where}:`, ...chained(commands, USER_SHELL), ""];
  // This comes before the advice to start, because the controllers act at once.
  if (report.isKubernetes && (report.verdict === "partial" || report.dangling.length > 0))
    lines.push(
      "First check objects without kube-controller-manager, which may delete pods and volumes.",
    );
  const peers =
    report.otherMembers.length > 0 ? " Then add each other member, on an empty directory." : "";
  return [...lines, `Give the new files to the server's user, and start it as before.${peers}`];
}

/** The report for a person. */
export function recoveryText(
  report: RecoveryReport,
  commands: readonly string[],
  isVerbose: boolean,
): string {
  const { revision, keys, leases, users, choice } = report;
  const isLater =
    report.output !== null &&
    revision === choice?.later.revision &&
    keys === (choice.later.keys ?? keys);
  const head = [
    ...section("Verdict", verdictLines(report)),
    ...section("Choice", isLater ? [] : choiceLines(report)),
    ...section("State as of", timeLines(report)),
    ...section("Files", fileLines(report)),
  ];
  const tail = [
    ...limitSections(report),
    ...section("Recovered", [
      `revision ${revision}; keys: ${keys}, leases: ${leases}, users: ${users}`,
    ]),
    ...(isVerbose ? detailSections(report) : []),
    ...section("Written", writtenLines(report)),
    ...peerAdvice(report),
    ...restoreAdvice(report, commands),
  ];
  const room = isVerbose ? VERBOSE_OBJECT_LINES : REPORT_LINES_MAX - head.length - tail.length;
  const lines = [...head, ...affectedSection(report, room), ...tail];
  return `${lines.map(maskControls).join("\n")}\n`;
}
