/**
 * Every program of ours that receives deletions from a watch. The watch of `skein zookeeper`
 * filters them out, and a standby cluster reads the log instead.
 */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { Client } from "../../../src/client/index.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Place, stateOf } from "../../integration/backup/checks.ts";
import type { Program } from "../../integration/program.ts";
import { eventually, freeAddress, KEYS, MeasuredServer } from "./server.ts";

const PREFIX = "/big/";
const RANGE = { key: Buffer.from(PREFIX), rangeEnd: Buffer.from("/big0") };

/** A program that is ready for the deletion. */
export interface Watching {
  /** The keys to delete. Default: those that `fill` has put. */
  readonly prefix?: string;
  /** Resolves when the program has all events of the deletion at `revision`. */
  arrived(revision: number): Promise<unknown>;
  /** Further checks, whose cost does not count. */
  verify?(revision: number): Promise<void>;
}

/** How a program uses its watch. etcdctl is measured in the same way. */
export type Usage = "live" | "live with prev_kv" | "history";

/** Puts the keys, and starts the program. */
export type Start = (server: MeasuredServer, stack: AsyncDisposableStack) => Promise<Watching>;

function untilPrinted(program: Program, event: RegExp, count = KEYS): Promise<void> {
  return eventually("all events", () => program.stdout.match(event)?.length === count);
}

function watchCommand(tool: "etcdctl" | "skeinctl", ...flags: string[]): Start {
  return async (server) => {
    await server.fill(PREFIX);
    const program = server[tool]("watch", PREFIX, "--prefix", ...flags);
    await server.untilWatched();
    return { arrived: () => untilPrinted(program, /^DELETE$/gm) };
  };
}

/** A program that starts after the deletion. */
function afterwards(run: (server: MeasuredServer, revision: number) => Promise<void>): Start {
  return async (server) => {
    await server.fill(PREFIX);
    return { arrived: (revision) => run(server, revision) };
  };
}

/** What etcd's own client costs. */
export const BASELINES: Readonly<Record<Usage, Start>> = {
  live: watchCommand("etcdctl"),
  "live with prev_kv": watchCommand("etcdctl", "--prev-kv"),
  history: afterwards((server) =>
    untilPrinted(server.etcdctl("watch", PREFIX, "--prefix", "--prev-kv", "--rev=1"), /^DELETE$/gm),
  ),
};

const library: Start = async (server, stack) => {
  await server.fill(PREFIX);
  const client = stack.use(new Client({ endpoints: server.endpoint, maxReceiveBytes: 2 ** 21 }));
  const next = client.watch(PREFIX, { prefix: true }).next();
  await server.untilWatched();
  return { arrived: async () => assert.equal((await next).value!.events.length, KEYS) };
};

const changes = afterwards((server) => untilPrinted(server.skeinctl("changes"), / DELETE /g));

