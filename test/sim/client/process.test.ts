// What clients and supervisors see of a process while its replica is not available.

import assert from "node:assert/strict";
import { test } from "node:test";
import { sendRequest } from "../../../src/consensus/transport/http-client.ts";
import { grpcBlock, grpcMessage, RawClient } from "../../../src/edge/testing/raw-client.ts";
import type { ByteSocket } from "../../../src/platform/network.ts";
import {
  createRangeRequest,
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeRangeRequestToBytes,
  encodeWatchCreateRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { FrameType } from "../../../src/wire/h2/frames.ts";
import { rawFrame } from "../../../src/wire/h2/testing/raw-frames.ts";
import { clusterOf, NAMES, ThreeMembers, url } from "./three-members.ts";

const END_STREAM = 1;
const END_HEADERS = 4;
const WATCH_STREAM = 1;
const RANGE_STREAM = 3;
const MISSED_PUTS = 30;
const SAVED = "received and saved database snapshot";

/** The status is 0 if there is no response within 100 ms. */
function get(world: ThreeMembers, name: string, path: string, port = 2379) {
  const from = { clock: world.clock, network: world.net.host("probe") };
  const request = { url: url(name, port).text, method: "GET", path, timeoutMs: 100 } as const;
  return world.until(
    new Promise<{ status: number; text: string }>((resolve) => {
      sendRequest(from, request, (response) => {
        resolve({ status: response?.status ?? 0, text: new TextDecoder().decode(response?.body) });
      });
    }),
  );
}

async function assertAliveButNotReady(world: ThreeMembers, name: string, port?: number) {
  const expected = { "/livez": 200, "/metrics": 200, "/health": 503, "/readyz": 503 };
  for (const [path, status] of Object.entries(expected)) {
    assert.equal((await get(world, name, path, port)).status, status, path);
  }
}

/** One HTTP/2 connection that never reconnects or resumes anything. */
async function connectRaw(world: ThreeMembers, name: string): Promise<RawClient> {
  const client = new RawClient(world.clock);
  const pipe = (from: ByteSocket, to: ByteSocket): void =>
    from.attach({
      onData: (chunk) => void to.write(Uint8Array.from(chunk)),
      onDrain: () => {},
      onEnd: () => to.end(),
      onClose: () => to.end(),
    });
  let isConnected = false;
  const connected = (socket: ByteSocket): void => {
    pipe(socket, client.server);
    pipe(client.server, socket);
    client.hello();
    isConnected = true;
  };
  world.net.host("raw").connect(url(name, 2379).address, connected, assert.ifError);
  await world.untilTrue(() => isConnected);
  return client;
}

function call(client: RawClient, stream: number, method: string, request: Uint8Array): void {
  client.send(
    rawFrame(FrameType.headers, END_HEADERS, stream, grpcBlock(`/etcdserverpb.${method}`)),
    rawFrame(
      FrameType.data,
      stream === WATCH_STREAM ? 0 : END_STREAM,
      stream,
      grpcMessage(request),
    ),
  );
}

function readSerializable(client: RawClient): void {
  const range = { ...createRangeRequest(), key: Buffer.from("k"), serializable: true };
  call(client, RANGE_STREAM, "KV/Range", encodeRangeRequestToBytes(range));
}

/** What the watch stream has delivered: revisions of events, and other responses in words. */
function watched(client: RawClient): (number | string)[] {
  const body = Buffer.concat(client.streams.get(WATCH_STREAM)!.body);
  const seen: (number | string)[] = [];
  for (let at = 0; at < body.length;) {
    const end = at + 5 + body.readUInt32BE(at + 1);
    const response = decodeWatchResponse(body, at + 5, end);
    if (response.created) seen.push("created");
    if (response.canceled) seen.push(`compacted at ${response.compactRevision}`);
    seen.push(...response.events.map(({ kv }) => kv!.modRevision));
    at = end;
  }
  return seen;
}

/** A partitioned follower with a watch that saw revision 2. `heal` makes it get a Raft snapshot. */
async function laggingFollower() {
  const world = new ThreeMembers();
  const members = await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  const member = members.find((each) => each.status().leader !== each.status().memberId)!;
  const name = NAMES[members.indexOf(member)]!;
  const others = NAMES.filter((each) => each !== name);
  const { kv } = world.connect(others[0]!);
  const raw = await connectRaw(world, name);
  const create = encodeWatchCreateRequestToBytes({
    ...createWatchCreateRequest(),
    key: Buffer.from("k"),
  });
  call(raw, WATCH_STREAM, "Watch/Watch", Uint8Array.of(0x0a, create.length, ...create));
  await world.pass(100);
  await world.until(kv.put("k", "first"));
  await world.pass(200);
  world.net.partition([name], others);
  for (let put = 0; put < MISSED_PUTS; put += 1) await world.until(kv.put("k", "missed"));
  const heal = async (): Promise<void> => {
    await world.pass(5000);
    for (const other of others) world.net.reset(name, other);
    world.net.heal();
    await world.untilTrue(() => world.lines.get(name)!.includes(SAVED));
  };
  return { world, member, name, others, kv, raw, heal };
}

test("a member without quorum answers /livez and /metrics, and holds gRPC calls", async () => {
  const world = new ThreeMembers();
  const starting = world.start("m0", { listenMetricsUrls: [url("m0", 2381)] });
  await world.pass(1000);
  const raw = await connectRaw(world, "m0");
  await world.pass(100);
  assert.equal(raw.frames.length, 0, "the handshake waits, so a client uses other members");
  readSerializable(raw);
  await world.pass(2000);
  for (const port of [2379, 2381]) await assertAliveButNotReady(world, "m0", port);
  assert.match((await get(world, "m0", "/metrics")).text, /^etcd_server_has_leader 0$/mu);
  assert.equal(raw.outcome(RANGE_STREAM), "nothing");
  await world.until(Promise.all([starting, world.start("m1")]));
  assert.equal((await get(world, "m0", "/readyz")).status, 200);
  assert.match(raw.outcome(RANGE_STREAM), /\] 0 ?$/u);
});

