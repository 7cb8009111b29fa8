/**
 * Tries every flag of etcd with empty, zero, maximum and upper-case values, as flag, variable and
 * YAML, on both servers, followed by a put. A flag that etcd has removed is tried on the last
 * release that has it. An argument is a pattern that selects cases.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import http2 from "node:http2";
import net from "node:net";
import path from "node:path";
import { setTimeout } from "node:timers/promises";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { FlagSyntax } from "../../../src/cli/server/flag-table/flag-spec.ts";
import { envName, FLAGS, OLD_FLAGS } from "../../../src/cli/server/flag-table/flag-table.ts";
import { interpret } from "../../../src/cli/server/flags/interpret.ts";
import { cleanEnv, Program, ROOT, withTempDir } from "../../integration/program.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { documentedFlags } from "./real-flags.ts";

type Outcome = "serves" | "refuses the put" | "exits" | "crashes" | "hangs";

interface Case {
  readonly name: string;
  /** The release of etcd to compare with. */
  readonly release: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly yaml: string;
}

/** CI runs every hundredth case, which is about ten. */
const CI_STRIDE = 101;
/** Servers mostly wait for their election. */
const JOBS = 6;
const HANG_MS = 60_000;

/** Unix sockets in the working directory, so that cases need no ports. */
const BASE = {
  "listen-client-urls": "unix://client:0",
  "advertise-client-urls": "unix://client:0",
  "listen-peer-urls": "unix://peer:0",
};
/** A gRPC frame with a PutRequest for the key `k`. */
const PUT = Uint8Array.of(0, 0, 0, 0, 3, 0x0a, 1, 0x6b);
/** The first two fall back to a fixed port. Debian's etcd 3.4 is too old for the last. */
const UNTESTABLE = /^\w+ (listen-(client|peer)-urls=$|next-cluster-version-compatible=)/;
/** etcd refuses these harmless settings, and Skein serves. */
const LENIENT = [
  /^variable advertise-client-urls=$/,
  /^yaml auto-compaction-retention=0$/,
  /^flag (discovery-endpoints|cipher-suites|cors|log-outputs)=$/,
  /^(flag|variable) (cors|discovery-srv-name)=0$/,
  // etcd 3.5 accepts this.
  /^(flag|yaml) auto-compaction-mode=$/,
  // etcd 3.6 accepts these, because it does not read them.
  /^(variable|yaml) (debug|log-output|log-package-levels|proxy[\w-]*|experimental-backend[\w-]*)=/,
  /^yaml experimental-enable-v2v3=0$/,
];
/** etcd serves with these settings, and Skein refuses them with a remedy. */
const REFUSED = [
  /^(flag|variable) experimental-enable-v2v3=0$/,
  // No URL has TLS, so these would protect nothing.
  /^(flag|variable) (cert-file|trusted-ca-file|client-crl-file|\w+-cert-allowed-\w+)=0$/,
  /^\w+ (auto-tls|(peer-)?client-cert-auth)=TRUE$/,
];
/** The status of a call that was waiting when the start failed. */
const UNAVAILABLE = "14";

function valuesOf({ kind, defaultText }: FlagSyntax): readonly string[] {
  const int64Max = String(2n ** 63n - 1n);
  if (kind === "bool") return ["", "0", "TRUE"];
  if (kind === "uint32") return ["", "0", String(2 ** 32 - 1)];
  if (kind === "uint" || kind === "uint64") return ["", "0", String(2n ** 64n - 1n)];
  if (kind === "int" || kind === "int64") return ["", "0", "-1", int64Max];
  if (kind === "duration") return ["", "0", "-1ns", `${int64Max}ns`, "1S"];
  return [...new Set(["", "0", defaultText.toUpperCase()])];
}

function yamlValue({ kind, name }: FlagSyntax, value: string): string {
  if (/list$/i.test(kind) && name !== "cors" && name !== "host-whitelist") return `[${value}]`;
  if (kind === "duration" && value !== "") return value.replace(/ns$/, "");
  return /^[\w-]+$/.test(value) ? value : JSON.stringify(value);
}

function casesOf(flag: FlagSyntax, value: string, release: string): Case[] {
  const base = Object.entries(BASE).filter(([name]) => name !== flag.name);
  const args = base.map(([name, url]) => `--${name}=${url}`);
  const setting = `${flag.name}=${value}`;
  const cases: Case[] = [
    { name: `flag ${setting}`, release, args: [...args, `--${setting}`], env: {}, yaml: "" },
    { name: `variable ${setting}`, release, args, env: { [envName(flag.name)]: value }, yaml: "" },
  ];
  if (flag.fileKey === null) return cases;
  const keys = flag.fileKey.map((key, depth) => `${"  ".repeat(depth)}${key}:`).join("\n");
  const lines = [...base.map((each) => each.join(": ")), `${keys} ${yamlValue(flag, value)}`];
  const yaml = lines.join("\n");
  return [
    ...cases,
    { name: `yaml ${setting}`, release, args: ["--config-file=c.yml"], env: {}, yaml },
  ];
}

