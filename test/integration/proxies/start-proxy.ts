import { type ServerProgram, skeinProgram } from "../../compat/ctl/servers.ts";
import { cleanEnv, Program, ROOT } from "../program.ts";

/** A running `skein gateway` or `skein grpc-proxy`. */
export interface RunningProxy {
  /** `127.0.0.1:port`. */
  readonly endpoint: string;
  readonly program: Program;
  kill(): Promise<void>;
}

/** Starts a proxy on a free port, and waits until it is ready. */
export async function startProxy(
  kind: "gateway" | "grpc-proxy",
  flags: readonly string[],
  { command, prefix }: ServerProgram = skeinProgram(),
): Promise<RunningProxy> {
  const args = [command, ...prefix, kind, "start", "--listen-addr=127.0.0.1:0", ...flags];
  const program = new Program(args, cleanEnv(), ROOT);
  const kill = async (): Promise<void> => {
    program.kill("SIGKILL");
    await program.exited;
  };
  const ready = /"address":"([^"]+)".*"(?:started gRPC proxy|ready to proxy client requests)"/;
  await program.saw(ready).catch(async (error: unknown) => {
    await kill();
    throw error;
  });
  return { endpoint: ready.exec(program.stderr)![1]!, program, kill };
}

/** The value of an unlabelled metric at `url`. */
export async function metric(url: string, name: string): Promise<number> {
  const text = await (await fetch(url)).text();
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1]);
}
