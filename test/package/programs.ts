import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { Program } from "../integration/program.ts";
import { ProcessOne } from "../integration/programs/process-one.ts";
import { checkStartAndExit } from "../integration/programs/start-and-exit.ts";
import { whyNoNamespaces } from "../namespaces.ts";
import { freePorts } from "../integration/server-process.ts";

/** Ends a process that hangs. A whole release build takes far less, even on a busy machine. */
const TIMEOUT_MS = 600_000;

/** Returns a program's standard output. Rejects, with all its output, if it fails. */
export async function output(
  cwd: string,
  [command, ...args]: readonly string[],
  env = process.env,
): Promise<string> {
  const options = { cwd, env, timeout: TIMEOUT_MS };
  const { stdout } = await promisify(execFile)(command!, args, options).catch((error: Error) => {
    throw new Error(`${error.message}\n${Reflect.get(error, "stdout")}`);
  });
  return stdout;
}

/** Runs the three programs in `bin`, with every feature that loads code or files late. */
export async function usePrograms(bin: string, cwd: string, env: NodeJS.ProcessEnv): Promise<void> {
  mkdirSync(cwd);
  const tool = (name: string, ...args: string[]) =>
    output(cwd, [path.join(bin, name), ...args], env);
  const [client, peer] = await freePorts(2);
  const url = `http://127.0.0.1:${client}`;
  const ctlFlags = [`--endpoints=${url}`, "--dial-timeout=60s", "--command-timeout=60s"];
  const ctl = (...args: string[]) => tool("skeinctl", ...ctlFlags, ...args);
  const config = [
    "name: 北京一",
    `listen-client-urls: ${url}`,
    `advertise-client-urls: ${url}`,
    `listen-peer-urls: https://127.0.0.1:${peer}`,
    "peer-transport-security: { auto-tls: true }",
    "enable-grpc-gateway: true",
    "enable-pprof: true",
    "io-threads: 2",
  ];
  writeFileSync(path.join(cwd, "skein.yml"), config.join("\n"));
  assert.match(await tool("skein", "--version"), /^Skein Version: \d/);
  await checkEtcdNames(bin, cwd, env);
  // It reads the templates and the units of the package.
  assert.match(await tool("skeinutl", "init", "prod", "a=h", "--backup-to=/b"), /^Wrote prod/);
  assert.match(await tool("skein", "grpc-proxy", "--help"), /grpc-proxy/);
  const options = { cwd, env, timeout: TIMEOUT_MS };
  const server = spawn(path.join(bin, "skein"), ["--config-file=skein.yml"], options);
  const exit = once(server, "exit");
  try {
    await untilReady(server.stderr);
    assert.match(readFileSync(`/proc/${server.pid}/comm`, "utf8"), /^skein$/m);
    assert.equal(await ctl("put", "a", "1"), "OK\n");
    assert.equal(await ctl("get", "a"), "a\n1\n");
    assert.equal(await ctl("get", "--", "--node-options=--version"), "", "Node takes no argument");
    assert.match(await ctl("member", "list", "-w", "table"), /│ {2}NAME {2}│.*│ 北京一 │/s);
    await useHttp(url);
    await loadConsole(url);
    await useConsoleCommand(
      new Program([path.join(bin, "skeinctl"), "console", ...ctlFlags], env, cwd),
    );
    await checkProcessOne(bin, cwd, env, ctlFlags);
    await checkStartAndExit(bin, url, cwd, env);
    await ctl("snapshot", "save", "saved.db");
    const status = await tool("skeinutl", "snapshot", "status", "saved.db", "-w", "json");
    assert.match(status, /"revision":2\b/);
    await ctl("user", "add", "root:secret");
    await ctl("user", "grant-role", "root", "root");
    await ctl("auth", "enable");
    assert.equal(await ctl("--user=root:secret", "get", "a"), "a\n1\n");
    await assert.rejects(ctl("--user=root:wrong", "get", "a"), /authentication failed/);
    server.kill("SIGTERM");
    const [code, signal] = (await exit) as [number | null, string | null];
    assert.ok(code === 0 || signal === "SIGTERM", `the server ended with ${code ?? signal}`);
  } finally {
    server.kill("SIGKILL");
    await exit;
  }
}

