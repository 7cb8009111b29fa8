/** Starts `skeinctl console` as a user would. */
import path from "node:path";
import { cleanEnv, Program, ROOT } from "../integration/program.ts";

const MAIN = path.join(ROOT, "src/cli/ctl/main.ts");
const ADDRESS = /(http:\S+)\/console\/\n/;

export interface RunningConsole extends AsyncDisposable {
  readonly program: Program;
  /** The printed address without `/console/`. The gateway is below it, as on a member. */
  readonly base: string;
}

/** Resolves once the command has printed its address. Rejects with its output if it ends. */
export async function startConsole(...flags: string[]): Promise<RunningConsole> {
  const patience = ["--dial-timeout=60s", "--command-timeout=60s"];
  const command = [process.execPath, MAIN, "console", ...patience, ...flags];
  const program = new Program(command, cleanEnv(), ROOT);
  await program.saw(ADDRESS);
  return {
    program,
    base: ADDRESS.exec(program.stdout)![1]!,
    async [Symbol.asyncDispose]() {
      program.kill("SIGTERM");
      await program.exited;
    },
  };
}