test("a member looking for its cluster is alive, and refuses peers at once", async () => {
  const world = new ThreeMembers();
  world.net.partition(["m0"], ["m1", "m2"]);
  void world.start("m0");
  await world.pass(10);
  await assertAliveButNotReady(world, "m0");
  assert.equal((await get(world, "m0", "/members", 2380)).status, 503);
});

test("a taken port leaves no files or listeners; a lone member has a peer port", async () => {
  for (const [port, remedy] of [
    [2379, /--listen-client-urls/u],
    [2380, /--listen-peer-urls/u],
    [2381, /--listen-metrics-urls/u],
  ] as const) {
    const world = new ThreeMembers();
    const taken = world.net.listen("m0", url("m0", port).address, () => {});
    assert.ok(!(taken instanceof Error));
    const flags = { initialCluster: clusterOf(1), listenMetricsUrls: [url("m0", 2381)] };
    await assert.rejects(world.until(world.start("m0", flags)), { remedy });
    assert.equal(world.disks.get("m0")!.existsSync("data"), false);
    taken.close();
    await world.until(world.start("m0", flags));
    assert.equal((await get(world, "m0", "/members", 2380)).status, 200);
  }
});

test("a watch continues without a gap on its connection across a Raft snapshot", async () => {
  const { world, kv, raw, heal } = await laggingFollower();
  await heal();
  await world.until(kv.put("k", "last"));
  await world.pass(1000);
  const revisions = Array.from({ length: MISSED_PUTS + 2 }, (_, at) => at + 2);
  assert.deepEqual(watched(raw), ["created", ...revisions]);
  assert.equal(raw.closed, false);
  assert.equal(raw.goaway, null);
});

test("a watch ends with the compaction error if the Raft snapshot lacks its events", async () => {
  const { world, kv, raw, heal } = await laggingFollower();
  await world.until(kv.compact(20));
  await heal();
  await world.pass(1000);
  assert.deepEqual(watched(raw), ["created", 2, "compacted at 20"]);
  assert.equal(raw.closed, false);
  assert.equal(raw.goaway, null);
  assert.equal(raw.streams.get(WATCH_STREAM)!.ended, false);
});

test("a member that loses quorum during an install serves serializable reads", async () => {
  const { world, name, others, raw, heal } = await laggingFollower();
  await heal();
  world.net.partition([name], others);
  readSerializable(raw);
  await world.pass(1000);
  assert.match(raw.outcome(RANGE_STREAM), /missed.*\] 0 ?$/su);
});

test("probes are answered during an install, and no metric vanishes or is reset", async () => {
  const { world, name, kv, heal } = await laggingFollower();
  const scrape = (): Map<string, number> => {
    const samples = world.metrics
      .get(name)!
      .expose()
      .matchAll(/^(\w.*) (\S+)$/gmu);
    return new Map([...samples].map(([, series, value]) => [series!, Number(value)]));
  };
  const before = scrape();
  await heal();
  world.diskMs.min = world.diskMs.max = 20;
  await assertAliveButNotReady(world, name);
  world.diskMs.min = world.diskMs.max = 1;
  await world.untilTrue(() => {
    const now = scrape();
    for (const [series, value] of before) {
      const isCount = /_count\b|(put|bytes|mvcc_events)_total|put_size/u.test(series);
      assert.ok(now.has(series) && (!isCount || now.get(series)! >= value), series);
    }
    return world.installs(name) > 0;
  });
  await world.until(kv.put("k", "last"));
  await world.pass(1000);
  assert.equal(scrape().get("etcd_mvcc_put_total"), 2);
  assert.equal(scrape().get("etcd_debugging_mvcc_keys_total"), 1);
});

test("a disk fault during an install stops the member and frees its ports and locks", async () => {
  const faults = [
    { op: "write", path: ".wal" },
    { op: "rename" },
    { op: "read", path: "snap/db" },
  ] as const;
  for (const fault of faults) {
    const { world, member, name, raw, heal } = await laggingFollower();
    await heal();
    const disk = world.disks.get(name)!;
    disk.faults.add({ ...fault, code: "EIO" });
    assert.match(String(await world.until(member.closed)), /EIO/u, fault.op);
    const restarted = await world.until(world.start(name));
    assert.equal(restarted.status().revision, MISSED_PUTS + 2);
    assert.ok(raw.closed);
  }
});
