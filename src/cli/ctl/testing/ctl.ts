import type { Io } from "../io.ts";
import { newFile } from "../new-file.ts";
import { runCtl } from "../run.ts";

/** Runs the tool in this process. Its pauses take no time. */
export async function ctl(
  argv: readonly string[],
  stdin = "",
  env: Io["env"] = {},
  nodeRoot?: string,
  isReadByPerson = false,
): Promise<{ code: number; out: string; err: string }> {
  let out = "";
  let err = "";
  let rest = stdin;
  const io: Io = {
    out: (text) => (out += text),
    err: (text) => (err += text),
    readAll: () => {
      const all = rest;
      rest = "";
      return Promise.resolve(all);
    },
    readLine: () => {
      const end = rest.indexOf("\n");
      if (end < 0) return Promise.resolve(null);
      const line = rest.slice(0, end + 1);
      rest = rest.slice(end + 1);
      return Promise.resolve(line);
    },
    unreadInput: () => rest,
    env,
    nodeRoot,
    isTerminal: false,
    isReadByPerson,
    sleep: () => Promise.resolve(),
    nowMs: () => 0,
    wallMs: () => 0,
    newFile,
    promptSecret: () => Promise.resolve("secret"),
    runProgram: () => Promise.resolve({ exitCode: 0, error: "" }),
    interruption: () => new AbortController().signal,
  };
  const code = await runCtl(argv, io, "9.9.9");
  return { code, out, err };
}
