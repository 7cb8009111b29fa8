// What a person reads when the server refuses its command line.

import { redactUrls } from "../../base/secrets.ts";
import { nearest } from "../common/nearest.ts";
import { helpLine, missingSchemeRemedy, plainLogLine, typed } from "../common/terminal-errors.ts";
import { parseCommandLine } from "./flags/go-flags.ts";
import type { Interpretation } from "./flags/interpret.ts";
import { SUBCOMMANDS } from "./subcommands.ts";

/** The reasons for which the server does not accept its flags. */
export type Refusal = Exclude<Interpretation, { kind: "help" | "version" | "run" }>;

const START_WORDS = ["start", "run", "serve", "server", "up"];
/** The commands of skeinctl that a new user is most likely to try with the server. */
const CLIENT_COMMANDS = [
  "get",
  "put",
  "del",
  "watch",
  "member",
  "endpoint",
  "lease",
  "snapshot",
  "doctor",
  "console",
  "top",
];

/**
 * The terminal message for a refused command line: the cause, and then what to type. The cause uses
 * etcd's words, because etcd's tests search for them.
 */
export function refusalText(refusal: Refusal, argv: readonly string[]): string {
  if (refusal.kind === "conflict") {
    const { variable } = refusal;
    const cause = "conflicting environment variable is shadowed by corresponding command-line flag";
    return `Error: ${variable}: ${cause}\nLeave out the flag, or run 'unset ${variable}'.\n`;
  }
  const warnings = (refusal.kind === "invalid" ? refusal.notes : [])
    .filter(({ level }) => level === "warn")
    .map(({ level, message, fields }) => plainLogLine(level, message, fields));
  const hint =
    missingSchemeRemedy(refusal.message) ??
    (refusal.kind === "usage" ? refusal.hint?.replace(/^did/, "Did") : hintForWord(argv));
  const lines = [
    ...warnings,
    `Error: ${refusal.message}\n`,
    hint ? `${hint}\n` : "",
    helpLine("skein"),
  ];
  return redactUrls(lines.join(""));
}

/** What the user probably meant by the first argument that is no flag, if there is one. */
function hintForWord(argv: readonly string[]): string | undefined {
  const line = parseCommandLine(argv);
  const word = line.kind === "flags" ? line.leftover[0] : undefined;
  if (word === undefined) return undefined;
  if (START_WORDS.includes(word))
    return `To start a server, run ${typed("skein")} without "${word}".`;
  if (CLIENT_COMMANDS.includes(word)) return `Did you mean ${typed(`skeinctl ${word}`)}?`;
  if (word === "version") return `Did you mean ${typed("skein --version")}?`;
  if (word === "true" || word === "false") return `Write such a value as --FLAG=${word}.`;
  const meant = nearest(
    word,
    SUBCOMMANDS.map(({ name }) => name),
  );
  return meant && `Did you mean ${typed(`skein ${meant}`)}?`;
}
