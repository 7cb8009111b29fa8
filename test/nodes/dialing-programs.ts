// Points each program at a server with a costly certificate. With TLS 1.2 a program that lacks the
// bound completes the handshake before it judges the certificate, which the server can see.

import assert from "node:assert/strict";
import { once } from "node:events";
import path from "node:path";
import { COSTLY_CHAINS, echoServer, presenting } from "../../src/x509/testing/costly.ts";
import { cleanEnv, Program, ROOT } from "../integration/program.ts";
import { startMember } from "./hostile-handshakes.ts";

/** Guards against a program that never dials. */
const TIMEOUT_MS = 60_000;
const MAINS: Readonly<Record<string, string>> = {
  skein: "scripts/start.cjs",
  skeinctl: "src/cli/ctl/main.ts",
};

/** Command lines. `URL` stands for the server, and `member` for `skein` with free ports. */
export const DIALING_PROGRAMS: readonly string[] = [
  "member --initial-cluster=default=http://localhost:2380,other=URL",
  "member --standby-of=URL --federation-name=west",
  "member --discovery-endpoints=URL --discovery-token=a --discovery-insecure-transport=false",
  "skein grpc-proxy start --endpoints=URL --listen-addr=127.0.0.1:0",
  "skein v2-proxy --endpoints=URL --listen-addr=127.0.0.1:0",
  "skein consul --endpoints=URL --http-addr=127.0.0.1:0 --dns-addr=127.0.0.1:0 --node=one",
  "skein metad --prefix=/ --endpoints=URL --listen=127.0.0.1:0",
  "skein zookeeper --endpoints=URL --listen-addr=127.0.0.1:0",
  "skein backup --endpoints=URL --to=backups",
  "skeinctl --endpoints=URL --dial-timeout=60s --command-timeout=60s get a",
];

/** @throws Error unless the program dials, and breaks the handshake off. */
export async function checkDialingProgram(line: string, dir: string): Promise<void> {
  await using server = await echoServer({
    ...presenting(COSTLY_CHAINS[0]![1]),
    maxVersion: "TLSv1.2",
  });
  const [name = "", ...args] = line.replace("URL", `https://127.0.0.1:${server.port}`).split(" ");
  const program =
    name === "member"
      ? (await startMember(process.execPath, dir, args)).program
      : new Program([process.execPath, path.join(ROOT, MAINS[name]!), ...args], cleanEnv(), dir);
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const outcome = await Promise.race([
    once(server, "tlsClientError", { signal }).then(
      () => "broken off",
      () => program.stderr,
    ),
    once(server, "secureConnection").then(() => "completed"),
  ]);
  program.kill("SIGKILL");
  await program.exited;
  assert.equal(outcome, "broken off");
}
