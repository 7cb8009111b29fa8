// The v2 API during a start, and with data that is costly to list or to expire.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, EtcdError } from "../../../src/client/index.ts";
import { NodeClock } from "../../../src/platform/node/clock.ts";
import { Expirer } from "../../../src/programs/v2/expirer.ts";
import { encodeNode, keyOf } from "../../../src/programs/v2/layout.ts";
import { ROOT_NODE, Snapshot } from "../../../src/programs/v2/snapshot.ts";
import { send } from "../../compat/v2/servers.ts";
import { until } from "../../until.ts";
import { spawnServer, withTempDir } from "../program.ts";
import { freePorts } from "../server-process.ts";
import { ask, memberFlags } from "./all-programs.ts";

test("a member with the v2 API and little memory", { timeout: 300_000 }, (t) =>
  withTempDir(async (dir) => {
    const ports = await freePorts(4);
    const port = ports[0]!;
    const [url, , ...peers] = ports.map((each) => `http://127.0.0.1:${each}`) as [
      string,
      ...string[],
    ];
    const start = (at: number) =>
      spawnServer(
        [
          ...memberFlags(`${dir}/${at}`, ports[at]!),
          `--name=${at}`,
          "--memory-limit=128MiB",
          `--listen-peer-urls=${peers[at]}`,
          `--initial-advertise-peer-urls=${peers[at]}`,
          `--initial-cluster=0=${peers[0]},1=${peers[1]}`,
        ],
        { ETCD_ENCRYPTION_KEY_COMMAND: `echo ${btoa("k".repeat(32))} # hunter2` },
      );
    const members = [start(0)];
    await t.test("holds v2 requests and /version until it is ready", async () => {
      await until(async () => (await ask(port, "GET /livez")).status === 200);
      const held = ["GET /version", "PUT /v2/keys/early"].map(async (line) => [
        (await ask(port, line)).status,
        members.length,
      ]);
      for (let round = 0; round < 3; round++) await ask(port, "GET /livez");
      members.push(start(1));
      assert.deepEqual(await Promise.all(held), [
        [200, 2],
        [201, 2],
      ]);
    });
    await t.test("does not log its key command", () => {
      assert.match(members[0]!.stderr, /ETCD_ENCRYPTION_KEY_COMMAND/);
      assert.doesNotMatch(members[0]!.stderr, /hunter2/);
    });
    await t.test("lists large values, and passes over a removal that is too large", async () => {
      const value = "\x01é".repeat(100_000);
      for (let at = 0; at < 30; at++) {
        const line = `PUT /large/${at < 8 ? "few" : "more"}/${at} value=${value}`;
        assert.equal((await send(url, line)).status, 201);
      }
      const { node } = await send(url, "GET /large/few");
      assert.equal(node.nodes!.filter((each) => each.value === value).length, 8);
      await send(url, "DELETE /large?recursive=true");
      await members[0]!.saw(/larger than max/);
      assert.equal((await send(url, "PUT /brief?ttl=0")).status, 201);
      await until(async () => (await send(url, "GET /brief")).status === 404);
    });
    for (const member of members) member.kill("SIGKILL");
    await Promise.all(members.map(({ exited }) => exited));
  }),
);

test(
  "nodes that cannot be deleted do not hold up the expiry of others",
  { timeout: 60_000 },
  async (t) => {
    const runTxn = async ({ compare }: { compare: { key: Uint8Array }[] }) => {
      const key = Buffer.from(compare[0]!.key).toString();
      if (key.includes("last")) return { succeeded: true };
      throw key.includes("7") ? new TypeError("a bug") : new EtcdError(3, "request is too large");
    };
    const client = { kv: { runTxn } } as unknown as Client;
    const { promise, resolve: onExpired } = Promise.withResolvers<void>();
    const expirer = new Expirer({ client, clock: new NodeClock(), onExpired, onError() {} });
    t.after(() => expirer.clear());
    for (let at = 1; at <= 200; at++) {
      const path = at < 200 ? `/${at}` : "/last";
      expirer.update(path, { ...ROOT_NODE, path, expiresMs: at });
    }
    await promise;
  },
);

test("a listing needs few round trips, and reads little of skipped subtrees", async () => {
  const paths = ["/a", "/b"].flatMap((dir) => [
    dir,
    ...Array.from({ length: 5000 }, (_, at) => `${dir}/${1000 + at}`),
  ]);
  const stored = paths.map((path) => ({ key: keyOf(path), value: encodeNode(ROOT_NODE) }));
  const list = async (isRecursive: boolean) => {
    const limits: number[] = [];
    const range = async (from: Uint8Array, { limit }: { limit: number }) => {
      const rest = stored.filter(({ key }) => Buffer.compare(key, from) >= 0);
      limits.push(limit);
      return { header: { revision: 1 }, kvs: rest.slice(0, limit), more: rest.length > limit };
    };
    const snapshot = new Snapshot(
      { client: { kv: { range } } as unknown as Client, options: {} },
      0,
    );
    const listed: string[] = [];
    for await (const { path } of snapshot.descendants("", () => isRecursive)) listed.push(path);
    return { limits, paths: listed };
  };
  assert.deepEqual(await list(false), { limits: [256, 256, 256], paths: ["/a", "/b"] });
  assert.deepEqual(await list(true), { limits: [256, 2048, 2048, 2048, 2048, 2048], paths });
});
