import { exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { nodePlatform } from "../../platform/node/platform.ts";
import { writeOut } from "../common/output.ts";
import { interpret } from "./flags/interpret.ts";
import type { Note } from "./flags/note.ts";
import { SURROUNDINGS } from "./flags/surroundings.ts";
import { flagsText, usageText } from "./help.ts";
import { openLog, runServer } from "./run-server.ts";
import { versionText } from "./versions.ts";
import { redactUrls } from "../../base/secrets.ts";
import { isReadByPerson } from "../common/terminal-errors.ts";
import { type Refusal, refusalText } from "./refusal-text.ts";

const EXIT_FAILURE = 1;
const EXIT_USAGE = 2;
/** With V8's default of 10, a crash log often ends before the caller that matters. */
const STACK_FRAMES_MAX = 50;
const DEFAULT_LOG = { outputs: ["default"], level: "info", format: "auto" } as const;

/** etcd's text, with its extra parenthesis at the end. */
const SHADOWED =
  "conflicting environment variable is shadowed by corresponding command-line flag " +
  "(either unset environment variable or disable flag))";

/** Logs why the program cannot start with these flags, and ends it. */
async function logAndExit(
  level: "warn" | "fatal",
  last: Note,
  notes: readonly Note[] = [],
): Promise<never> {
  const logger = await openLog(DEFAULT_LOG);
  for (const note of notes) logger.log(note.level, note.message, note.fields);
  if (level === "fatal") logger.fatal(last.message, last.fields);
  else logger.log("warn", last.message, last.fields);
  await logger.close();
  exitProcess(EXIT_FAILURE);
}

/** Says why the flags are not accepted, and sets the exit code. */
async function refuse(outcome: Refusal): Promise<void> {
  process.exitCode = outcome.kind === "usage" ? EXIT_USAGE : EXIT_FAILURE;
  if (isReadByPerson("skein")) {
    process.stderr.write(refusalText(outcome, process.argv.slice(2)));
    return;
  }
  switch (outcome.kind) {
    case "usage": {
      const hint = outcome.hint === null ? "" : `${outcome.hint}\n`;
      process.stderr.write(`${redactUrls(outcome.message)}\n${hint}${usageText()}`);
      return;
    }
    case "plain":
      process.stderr.write(`${redactUrls(outcome.message)}\n`);
      return;
    case "conflict":
      return logAndExit("fatal", {
        level: "error",
        message: SHADOWED,
        fields: { "environment-variable": outcome.variable },
      });
    case "invalid": {
      const fields = { error: outcome.message };
      const message = "failed to verify flags";
      return logAndExit("warn", { level: "warn", message, fields }, outcome.notes);
    }
  }
}

/**
 * Entry point of `skein`: acts on the command line and environment. For `newPlatform`, see
 * `runServer`.
 */
export async function runProgram(newPlatform = nodePlatform): Promise<void> {
  Error.stackTraceLimit = STACK_FRAMES_MAX;
  setProcessName(programName("skein"));
  const outcome = interpret(process.argv.slice(2), SURROUNDINGS);
  switch (outcome.kind) {
    case "help":
      process.stderr.write(usageText());
      writeOut(1, Buffer.from(flagsText()));
      return;
    case "version":
      writeOut(1, Buffer.from(versionText()));
      return;
    case "usage":
    case "plain":
    case "conflict":
    case "invalid":
      return refuse(outcome);
    case "run":
      if (outcome.expectedHost !== undefined) {
        const { wrongHostProblem } = await import("./expected-host.ts");
        const message = await wrongHostProblem(outcome.expectedHost);
        if (message !== null) return refuse({ kind: "invalid", message, notes: [] });
      }
      return runServer(outcome, newPlatform);
  }
}
