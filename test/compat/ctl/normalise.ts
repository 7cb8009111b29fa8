import { toHex } from "../../../src/base/testing/bytes.ts";
import { parse } from "../errors/proto-writer.ts";
import type { Step } from "./step.ts";

/** The result of running a command. */
export interface Outcome {
  readonly exitCode: number;
  readonly stdout: Buffer;
  readonly stderr: Buffer;
}

/**
 * Names and ids that differ from server to server. They are replaced before outputs are compared.
 */
export interface Identity {
  readonly endpoint: string;
  readonly peer: string;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** The id of the member that the script has added last. */
  readonly addedId?: bigint;
  /** Directory in which the tool may create files. */
  readonly directory: string;
}

/**
 * Prints a protobuf message field by field. `drop`: numbers of fields to leave out, such as the
 * header.
 */
function protobufText(bytes: Uint8Array, drop: readonly number[], nested = false): string {
  const lines: string[] = [];
  for (const [number, values] of parse(bytes)) {
    if (drop.includes(number)) continue;
    for (const value of values) {
      if (typeof value === "bigint") lines.push(`${number}: ${value}`);
      else lines.push(`${number}: ${nested ? protobufText(value, []) : toHex(value)}`);
    }
  }
  return lines.join("\n");
}

/** The size of a refused response. It depends on the length of the ids in its header. */
const RESPONSE_SIZE = /(?<=received message larger than max \()\d+/;

/** Replacements for numbers that change from run to run, such as times and sizes. */
const VARIABLE: readonly (readonly [RegExp, string])[] = [
  [/"(raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse|hash)":\d+/g, '"$1":N'],
  [/"(RaftTerm|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse|Hash)" : \d+/g, '"$1" : N'],
  [/took = \S+/g, "took = T"],
  [/took \d[^\s.]*(\.\d+)?[µm]?s/g, "took T"],
  // Go's printer of protobuf text puts one space or two here, depending on the build.
  [/(memberID:\S+) +(?=alarm:)/g, "$1 "],
  [/"took":"[^"]*"/g, '"took":"T"'],
  [/"Took" : \S+/g, '"Took" : T'],
];

/**
 * Replaces the cells of `endpoint status` that change from run to run: sizes, percentages, term and
 * indexes.
 */
function statusCells(line: string, separator: string): string {
  const cells = line.split(separator);
  if (cells.length < 10) return line;
  return cells
    .map((cell) => cell.trim())
    .map((cell) => (/^(\d+(\.\d)? [kM]?B|\d+%|\d+)$/.test(cell) ? "N" : cell))
    .join(separator);
}

function ruled(line: string): string {
  return line
    .replace(/─+/g, "─")
    .replace(/ +/g, " ")
    .replace(/[-+]{3,}/g, "-");
}

/** Turns the result of a command into text that must be equal for all tools and servers. */
export function normalise(step: Step, outcome: Outcome, identity: Identity): string {
  const lines = [`exit ${outcome.exitCode}`];
  if (step.exitOnly === true) return lines[0] as string;
  const format = /-w[ =]?(\w+)/.exec(step.args.join(" "))?.[1];
  const isStatus = step.args.includes("status");
  const isTable = format === "table" && outcome.stdout.length > 0;
  let text = outcome.stdout.toString("latin1");
  if (format === "protobuf" && outcome.exitCode === 0) {
    // Members contain ids and URLs of this run. The other formats compare them.
    const drop = step.args[0] === "member" ? [1, 2] : [1];
    text = protobufText(outcome.stdout, drop, step.args[0] === "alarm");
  } else if (format === "protobuf" && text !== "") {
    // After a failure, the message contains ids of this run. The other formats compare its content.
    text = "a message";
  } else if (isTable) {
    text = outcome.stdout.toString("utf8").split("\n").map(ruled).join("\n");
    // The borders of tables differ: etcdctl 3.4 draws them in ASCII.
    text = text.replace(/([│|]) [\d.]+(ns|µs|ms|s) (?=[│|])/g, "$1 T ");
    if (isStatus)
      text = text
        .split("\n")
        .map((line) => statusCells(line, line.startsWith("|") ? "|" : "│"))
        .join("\n");
  } else if (isStatus)
    text = text
      .split("\n")
      .map((line) => statusCells(line, ", "))
      .join("\n");
  for (const [pattern, replacement] of VARIABLE) text = text.replace(pattern, replacement);
  text = unnamed(text, identity);
  lines.push(step.args[0] === "lease" ? withoutLeases(text) : text);
  const errors = unnamed(outcome.stderr.toString("latin1"), identity);
  lines.push(
    "stderr:",
    errorLines(errors)
      .replace(/took (= )?\d\S*s\b/g, "took $1T")
      .replace(RESPONSE_SIZE, "N"),
  );
  return lines.join("\n");
}

/** Replaces lease ids that the server chose. Those in the script begin with many zeros. */
function withoutLeases(text: string): string {
  return text
    .replace(/\b(?!0{8})[0-9a-f]{16}\b/g, "LEASE")
    .replace(/("(?:ID|id)" ?: ?)\d{15,19}\b/g, "$1LEASE");
}

function unnamed(text: string, identity: Identity): string {
  const { endpoint, peer, memberId, clusterId, directory, addedId = memberId } = identity;
  return text
    .replaceAll(memberId.toString(), "MEMBER")
    .replaceAll(memberId.toString(16), "MEMBER")
    .replaceAll(addedId.toString(), "ADDED")
    .replaceAll(addedId.toString(16), "ADDED")
    .replaceAll(clusterId.toString(), "CLUSTER")
    .replaceAll(clusterId.toString(16), "CLUSTER")
    .replaceAll(endpoint, "ENDPOINT")
    .replaceAll(peer, "PEER")
    .replaceAll(directory, "DIRECTORY")
    // Ids are padded with blanks, and members are listed in the order of their ids.
    .replace(/ +(MEMBER|ADDED|CLUSTER)\b/g, " $1")
    .replace(/(\{"ID":ADDED[^}]*\}),(\{"ID":MEMBER[^}]*\})/, "$2,$1")
    .replace(/"(m2=[^,"]*),(m1=[^"]*)"/, '"$2,$1"');
}

/** The lines of standard error that are meant for the user, without log lines and usage texts. */
function errorLines(text: string): string {
  // etcdctl 3.4 panics when it prints an answer without a header. The stack trace does not matter.
  const panic = /^panic: .*$/m.exec(text);
  if (panic !== null) return panic[0];
  const usage = text.search(/^Usage:/m);
  const spoken = usage < 0 ? text : text.slice(0, usage);
  const after = usage < 0 ? [] : text.slice(usage).split("\n");
  return [...spoken.split("\n"), ...after.filter((line) => line.startsWith("Error:"))]
    .map((line) => line.replace(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+ /, "TIME "))
    .filter((line) => !line.startsWith("{"))
    .map((line) => line.replaceAll(/skeinctl|etcdctl/g, "TOOL").trimEnd())
    .filter((line) => line !== "")
    .join("\n");
}
