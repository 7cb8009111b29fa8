import { cpSync, rmSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { Client } from "../../../src/client/index.ts";
import { type ServerProgram, startServer } from "../ctl/servers.ts";
import { needProgram, SKEIN } from "./tools.ts";

/** What a server reports about its data, without its own address. */
export interface DataReport {
  readonly kvs: readonly string[];
  readonly revision: number;
  readonly clusterId: string;
  readonly members: readonly string[];
  readonly hash: readonly number[];
}

/** Starts an etcd of this series on a data directory, asks for its data, and stops it. */
export function startedOn(dataDir: string, version = "3.7"): Promise<DataReport> {
  const command = needProgram("etcd", version);
  return saidBy({ label: `etcd ${version}`, command, prefix: [] }, dataDir);
}

/** The same with Skein, on a copy: the directory stays as no server has seen it. */
export async function skeinStartedOn(dataDir: string): Promise<DataReport> {
  const copy = `${dataDir}.skein`;
  cpSync(dataDir, copy, { recursive: true });
  try {
    return await saidBy(SKEIN, copy);
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

async function saidBy(program: ServerProgram, dataDir: string): Promise<DataReport> {
  const server = await startServer(program, [], dataDir);
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 20_000 });
  try {
    const { kvs, header } = await client.kv.range("\0", { rangeEnd: "\0" });
    const { members } = await client.cluster.memberList();
    const { hash, compactRevision, hashRevision } = await client.maintenance.hashKv();
    return {
      kvs: kvs.map((kv) => {
        const { createRevision, modRevision, version: count, lease } = kv;
        const bytes = [kv.key, kv.value].map((each) => Buffer.from(each).toString("base64"));
        return [...bytes, createRevision, modRevision, count, lease].join(" ");
      }),
      revision: header.revision,
      clusterId: header.clusterId.toString(16),
      members: members.map(({ id, name, peerURLs }) => [id.toString(16), name, ...peerURLs].join()),
      hash: [hash, compactRevision, hashRevision],
    };
  } catch (cause) {
    throw new Error(`${program.label} on ${dataDir} does not answer:\n${server.log()}`, { cause });
  } finally {
    client.close();
    await server.stop();
  }
}

/** @throws Error with both values, shortened, when they differ. */
export function expectEqual(what: string, found: unknown, wanted: unknown): void {
  if (isDeepStrictEqual(found, wanted)) return;
  const short = (value: unknown): string =>
    JSON.stringify(value, (_, each: unknown) =>
      typeof each === "bigint" ? each.toString(16) : each,
    )?.slice(0, 2000);
  throw new Error(`${what}:\nfound  ${short(found)}\nwanted ${short(wanted)}`);
}
