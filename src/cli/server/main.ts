import { emulateDefaultSignals } from "../common/process-one.ts";
import { startProgram } from "../common/start.ts";
import { SUBCOMMANDS } from "./subcommands.ts";

// Both branches import dynamically: a tool does not load the server, nor the server a tool.
async function main(): Promise<void> {
  startProgram();
  emulateDefaultSignals();
  const subcommand = SUBCOMMANDS.find(({ name }) => name === process.argv[2]);
  if (subcommand === undefined) {
    const { runProgram } = await import("./program.ts");
    await runProgram();
  } else {
    const { runSubcommand } = await import("../programs/command.ts");
    await runSubcommand((await subcommand.load()).COMMAND);
  }
}

// The bundle is CommonJS, which has no top-level await.
void main();
