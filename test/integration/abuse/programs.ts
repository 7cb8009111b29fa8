// The programs that the abuse suite attacks. Their listeners are discovered, not listed.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { SUBCOMMANDS } from "../../../src/cli/server/subcommands.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { startConsole } from "../../console/skeinctl.ts";
import { until } from "../../until.ts";
import type { Program } from "../program.ts";
import { Attacker } from "./attacker.ts";
import type { Attack } from "./attacks.ts";
import { fillConsul, probeConsul } from "./consul-attacks.ts";
import { type Fixture, MEMORY_LIMIT_MIB, serveNewClient, serveNewPage } from "./fixture.ts";
import { fillMetad, fillV2, probeMetad, probeV2 } from "./http-attacks.ts";
import { askOverTls } from "./record-attacks.ts";
import { fillShards, probeShards, SHARD_ATTACKS } from "./shard-attacks.ts";
import { startTool } from "./tools.ts";
import { fillZooKeeper, probeZooKeeper, ZOOKEEPER_ATTACKS } from "./zookeeper-attacks.ts";

/** A program that runs beside the fixture's member, or that member itself. */
export interface Running {
  readonly pid: number;
  /** The program serves only below this path. Of the attackers, only the reader knows it. */
  readonly secretPath?: string;
  /** Attacks on the data that only this program has. */
  readonly attacks?: readonly Attack[];
  /** Set for a program with TLS, which gets only the attacks on TLS. */
  readonly tls?: {
    readLog(): string;
    /** Makes a request on a new TLS connection. It is called all through an attack. */
    pulse(): Promise<void>;
  };
  /** Uses the program as a legitimate client does. Rejects if the client is not served. */
  probe?(): Promise<void>;
  stop?(): Promise<void>;
}

/** The subcommands whose main listener can have TLS. */
const TLS_TOOLS = ["consul", "grpc-proxy", "metad", "v2-proxy", "zookeeper"];

/** Starts each program with a memory limit of MEMORY_LIMIT_MIB, and with all of its listeners. */
export const PROGRAMS: Readonly<Record<string, (fixture: Fixture) => Promise<Running>>> = {
  member: async ({ member }) => ({ pid: member.pid }),
  async "member-with-v2"(fixture) {
    await fillV2(fixture);
    return { pid: fixture.member.pid, probe: () => probeV2(fixture.member.port) };
  },
  "member-with-shards": runShards,
  "cluster-with-shards": runShards,
  ...Object.fromEntries(SUBCOMMANDS.map(({ name }) => [name, runTool.bind(null, name)])),
  "member-with-tls": runTlsMember,
  "cluster-with-tls": runTlsMember,
  ...Object.fromEntries(TLS_TOOLS.map((name) => [`${name}-with-tls`, runTlsTool.bind(null, name)])),
  async console(fixture) {
    const endpoints = `--endpoints=${fixture.member.endpoint}`;
    const { program, base } = await startConsole(
      endpoints,
      `--memory-limit=${MEMORY_LIMIT_MIB}MiB`,
    );
    return {
      pid: program.child.pid!,
      secretPath: new URL(base).pathname,
      probe: () => serveNewPage(base),
      stop: () => stop(program),
    };
  },
};

/** The programs that need another cluster than one plain member. */
export const CLUSTERS: Readonly<Record<string, { flags: string[]; size: number; hasTls?: true }>> =
  {
    "member-with-v2": { flags: ["--enable-v2"], size: 1 },
    "member-with-shards": { flags: ["--shards=16"], size: 1 },
    "member-with-tls": { flags: [], size: 1, hasTls: true },
    // A put needs the peers' connections, which share their threads with the attack.
    "cluster-with-tls": { flags: [], size: 3, hasTls: true },
    // Each member holds one group, so the other members serve two thirds of each read.
    "cluster-with-shards": { flags: ["--shards=16", "--shard-replicas=1"], size: 3 },
  };

async function runShards(fixture: Fixture): Promise<Running> {
  await fillShards(fixture);
  return { pid: fixture.member.pid, attacks: SHARD_ATTACKS, probe: () => probeShards(fixture) };
}

