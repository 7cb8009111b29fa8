#!/usr/bin/env node
import { endBySignal, exitProcess } from "../../platform/node/host.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { startProgram } from "../common/start.ts";

startProgram();
const { HelpRequest, UsageError } = await import("../common/flags.ts");
const { HELP, readOptions } = await import("./options.ts");
const { runCluster } = await import("./run.ts");

try {
  const signal = await runCluster(readOptions(process.argv.slice(2)));
  if (signal !== null) endBySignal(signal);
  exitProcess(Exit.ok);
} catch (error) {
  if (error instanceof HelpRequest) {
    process.stdout.write(HELP);
    exitProcess(Exit.ok);
  }
  const isWrongUse = error instanceof UsageError;
  if (!isWrongUse && !(error instanceof ToolError)) throw error;
  const help = process.stderr.isTTY ? "Run 'npm run cluster -- --help' for usage.\n" : `\n${HELP}`;
  process.stderr.write(`Error: ${error.message}\n${isWrongUse ? help : ""}`);
  exitProcess(Exit.error);
}
