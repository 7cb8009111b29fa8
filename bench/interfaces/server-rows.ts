/** The rows of the server's gRPC port, of its proxies, and of the libraries for Node. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import path from "node:path";
import { Client, ops } from "../../src/client/index.ts";
import { until } from "../../test/until.ts";
import { buildGenerator } from "../kubernetes/generator.ts";
import { createCertificates, isListening } from "../servers.ts";
import { checkListing, filledMember, keyOf, preload, repeat } from "./data.ts";
import { checkedLoad, oracle, PREFIX, type Row, type Stage } from "./stage.ts";

const PAGE = 500;
const PAGED_VALUE_BYTES = 4096;
const TXN_BYTES = 1_000_000;
const HOT_KEYS = 1000;

/** From the start of the process to its first put. */
async function start(stage: Stage, count: number): Promise<void> {
  await repeat(count, 1, async () => {
    const member = await stage.read(async () => {
      const started = await stage.spawnMember();
      await until(() => isListening(started.address));
      assert.equal(await stage.etcdctl(started, "put", "key", "value"), "OK\n");
      return started;
    });
    await member.stop();
    stage.pids.delete(member.pid);
  });
}

async function tlsConnections(stage: Stage, count: number): Promise<void> {
  const tls = await createCertificates(stage.dir);
  const endpoints = [`https://${(await stage.member({ tls })).address}`];
  await stage.read(() =>
    repeat(count, 8, async () => {
      using client = new Client({ endpoints, ...tls.clientOptions });
      assert.equal(await client.kv.exists("key"), false);
    }),
  );
}

async function tlsStorm(stage: Stage, connections: number): Promise<void> {
  const tls = await createCertificates(stage.dir);
  const { address } = await stage.member({ tls });
  const flags = Object.entries({ row: "storm", connections, addr: address, ...tls.loadFlags });
  const command = [buildGenerator("streams/crowds.go"), ...flags.map((f) => `--${f.join("=")}`)];
  const { stdout } = await stage.read(() => stage.helper(command));
  const failed = JSON.parse(stdout.replace("ready", ""))["failed first calls"];
  assert.equal(failed, 0, `${failed} of ${connections} first calls failed`);
}

/** Puts or gets, through the server's subcommand `proxy` if there is one. */
function calls(workload: "put" | "range", proxy?: string): Row["run"] {
  return async (stage, count) => {
    const member = await filledMember(stage, HOT_KEYS);
    const address = proxy ? await stage.proxy(member, [proxy, "start"]) : member.address;
    const job = () => checkedLoad(address, { workload, count, keys: HOT_KEYS, "check-gets": 1 });
    await (workload === "put" ? stage.write(job) : stage.read(job));
  };
}

async function pagedList(stage: Stage, keys: number): Promise<void> {
  const { address } = await filledMember(stage, keys, PAGED_VALUE_BYTES);
  const pages = { limit: Math.min(PAGE, keys), count: Math.ceil(keys / PAGE) };
  const flags = { workload: "list", keys, value: PAGED_VALUE_BYTES, conns: 1, inflight: 1 };
  await stage.read(() => checkedLoad(address, { ...flags, ...pages }));
}

function bulk(valueBytes: number): Row["run"] {
  return async (stage, keys) => {
    using client = new Client(`http://${(await stage.member()).address}`);
    const value = randomBytes(valueBytes);
    const puts = Array.from({ length: keys }, (_, at) => ops.put(keyOf(at), value));
    const each = TXN_BYTES / valueBytes;
    const commit = (at: number) =>
      client.kv
        .txn()
        .then(...puts.slice(at * each, (at + 1) * each))
        .commit();
    await stage.write(() => repeat(Math.ceil(keys / each), 4, commit));
    checkListing((await client.kv.keys(PREFIX)).join(), keys);
    assert.ok(value.equals((await client.kv.get(keyOf(keys - 1)))!.value));
  };
}

/** Runs `code` as an ES module in a new Node process, and returns what it prints. */
function script(stage: Stage, code: string): Promise<string> {
  return stage.read(() => stage.command(stage.node("--input-type=module", "--eval", code)));
}