/** The programs run as process 1 of a container, and end at SIGTERM. */
async function checkProcessOne(
  bin: string,
  cwd: string,
  env: NodeJS.ProcessEnv,
  ctlFlags: readonly string[],
): Promise<void> {
  if (whyNoNamespaces() !== undefined) return;
  const start = (name: string, ...args: string[]) =>
    new ProcessOne([path.join(bin, name), ...args], env, cwd);
  using watch = start("skeinctl", ...ctlFlags, "watch", "a", "--rev=1");
  await watch.saw(/PUT/);
  await watch.signal("SIGTERM");
  assert.equal(await watch.exitCode(), 143);
  using version = start("skeinutl", "version");
  assert.equal(await version.exitCode(), 0);
  assert.match(version.stdout, /^skeinutl version/);
  const sockets = ["--listen-client-urls=unix://client:0", "--listen-peer-urls=unix://peer:0"];
  using server = start("skein", "--name=one", ...sockets);
  await server.saw(/ready to serve client/);
  await server.signal("SIGTERM");
  assert.equal(await server.exitCode(), 0);
}

function untilReady(log: NodeJS.ReadableStream): Promise<void> {
  const lines: string[] = [];
  return new Promise((resolve, reject) => {
    createInterface(log)
      .on("line", (line) => (line.includes("ready to serve client") ? resolve() : lines.push(line)))
      .on("close", () => reject(new Error(`the server did not start:\n${lines.join("\n")}`)));
  });
}

async function useHttp(url: string): Promise<void> {
  const body = JSON.stringify({ key: btoa("a") });
  const range = await fetch(`${url}/v3/kv/range`, { method: "POST", body });
  assert.match(await range.text(), /"value":"MQ=="/);
  const socket = new WebSocket(`${url.replace("http", "ws")}/v3/watch`);
  socket.onopen = () => socket.send(`{"create_request":${body}}\n`);
  const [message] = (await once(socket, "message", {
    signal: AbortSignal.timeout(TIMEOUT_MS),
  })) as [MessageEvent];
  socket.close();
  assert.match(String(message.data), /"created":true/);
}

async function useConsoleCommand(program: Program): Promise<void> {
  try {
    await program.saw(/\/console\//);
    const base = /(http:\S+)\/console\//.exec(program.stdout)![1]!;
    await loadConsole(base);
    const response = await fetch(`${base}/v3/kv/range`, { method: "POST", body: '{"key":"YQ=="}' });
    assert.match(await response.text(), /"value":"MQ=="/);
  } finally {
    program.kill("SIGKILL");
  }
}

/** Fetches the console's page, and every file that the page or one of its scripts names. */
async function loadConsole(url: string): Promise<void> {
  const names = new Set(["index.html"]);
  for (const name of names) {
    const response = await fetch(`${url}/console/${name}`);
    assert.equal(response.status, 200, name);
    const references = /(?:src="|href="|["`]\.\/)([\w-]+\.(?:js|css|svg))/g;
    for (const [, found] of (await response.text()).matchAll(references)) names.add(found!);
  }
  for (const name of ["app.js", "app.css", "yaml.js"]) assert.ok(names.has(name), name);
}

/** Links with etcd's names select the right program, which then reports etcd's version. */
async function checkEtcdNames(bin: string, cwd: string, env: NodeJS.ProcessEnv): Promise<void> {
  for (const suffix of ["", "ctl", "utl"]) {
    const link = path.join(cwd, `etcd${suffix}`);
    symlinkSync(path.join(bin, `skein${suffix}`), link);
    const text = await output(cwd, [link, suffix === "" ? "--version" : "version"], env);
    assert.match(text, new RegExp(`^etcd${suffix} [vV]ersion: 3\\.7\\.`));
  }
}
