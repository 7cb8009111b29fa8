// ZooKeeper 3.9.6 and `skein zookeeper` as processes.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { cleanEnv, Program, ROOT } from "../../integration/program.ts";
import { freePort } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { classPathOf, QUICK_START, QUIET, ZOOKEEPER } from "./java.ts";
import { digestOf } from "./random-requests.ts";

/** The login that passes every ACL, on both kinds of server. Curator's tests expect this one. */
export const SUPER_LOGIN = "curator-test";

/** A process that serves ZooKeeper's protocol. Disposal kills it with SIGKILL. */
export interface ZooServer extends AsyncDisposable {
  readonly program: Program;
  readonly port: number;
}

/** The answer to a four-letter word, or "" if there is none within two seconds. */
export function askWord(port: number, word: string): Promise<string> {
  const socket = net.connect({ port, host: "127.0.0.1", signal: AbortSignal.timeout(2000) });
  socket.write(word);
  return text(socket).catch(() => "");
}

async function serve(command: readonly string[], port: number): Promise<ZooServer> {
  // The server ends with the test, even if the test is killed.
  const program = new Program(["setpriv", "--pdeathsig=KILL", ...command], cleanEnv(), ROOT);
  await until(async () => {
    await sleep(100);
    assert.equal(program.child.exitCode, null, program.stderr);
    return (await askWord(port, "srvr")).includes("Mode: ");
  });
  const kill = async (): Promise<void> => {
    program.kill("SIGKILL");
    await program.exited;
  };
  return { program, port, [Symbol.asyncDispose]: kill };
}

/**
 * Starts ZooKeeper with its data in `dir`. `settings` are lines of zoo.cfg, and override ours.
 * `javaFlags` replace the flags for a quick start.
 */
export async function startOracle(
  dir: string,
  settings: readonly string[] = [],
  javaFlags: readonly string[] = QUICK_START,
): Promise<ZooServer> {
  const port = await freePort();
  const lines = [
    ...[`dataDir=${dir}`, `clientPort=${port}`, "clientPortAddress=127.0.0.1", "tickTime=2000"],
    ...["maxClientCnxns=0", "admin.enableServer=false", "4lw.commands.whitelist=*"],
    ...["extendedTypesEnabled=true", "forceSync=no"],
    `DigestAuthenticationProvider.superDigest=${digestOf(SUPER_LOGIN)}`,
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "authProvider.2=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
    ...settings,
  ];
  const config = path.join(dir, "zoo.cfg");
  mkdirSync(dir, { recursive: true });
  writeFileSync(config, lines.join("\n"));
  const main = "org.apache.zookeeper.server.ZooKeeperServerMain";
  return serve(["java", ...javaFlags, QUIET, "-cp", classPathOf(ZOOKEEPER), main, config], port);
}

/** Java flags with which ZooKeeper removes no container and no TTL node during a test. */
export const WITHOUT_CLEANUP = [...QUICK_START, "-Dznode.container.checkIntervalMs=86400000"];

/** Starts an instance of `skein zookeeper`. */
export async function startInstance(
  endpoints: readonly string[],
  ...flags: string[]
): Promise<ZooServer> {
  const port = await freePort();
  const { command, prefix } = skeinProgram();
  const own = [
    `--endpoints=${endpoints.join()}`,
    `--listen-addr=127.0.0.1:${port}`,
    `--super-user=digest:${digestOf(SUPER_LOGIN)}`,
  ];
  return serve([command, ...prefix, "zookeeper", ...own, ...flags], port);
}