function importOf(stage: Stage, file: string): string {
  return `await import(${JSON.stringify(path.join(stage.shared.packageDir, "dist", file))})`;
}

async function testMembers(stage: Stage, count: number): Promise<void> {
  if (!stage.isSkein) return start(stage, count);
  const code = `const { testMember } = ${importOf(stage, "embed-testing.mjs")};
    for (let at = 0; at < ${count}; at++) {
      await using member = await testMember();
      await member.client.kv.put("key", "value");
      console.log(await member.client.kv.getText("key"));
    }`;
  assert.equal(await script(stage, code), "value\n".repeat(count));
}

/** `skein` and `etcd3` are expressions for one call, which count the keys that it has handled. */
function nodeClient(skein: string, etcd3: string, isOneCall = false): Row["run"] {
  return async (stage, size) => {
    const member = await stage.member({ command: [oracle("etcd")] });
    await preload(member, size);
    stage.pids.clear();
    const url = JSON.stringify(`http://${member.address}`);
    const client = stage.isSkein
      ? `new (${importOf(stage, "client-index.mjs")}).Client(${url})`
      : `new (await import("etcd3")).Etcd3({ hosts: ${url} })`;
    const code = `const client = ${client};
      const numbers = Array(${isOneCall ? 1 : size}).keys();
      let handled = 0;
      await Promise.all(Array.from({ length: 64 }, async () => {
        for (const at of numbers) {
          const key = "${PREFIX}" + String(at).padStart(10, "0");
          const count = ${stage.isSkein ? skein : etcd3};
          handled += count;
        }
      }));
      client.close();
      console.log(String(handled));`;
    assert.equal(await script(stage, code), `${size}\n`);
  };
}

const CALLS = { peer: "etcd", size: 50_000, unit: "calls" } as const;
const CLIENT = { peer: "etcd3, clients only", size: 20_000, unit: "keys" } as const;

export const SERVER_ROWS: readonly Row[] = [
  { name: "start", peer: "etcd", size: 10, unit: "starts", run: start },
  { name: "grpc-put", ...CALLS, run: calls("put") },
  { name: "grpc-get", ...CALLS, run: calls("range") },
  { name: "paged-list", peer: "etcd", size: 50_000, unit: "values of 4 KiB", run: pagedList },
  { name: "bulk-20k", peer: "etcd", size: 15_000, unit: "values of 20 KB", run: bulk(20_000) },
  { name: "bulk-100k", peer: "etcd", size: 3000, unit: "values of 100 KB", run: bulk(100_000) },
  { name: "tls-connections", peer: "etcd", size: 1000, unit: "clients", run: tlsConnections },
  { name: "tls-storm", peer: "etcd", size: 4000, unit: "clients at once", run: tlsStorm },
  { name: "tcp-gateway-put", ...CALLS, size: 20_000, run: calls("put", "gateway") },
  { name: "grpc-proxy-put", ...CALLS, size: 20_000, run: calls("put", "grpc-proxy") },
  { name: "grpc-proxy-get", ...CALLS, size: 20_000, run: calls("range", "grpc-proxy") },
  { name: "test-member", peer: "nearest: etcd", size: 10, unit: "members", run: testMembers },
  {
    name: "client-put",
    ...CLIENT,
    run: nodeClient(
      `Number((await client.kv.put(key, "value")).header.revision > 0)`,
      `Number((await client.put(key).value("value")).header.revision > 0)`,
    ),
  },
  {
    name: "client-get",
    ...CLIENT,
    run: nodeClient(
      "Number((await client.kv.get(key)).value.length === 256)",
      "Number((await client.get(key).buffer()).length === 256)",
    ),
  },
  {
    name: "client-list",
    ...CLIENT,
    size: 10_000,
    run: nodeClient(
      `(await client.kv.range("${PREFIX}", { prefix: true })).kvs.length`,
      `(await client.getAll().prefix("${PREFIX}").exec()).kvs.length`,
      true,
    ),
  },
];