/** Resolves with the gRPC status, or null if the connection failed. */
function put(socket: string, signal: AbortSignal): Promise<string | null> {
  const session = http2.connect("http://localhost", {
    createConnection: () => net.connect(socket),
  });
  const headers = {
    ":method": "POST",
    ":path": "/etcdserverpb.KV/Put",
    "content-type": "application/grpc",
  };
  return new Promise<string | null>((resolve) => {
    const onHeaders = (fields: http2.IncomingHttpHeaders): void => {
      if ("grpc-status" in fields) resolve(String(fields["grpc-status"]));
    };
    const onEnd = (): void => resolve(null);
    session.on("error", onEnd);
    const stream = session.request(headers, { signal });
    stream.on("response", onHeaders).on("trailers", onHeaders);
    stream.on("error", onEnd).on("close", onEnd).resume().end(PUT);
  }).finally(() => session.destroy());
}

function outcomeOf(command: readonly string[], each: Case): Promise<Outcome> {
  return withTempDir(async (dir) => {
    writeFileSync(`${dir}/c.yml`, each.yaml);
    const server = new Program([...command, ...each.args], cleanEnv(each.env), dir);
    const deadline = AbortSignal.timeout(HANG_MS);
    const socket = `${dir}/client:0`;
    try {
      while (!deadline.aborted) {
        const ending = await Promise.race([server.exited, setTimeout(100, null)]);
        if (ending !== null) {
          const isCrash = ending.signal !== null || /^panic|a bug of Skein/m.test(server.stderr);
          return isCrash ? "crashes" : "exits";
        }
        const status = existsSync(socket) ? await put(socket, deadline) : null;
        if (status === null || status === UNAVAILABLE) continue;
        return status === "0" ? "serves" : "refuses the put";
      }
      return "hangs";
    } finally {
      server.kill("SIGKILL");
      await server.exited;
    }
  });
}

/** Parses in this process, and starts one server for each distinct configuration. */
function ofSkein(each: Case, known: Map<string, Promise<Outcome>>): Promise<Outcome> {
  const readFile = (name: string): string => {
    if (name !== "c.yml") throw new Error(`open ${name}: no such file or directory`);
    return each.yaml;
  };
  const parsed = interpret(each.args, { env: each.env, readFile, hasMember: () => false });
  if (parsed.kind !== "run") return Promise.resolve("exits");
  const key = JSON.stringify([parsed.config, parsed.log]);
  const command = [process.execPath, path.join(ROOT, "scripts/start.cjs")];
  if (!known.has(key)) known.set(key, outcomeOf(command, each));
  return known.get(key)!;
}

function isAcceptable({ name }: Case, etcd: Outcome, skein: Outcome): boolean {
  if (skein === "crashes" || skein === "hangs") return false;
  if (etcd === "crashes" || etcd === "hangs") return true;
  if (REFUSED.some((each) => each.test(name))) return skein === "exits";
  return skein === (LENIENT.some((each) => each.test(name)) ? "serves" : etcd);
}

function etcdOf(release: string): string {
  const etcd = oraclePath("etcd", release);
  if (etcd === undefined) throw new Error(`etcd ${release} is missing: npm run oracles`);
  return etcd;
}

function allCases(): Case[] {
  const etcdFlags = new Set(documentedFlags(etcdOf("3.7")));
  const current = FLAGS.filter(({ name }) => etcdFlags.has(name)).flatMap((flag) =>
    valuesOf(flag).flatMap((value) => casesOf(flag, value, "3.7")),
  );
  const old = OLD_FLAGS.flatMap((flag) =>
    valuesOf(flag).flatMap((value) => casesOf(flag, value, flag.lastRelease)),
  );
  return [...current, ...old];
}

/** Runs the suite. etcd's outcomes are cached below `.cache`. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const cases = allCases()
    .filter(({ name }) => !UNTESTABLE.test(name) && new RegExp(args[0] ?? "").test(name))
    .filter((_each, at) => size === "full" || at % CI_STRIDE === seed % CI_STRIDE);
  const file = path.join(ROOT, ".cache", "etcd-flag-outcomes.json");
  mkdirSync(path.dirname(file), { recursive: true });
  const cached = JSON.parse(existsSync(file) ? readFileSync(file, "utf8") : "{}") as Record<
    string,
    Outcome
  >;
  const known = new Map<string, Promise<Outcome>>();
  const queue = cases.values();
  let failed = 0;
  const work = async (): Promise<void> => {
    for (const each of queue) {
      const etcd = etcdOf(each.release);
      const key = JSON.stringify([etcd, each]);
      const theirs = cached[key] ?? (await outcomeOf([etcd], each));
      // A busy machine can look like a hang.
      if (theirs !== "hangs") cached[key] = theirs;
      const ours = await ofSkein(each, known);
      if (isAcceptable(each, theirs, ours)) continue;
      failed += 1;
      console.log(`${each.name}: etcd ${theirs}, Skein ${ours}`);
    }
  };
  await Promise.all(Array.from({ length: JOBS }, work));
  writeFileSync(file, JSON.stringify(cached));
  return { passed: cases.length - failed, failed };
}