const doctor = afterwards(async (server) => {
  const program = server.skeinctl("doctor");
  await program.exited;
  assert.match(program.stdout, /\/big\//);
});

const mirror: Start = async (server, stack) => {
  await server.fill(PREFIX);
  const copy = stack.use(await MeasuredServer.start("etcd"));
  server.skeinctl("make-mirror", copy.endpoint, `--prefix=${PREFIX}`, "--max-txn-ops=5000");
  const until = (count: number) =>
    eventually(`${count} copies`, async () => {
      const range = await copy.client.kv.range(PREFIX, { prefix: true, countOnly: true });
      return range.count === count;
    });
  await until(KEYS);
  await server.untilWatched();
  return { arrived: () => until(0) };
};

const backup: Start = async (server) => {
  await server.fill(PREFIX);
  const { revision: before } = (await server.client.kv.put("kept", "v")).header;
  const place = new Place(`${server.dir}/target`, server.dir);
  const program = server.skein("backup", `--to=${place.location}`, "--flush-interval=50ms");
  await place.reached(before);
  return {
    arrived: (revision) => place.reached(revision),
    async verify(revision) {
      await place.assertRestores(await stateOf(server.client, before));
      await place.assertRestores(await stateOf(server.client, revision));
      assert.equal((await place.backups()).length, 1);
      assert.doesNotMatch(program.stderr, /fail/);
    },
  };
};

/** The proxy's own client asks for fragments, and must get them from the proxy. */
const proxy: Start = async (server, stack) => {
  await server.fill(PREFIX);
  const address = await freeAddress();
  server.skein("grpc-proxy", "start", `--listen-addr=${address}`);
  const client = stack.use(new Client({ endpoints: address }));
  await eventually("the proxy", () => client.kv.range("a").then(Boolean));
  const value = { ...pb.createWatchCreateRequest(), ...RANGE, fragment: true };
  const request = pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
  const call = client.callStream("/etcdserverpb.Watch/Watch", request);
  await call.next();
  return {
    async arrived() {
      const counts: number[] = [];
      for await (const bytes of call) {
        const { events, fragment } = pb.decodeWatchResponse(bytes, 0, bytes.length);
        counts.push(events.length);
        if (!fragment) break;
      }
      assert.ok(counts.length > 1, "the response has fragments");
      assert.equal(
        counts.reduce((sum, count) => sum + count),
        KEYS,
      );
    },
  };
};

const webConsole: Start = async (server) => {
  await server.fill(PREFIX);
  const program = server.skeinctl("console", `--listen-addr=${await freeAddress()}`);
  await program.saw(/http:\S+/);
  const url = new URL("../v3/watch", /http:\S+/.exec(program.stdout)![0]);
  const range = { key: btoa(PREFIX), range_end: btoa("/big0") };
  const body = JSON.stringify({ create_request: { ...range, fragment: true } });
  const headers = { "content-type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body });
  assert.equal(response.status, 200);
  return {
    async arrived() {
      let count = 0;
      const input = Readable.fromWeb(response.body!);
      for await (const line of createInterface(input)) {
        count += JSON.parse(line).result.events?.length ?? 0;
        if (count >= KEYS) break;
      }
      input.destroy();
      assert.equal(count, KEYS);
    },
  };
};

const confd: Start = async (server) => {
  await server.fill(PREFIX);
  const { dir } = server;
  for (const folder of ["conf.d", "templates"]) mkdirSync(`${dir}/${folder}`);
  const resource = `[template]\nsrc = "count"\ndest = "${dir}/count"\nkeys = ["/big"]\n`;
  writeFileSync(`${dir}/conf.d/count.toml`, resource);
  writeFileSync(`${dir}/templates/count`, '{{len (ls "/big")}}');
  server.skein("confd", `--confdir=${dir}`, "--watch");
  const until = (count: number) =>
    eventually(`${count} keys`, () => readFileSync(`${dir}/count`, "utf8") === String(count));
  await until(KEYS);
  await server.untilWatched();
  return { arrived: () => until(0) };
};

function untilStatus(url: string, status: number): Promise<void> {
  return eventually(`${status} from ${url}`, async () => {
    const response = await fetch(url);
    await response.arrayBuffer();
    return response.status === status;
  });
}

const metad: Start = async (server) => {
  await server.fill(PREFIX);
  const manage = await freeAddress();
  server.skein(
    "metad",
    "--prefix=/",
    `--listen=${await freeAddress()}`,
    `--listen-manage=${manage}`,
  );
  await untilStatus(`http://${manage}/v1/data/big`, 200);
  await server.untilWatched();
  return { arrived: () => untilStatus(`http://${manage}/v1/data/big`, 404) };
};

/** Writes `url` through the program, and copies that key. Returns the prefix of the copies. */
async function fillLike(server: MeasuredServer, url: string): Promise<string> {
  await eventually("a write", async () => (await fetch(url, { method: "PUT" })).ok);
  const { kvs } = await server.client.kv.range("", { prefix: true });
  const model = kvs.find((kv) => kv.keyText().includes("big/model"))!;
  const [prefix, suffix] = model.keyText().split("model");
  await server.client.kv.delete(model.key);
  await server.fill(prefix!, model.value, suffix);
  return prefix!;
}

const consul: Start = async (server) => {
  const address = await freeAddress();
  server.skein("consul", `--http-addr=${address}`, "--dns-addr=");
  const folder = `http://${address}/v1/kv/big/`;
  const prefix = await fillLike(server, `${folder}model`);
  await eventually("all keys", async () => {
    const keys = (await (await fetch(`${folder}?keys`)).json()) as string[];
    return keys.length === KEYS;
  });
  return { prefix, arrived: () => untilStatus(`${folder}?keys&stale`, 404) };
};

const v2: Start = async (server) => {
  const address = await freeAddress();
  server.skein("v2-proxy", `--listen-addr=${address}`);
  const folder = `http://${address}/v2/keys/big`;
  const prefix = await fillLike(server, `${folder}/model`);
  const eventAt = async (url: string, revision: number) => {
    const response = await fetch(`${url}?wait=true&recursive=true&waitIndex=${revision}`);
    return (await response.json()) as object;
  };
  await eventAt(folder, (await server.client.kv.range("a")).header.revision);
  return {
    prefix,
    async arrived(revision) {
      const expected = { action: "delete", node: { key: "/big", modifiedIndex: revision } };
      assert.partialDeepStrictEqual(await eventAt(folder, revision), expected);
    },
  };
};

/** The programs by name. */
export const WATCHERS: Readonly<Record<string, readonly [Usage, Start]>> = {
  library: ["live", library],
  watch: ["live", watchCommand("skeinctl")],
  "watch --prev-kv": ["live with prev_kv", watchCommand("skeinctl", "--prev-kv")],
  changes: ["history", changes],
  doctor: ["history", doctor],
  "make-mirror": ["live", mirror],
  backup: ["live", backup],
  "grpc-proxy": ["live", proxy],
  console: ["live", webConsole],
  confd: ["live", confd],
  metad: ["live", metad],
  consul: ["live", consul],
  "v2-proxy": ["live with prev_kv", v2],
};

/** The prefix that a scenario deletes. */
export function prefixOf({ prefix = PREFIX }: Watching): string {
  return prefix;
}