async function runTlsMember({ member, tlsPort, tokens }: Fixture): Promise<Running> {
  const put = new Attacker(tlsPort, tokens.root).post("/v3/kv/put", `{"key":"${btoa("tls")}"}`);
  const pulse = async (): Promise<void> =>
    assert.match(await askOverTls(tlsPort, String(put)), /^HTTP\/1.1 200/);
  return { pid: member.pid, tls: { readLog: () => member.log, pulse } };
}

async function runTlsTool(name: string, { member, dir }: Fixture): Promise<Running> {
  const { certFile, keyFile } = await (await TestAuthority.create(dir)).issue(name);
  const { program, port } = await startTool(name, { endpoint: member.endpoint, dir }, [
    `--memory-limit=${MEMORY_LIMIT_MIB}MiB`,
    `--cert-file=${certFile}`,
    `--key-file=${keyFile}`,
  ]);
  const request =
    name === "zookeeper" ? "ruok" : "GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n";
  const pulse = async (): Promise<void> =>
    assert.match(await askOverTls(port, request), /^HTTP\/1.1 |^imok/);
  const tls = { readLog: () => program.stderr, pulse };
  return { pid: program.child.pid!, tls, stop: () => stop(program) };
}

/** The legitimate clients of the subcommands that serve more than their metrics. */
const PROBES: Readonly<Record<string, (port: number, log: string) => Promise<void>>> = {
  consul: probeConsul,
  gateway: serveNewClient,
  "grpc-proxy": serveNewClient,
  metad: probeMetad,
  "v2-proxy": probeV2,
  zookeeper: probeZooKeeper,
};

async function scrape(port: number): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${port}/metrics`, {
    headers: { connection: "close" },
  });
  assert.equal(response.status, 200, await response.text());
}

async function runTool(name: string, fixture: Fixture): Promise<Running> {
  if (name === "consul") await fillConsul(fixture);
  if (name === "v2-proxy") await fillV2(fixture);
  if (name === "metad") await fillMetad(fixture);
  const cluster = { endpoint: fixture.member.endpoint, dir: fixture.dir };
  const { program, port } = await startTool(name, cluster, [
    `--memory-limit=${MEMORY_LIMIT_MIB}MiB`,
  ]);
  const probe = (): Promise<void> => (PROBES[name] ?? scrape)(port, program.stderr);
  // metad answers 503 until it has loaded its data.
  if (name === "metad")
    await until(() =>
      probe().then(
        () => true,
        () => false,
      ),
    );
  if (name === "zookeeper") await fillZooKeeper(port);
  const attacks = name === "zookeeper" ? ZOOKEEPER_ATTACKS : [];
  return { pid: program.child.pid!, attacks, probe, stop: () => stop(program) };
}

async function stop(program: Program): Promise<void> {
  program.kill("SIGKILL");
  await program.exited;
  assert.doesNotMatch(program.stderr, /"level":"fatal"|failed to handle a request/);
}

const TCP_LISTEN = "0A";

/** The TCP ports on which a process listens, in the order in which it has opened them. */
export function listeningPorts(pid: number): number[] {
  const ports = new Map<string, number>();
  for (const line of readFileSync(`/proc/${pid}/net/tcp`, "latin1").split("\n")) {
    const [, local, , state, , , , , , inode] = line.trim().split(/\s+/);
    if (state === TCP_LISTEN) ports.set(`socket:[${inode}]`, Number.parseInt(local!.slice(-4), 16));
  }
  const found = readdirSync(`/proc/${pid}/fd`).flatMap((descriptor) => {
    try {
      return ports.get(readlinkSync(`/proc/${pid}/fd/${descriptor}`)) ?? [];
    } catch {
      // The process has closed the descriptor meanwhile.
      return [];
    }
  });
  return [...new Set(found)];
}

/** The peak resident memory since the last call. @throws Error if the process has exited. */
export function peakMib(pid: number): number {
  const peak = /^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"));
  if (peak === null) throw new Error(`process ${pid} has exited`);
  writeFileSync(`/proc/${pid}/clear_refs`, "5");
  return Math.round(Number(peak[1]) / 1024);
}
