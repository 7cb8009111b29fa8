/** Compares the HTTP chunks and the WebSocket frames of the gateway's streams with etcd's. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import net from "node:net";
import { test } from "node:test";
import tls from "node:tls";
import { clientFrame, FramingReader, webSocketRequest } from "../../../src/edge/testing/framing.ts";
import { isClientStreaming, METHODS } from "../../../src/rpc/methods.ts";
import { until } from "../../until.ts";
import { type HardServer, startHardServer } from "../connections/servers.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { needOracle } from "../oracles/oracles.ts";
import { post } from "./cases.ts";
import { send } from "./client.ts";

/** Around the sizes at which either server treats a message differently. */
const VALUE_BYTES = [1, 1500, 20_000, 100_000, 140_000, 1_000_000, 3_500_000];
const KEYS_PER_TXN = 125;
const LEASE = "7";

type Call = (path: string, body: object) => Promise<Record<string, unknown>>;

/** What a stream is asked, and what makes it send messages. */
interface Scenario {
  readonly path: string;
  /** Runs before the streams are opened. Returns their request. */
  prepare(call: Call): Promise<object>;
  /** Yields after each change that causes one message, or one series of fragments. */
  changes?(call: Call): AsyncIterable<unknown>;
  /** The messages depend on the server's files, and the stream ends by itself. */
  readonly isSnapshot?: true;
}

const valueOf = (bytes: number): string => Buffer.alloc(bytes, "value").toString("base64");
const prefixOf = (name: string) => ({ key: btoa(`${name}/`), range_end: btoa(`${name}0`) });

/** A watch of `keys` keys with values of `valueBytes`, which one request deletes. */
function deletion(name: string, keys: number, valueBytes: number, fragment: boolean): Scenario {
  return {
    path: "watch",
    async prepare(call) {
      const value = valueOf(valueBytes);
      for (let first = 0; first < keys; first += KEYS_PER_TXN) {
        const success = Array.from({ length: KEYS_PER_TXN }, (_, at) => ({
          request_put: { key: btoa(`${name}/${first + at}`), value },
        }));
        await call("kv/txn", { success });
      }
      return { create_request: { ...prefixOf(name), prev_kv: true, fragment } };
    },
    async *changes(call) {
      yield await call("kv/deleterange", prefixOf(name));
    },
  };
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  "lease renewals": {
    path: "lease/keepalive",
    prepare: (call) => call("lease/grant", { ID: LEASE, TTL: 3600 }).then(() => ({ ID: LEASE })),
  },
  "a snapshot": { path: "maintenance/snapshot", prepare: async () => ({}), isSnapshot: true },
  "a watch of values of all sizes": {
    path: "watch",
    prepare: async () => ({ create_request: { key: btoa("k"), prev_kv: true } }),
    async *changes(call) {
      for (const bytes of VALUE_BYTES)
        yield await call("kv/put", { key: btoa("k"), value: valueOf(bytes) });
    },
  },
  "a watch of many deletions": deletion("many", 5000, 700, false),
  "a watch in fragments": deletion("fragments", 250, 20_000, true),
  "an observer of values of all sizes": {
    path: "election/observe",
    async prepare(call) {
      await call("election/campaign", { name: btoa("e"), lease: LEASE });
      return { name: btoa("e") };
    },
    async *changes(call) {
      const key = btoa(`e/${LEASE}`);
      for (const bytes of VALUE_BYTES)
        yield await call("kv/put", { key, lease: LEASE, value: valueOf(bytes) });
    },
  },
};

/** Opens a stream, and returns its chunks or frames as they arrive. */
function open(stack: DisposableStack, url: string, request: readonly (string | Buffer)[]) {
  const address = { host: "127.0.0.1", port: Number(new URL(url).port) };
  const socket = url.startsWith("https")
    ? tls.connect({ ...address, rejectUnauthorized: false })
    : net.connect(address);
  stack.defer(() => void socket.destroy());
  const reader = new FramingReader();
  socket.on("data", (piece: Buffer) => reader.push(piece)).write(request[0]!);
  // A WebSocket may send only after the handshake.
  if (request.length > 1) socket.once("data", () => socket.write(request[1]!));
  return reader.units;
}

/** A chunk or frame in short. It must be one whole message. */
function summaryOf(unit: string): string {
  assert.ok(/^\{"result":.*\}\n?$/s.test(unit), `a part of a message: ${unit.slice(0, 60)}`);
  const { header, ...result } = JSON.parse(unit).result;
  const text = JSON.stringify(result);
  return `${header?.revision} ${text.length} ${createHash("sha256").update(text).digest("hex")}`;
}

/** Runs a scenario. Returns what each kind of connection has received. */
async function play(server: HardServer, scenario: Scenario): Promise<Record<string, string[]>> {
  using stack = new DisposableStack();
  const { path, isSnapshot = false } = scenario;
  const call: Call = async (path, body) => {
    const answer = await send(server.endpoint, post(path, body));
    assert.equal(answer.status, 200, answer.body);
    return JSON.parse(answer.body);
  };
  const body = JSON.stringify(await scenario.prepare(call));
  const head = `POST /v3/${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`;
  const streams = new Map<string, string[]>();
  for (const url of [server.plainUrl, server.tlsUrl]) {
    const { protocol } = new URL(url);
    streams.set(`chunks, ${protocol}`, open(stack, url, [`${head}\r\n\r\n${body}`]));
    // On etcd, other calls wait for the end of their request, which a WebSocket cannot send.
    if (isClientStreaming(METHODS.find(({ paths }) => paths.includes(`/v3/${path}`))!))
      streams.set(
        `frames, ${protocol}`,
        open(stack, url, [webSocketRequest(path), clientFrame(body)]),
      );
  }
  // etcd sends the newline after a large message as a chunk of its own, which clients skip.
  const summaries = (units: string[]): string[] =>
    units.filter((unit) => unit.length > 1).map(summaryOf);
  const isLast = (unit: string): boolean =>
    unit.length > 1 && !/"fragment": ?true/.test(unit.slice(0, 300));
  const received = async (count: number): Promise<void> => {
    for (const units of streams.values())
      await until(() => (isSnapshot ? units.at(-1) === "" : units.filter(isLast).length >= count));
  };
  let count = 1;
  await received(count);
  for await (const _ of scenario.changes?.(call) ?? []) await received(++count);
  return Object.fromEntries(Array.from(streams, ([kind, units]) => [kind, summaries(units)]));
}

test("each stream of the gateway has a scenario", () => {
  const paths = METHODS.filter(({ kind }) => kind !== "unary").flatMap((method) => method.paths);
  const covered = Object.values(SCENARIOS).map(({ path }) => `/v3/${path}`);
  assert.deepEqual(new Set(covered), new Set(paths));
});

test("each message of a stream is one chunk or one frame, as on etcd", async (t) => {
  const command = needOracle(t, "etcd");
  if (command === undefined) return;
  await using etcd = await startHardServer({ label: "etcd", command, prefix: [] });
  await using skein = await startHardServer(skeinProgram());
  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    await t.test(name, async () => {
      const expected = await play(etcd, scenario);
      const actual = await play(skein, scenario);
      if (scenario.isSnapshot !== true) assert.deepEqual(actual, expected);
    });
  }
});
