import assert from "node:assert/strict";
import { test } from "node:test";
import { data, headers, ping } from "../../wire/h2/testing/raw-frames.ts";
import { grpcBlock, grpcMessage } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";
import type { GrpcConnection } from "./connection.ts";

const KIB = 1024;

/** A connection whose calls stay open. */
function connect(rig: ServerRig) {
  const client = rig.client();
  let lastId = -1;
  const open = (path: string): number => {
    client.send(headers((lastId += 2), grpcBlock(path), false));
    rig.settle();
    return lastId;
  };
  /** Opens calls until one is refused, and returns how many were accepted. */
  const fill = (path: string): number => {
    let count = 0;
    while (client.outcome(open(path)) === "nothing") assert.ok(++count < 1000, "unbounded");
    assert.match(client.outcome(lastId), /out of memory/);
    return count;
  };
  const send = (streamId: number, bytes: Uint8Array): void => {
    client.send(data(streamId, bytes, false));
    rig.settle();
  };
  return { client, open, fill, send };
}

for (const limit of ["memoryBytes", "connectionMemoryBytes"]) {
  test(`${limit}: bulk calls are refused first, and renewals last`, () => {
    const { fill } = connect(new ServerRig({ [limit]: 256 * KIB }));
    assert.equal(fill(PATHS.snapshot), 225);
    assert.equal(fill(PATHS.range), 32);
    assert.equal(fill(PATHS.keepAlive), 32);
  });
}

test("a renewal that arrives in two pieces survives while other calls are refused", () => {
  const rig = new ServerRig({ memoryBytes: 256 * KIB });
  const { open, fill, send } = connect(rig);
  const renewals = open(PATHS.keepAlive);
  fill(PATHS.range);
  send(renewals, grpcMessage("lease").subarray(0, 7));
  send(renewals, grpcMessage("lease").subarray(7));
  assert.equal(rig.service.events.at(-1), "message 0 lease");
});

test("a large write that waits for memory pauses its connection, unless that renews leases", () => {
  const firstFrame = grpcMessage(new Uint8Array(60 * KIB)).subarray(0, 100);
  for (const path of [PATHS.watch, PATHS.keepAlive]) {
    const rig = new ServerRig({ memoryBytes: 256 * KIB });
    const other = connect(rig);
    const own = connect(rig);
    const stream = own.open(path);
    for (let i = 0; i < 100; i++) other.open(PATHS.range);
    for (const { open, send } of [other, own]) send(open(PATHS.range), firstFrame);
    own.send(stream, grpcMessage("lease"));
    assert.equal(rig.service.events.includes("message 0 lease"), path === PATHS.keepAlive);
  }
});

for (const limit of ["memoryBytes", "connectionMemoryBytes"]) {
  test(`${limit}: one user of a proxy's connection cannot lock out another`, () => {
    const rig = new ServerRig({ [limit]: 200_000 });
    rig.service.onRequest = (_id, callId, message) => rig.service.reply(callId, message);
    rig.server.core.dispatcher.service!.userOf = (token) => token ?? null;
    const proxy = rig.client();
    const watchAs = (user: string): Uint8Array => grpcBlock(PATHS.watch, ["token", user]);
    for (let id = 1; id < 800; id += 2)
      proxy.send(headers(id, watchAs(id === 1 ? "ann" : "eve"), false));
    rig.settle();
    assert.match(proxy.outcome(799), /out of memory/);
    const block = grpcBlock(PATHS.range, ["token", "ann"]);
    proxy.send(headers(801, block, false), data(801, grpcMessage("q"), true));
    rig.settle();
    assert.equal(proxy.outcome(1), "nothing");
    assert.equal(proxy.outcome(801), "[q] 0");
  });
}

test("replies leave before the events and the pings of other connections", () => {
  const rig = new ServerRig();
  const { service } = rig;
  const written: string[] = [];
  /** A connection with these calls. It returns the id of the last. */
  const calling = (name: string, ...paths: string[]) => {
    const client = rig.client();
    for (const [at, path] of paths.entries()) {
      const id = 2 * at + 1;
      client.send(
        headers(id, grpcBlock(path), false),
        data(id, grpcMessage("q"), path !== PATHS.watch),
      );
    }
    rig.settle();
    client.server.write = () => written.push(name) > 0;
    return service.callIds.at(-1)!;
  };
  const events = calling("events", PATHS.watch);
  const pinging = calling("ping", PATHS.watch);
  const created = calling("created", PATHS.watch);
  const besideWatch = calling("reply beside a watch", PATHS.watch, PATHS.range);
  const plain = calling("reply", PATHS.range);
  const event = grpcMessage("event");
  service.sink.sendFramed(events, event, 0, event.length, 1);
  (rig.server.core.findCall(pinging)!.connection as GrpcConnection).receive(ping());
  service.send(created, "created");
  service.reply(besideWatch, "reply");
  service.reply(plain, "reply");
  rig.settle();
  assert.deepEqual(written, ["created", "reply beside a watch", "reply", "events", "ping"]);
});
