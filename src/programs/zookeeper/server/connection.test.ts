import assert from "node:assert/strict";
import { test } from "node:test";
import { socketPair } from "../../../platform/memory-socket.ts";
import { MemoryBudget } from "../../../platform/sched/memory-budget.ts";
import { Code, Op, REQUEST_BYTES_MAX } from "../protocol/codes.ts";
import { create, type Field, jute, multi, ZkPeer } from "../testing/peer.ts";
import { PortRig } from "../testing/port-rig.ts";

const GET = [Op.getData, "/a", false];
const LOGIN = [Op.auth, 0, "digest", "ann:secret"];
const GUARDED = { requiresAuth: true, users: new Map([["ann", "secret"]]) };
const set = (data: string) => [Op.setData, "/a", data, -1];
const times = (count: number, request: Field[]) => Array.from({ length: count }, () => request);

test("a pipelined read runs between its neighbours, and an event precedes its data", () => {
  const rig = new PortRig();
  const peer = rig.connect();
  const replies = rig.ask(peer, create("/a", 0, "1"), [Op.getData, "/a", true], set("2"), GET);
  assert.deepEqual(
    replies.map(({ xid, zxid }) => `${xid}@${zxid}`),
    ["1@20", "2@20", "-1@30", "3@30", "4@30"],
  );
  assert.equal(replies[1].body.data(), "1");
  assert.equal(replies[4].body.data(), "2");
});

test("a login applies only to the requests behind it", () => {
  const rig = new PortRig();
  rig.ask(rig.connect(), LOGIN, create("/a", 0, "", [{ perms: 31, scheme: "auth", id: "" }]));
  assert.deepEqual(
    rig.codes(rig.connect(), set(""), GET, LOGIN, set(""), GET),
    [-102, -102, 0, 0, 0],
  );
});

test("the timeout is brought within its limits", () => {
  const granted = [-1, 5000, 1e9].map((timeoutMs) => new PortRig().connect({ timeoutMs }).granted!);
  assert.deepEqual(
    granted.map(({ timeoutMs }) => timeoutMs),
    [3000, 5000, 30_000],
  );
});

test("the password moves a session, and a wrong one changes nothing", () => {
  const rig = new PortRig();
  const owner = rig.connect();
  const stranger = rig.connect({ ...owner.granted!, password: "x".repeat(16) });
  assert.equal(stranger.granted!.session, 0);
  assert.equal(stranger.isClosed, true);
  assert.equal(owner.isClosed, false);
  assert.equal(rig.entries, 1);
  const moved = rig.connect(owner.granted);
  assert.deepEqual(moved.granted, owner.granted);
  assert.equal(owner.isClosed, true);
  moved.send([Op.closeSession]);
  moved.send(create("/late"));
  rig.clock.runFor(0);
  const late = rig.connect(owner.granted);
  assert.deepEqual(rig.codes(moved), [0]);
  assert.equal(moved.isClosed, true);
  assert.equal(late.granted!.session, 0);
});

test("a client that is ahead is judged only after a new confirmation", () => {
  const rig = new PortRig();
  const writer = rig.connect();
  const peers = [{ lastZxid: 20 }, { lastZxid: 21 }, { session: 5 }].map((each) =>
    rig.connect(each),
  );
  const states = () => peers.map(({ granted, isClosed }) => `${granted?.timeoutMs} ${isClosed}`);
  rig.confirm(0);
  assert.deepEqual(new Set(states()), new Set(["undefined false"]));
  rig.ask(writer, create("/a"));
  rig.confirm(1);
  assert.deepEqual(states(), ["30000 false", "undefined true", "0 true"]);
});

test("a session expires if its owner has seen a lost zxid", () => {
  const rig = new PortRig();
  const owner = rig.connect();
  rig.service.propose({ entry: { type: "join", isRestored: false }, done: () => {} });
  rig.settle();
  rig.connect({ ...owner.granted!, password: "", lastZxid: 15 });
  assert.equal(rig.machine.sessions.size, 1);
  assert.equal(rig.connect({ ...owner.granted!, lastZxid: 15 }).granted!.session, 0);
  assert.equal(rig.machine.sessions.size, 0);
  assert.equal(owner.isClosed, true);
});

/** A port whose one session is older than the last `join`. The zxid 15 is in the gap before it. */
function afterJoin(isRestored: boolean) {
  const rig = new PortRig();
  const owner = rig.connect();
  rig.service.propose({ entry: { type: "join", isRestored }, done: () => {} });
  rig.settle();
  return { rig, owner };
}

test("the client of a lost zxid learns of its expiry only when no write can follow", () => {
  const { rig, owner } = afterJoin(false);
  const peer = rig.dial().connect({ ...owner.granted!, lastZxid: 15 });
  rig.clock.runFor(0);
  assert.equal(peer.granted?.session, undefined);
  rig.settle();
  assert.equal(peer.granted?.session, 0);
  assert.equal(rig.machine.sessions.size, 0);
});

test("an expiry that the cluster refuses is not reported", () => {
  const { rig, owner } = afterJoin(false);
  const peer = rig.dial().connect({ ...owner.granted!, lastZxid: 15 });
  rig.clock.runFor(0);
  rig.proposals.pop()!.done(Code.quotaExceeded);
  rig.settle();
  assert.equal(peer.granted, null);
  assert.equal(peer.isClosed, true);
});

test("after a reported restore, a handshake is turned away until the session has ended", () => {
  const { rig, owner } = afterJoin(true);
  const early = rig.connect(owner.granted);
  assert.equal(early.granted, null);
  assert.equal(early.isClosed, true);
  // That handshake may be a stale one, so it must not take the locks of a connected client.
  assert.deepEqual(rig.codes(owner, create("/a")), [0]);
  owner.close();
  rig.clock.runFor(2 * owner.granted!.timeoutMs);
  rig.confirm();
  rig.service.sessions.sweep(rig.clock.monotonicMs());
  rig.settle();
  const late = rig.connect(owner.granted);
  rig.confirm(rig.clock.monotonicMs() + 1);
  assert.equal(late.granted?.session, 0);
});

test("pings keep a session, but an unconfirmed instance sends nothing", () => {
  const rig = new PortRig();
  const peer = rig.connect();
  for (let round = 0; round < 5; round++) {
    rig.confirm();
    rig.clock.runFor(10_000);
    rig.service.sessions.sweep(rig.clock.monotonicMs());
    assert.deepEqual(rig.codes(peer, [Op.ping]), [0]);
  }
  rig.clock.runFor(1);
  assert.deepEqual(rig.codes(peer, [Op.ping]), []);
  assert.equal(peer.isClosed, true);
  assert.equal(rig.connect().isClosed, true);
  assert.equal(rig.entries, 1);
});

test("with a required login, nothing is read or logged before it", () => {
  const rig = new PortRig(GUARDED);
  for (const request of [GET, create("/a"), [Op.addWatch, "/", 1], [Op.sync, "/"]]) {
    const peer = rig.connect();
    const codes = rig.codes(peer, [Op.ping], [Op.auth, 0, "digest", "ann:x"], request, LOGIN);
    assert.deepEqual(codes, [0, 0, Code.authRequired]);
    assert.equal(peer.isClosed, true);
  }
  assert.deepEqual(rig.codes(rig.connect(), [Op.ping, "x".repeat(8192)]), []);
  assert.equal(rig.entries, 0);
  const peer = rig.connect();
  assert.deepEqual(rig.codes(peer, LOGIN, create("/a", 1, "x".repeat(9000)), GET), [0, 0, 0]);
  assert.deepEqual(rig.codes(rig.connect(peer.granted), GET), [Code.authRequired]);
});

test("a write behind a login is dropped if the client gives up before its session opens", () => {
  const rig = new PortRig(GUARDED);
  const first = rig.connect();
  first.send(LOGIN);
  first.send(create("/late"));
  rig.clock.runFor(0);
  const open = rig.proposals.pop()!;
  rig.clock.runFor(Math.ceil((2 * first.granted!.timeoutMs) / 3));
  rig.confirm();
  const second = rig.connect(first.granted);
  rig.confirm(rig.clock.monotonicMs() + 1);
  assert.equal(second.granted?.session, 0, "the client is told that its session has expired");
  rig.apply(open);
  rig.settle();
  assert.equal(rig.machine.tree.get("/late"), undefined);
  assert.equal(first.isClosed, true);
});

test("a client that pings can log in later than its session's timeout", () => {
  const rig = new PortRig(GUARDED);
  const peer = rig.connect();
  for (let pings = 0; pings < 4; pings++) {
    rig.ask(peer, [Op.ping]);
    rig.clock.runFor(peer.granted!.timeoutMs / 3);
    rig.confirm();
  }
  assert.deepEqual(rig.codes(peer, LOGIN, create("/a")), [0, 0]);
});

test("the handshake and the login have time limits", () => {
  const rig = new PortRig(GUARDED);
  const peers = [rig.dial(), rig.connect(), rig.connect()];
  rig.ask(peers[1], [Op.sasl, ""]);
  rig.ask(peers[2], LOGIN);
  rig.clock.runFor(10_000);
  assert.deepEqual(
    peers.map(({ isClosed }) => isClosed),
    [true, false, false],
  );
  rig.clock.runFor(50_000);
  assert.deepEqual(
    peers.map(({ isClosed }) => isClosed),
    [true, true, false],
  );
});

test("bad input closes its own connection, and does not reach the log", () => {
  const rig = new PortRig();
  const other = rig.connect();
  const longest = "x".repeat(REQUEST_BYTES_MAX - jute(1, ...set("")).length);
  const cases: [Field[], number[]][] = [
    [[Op.auth, 0], []],
    [set(`${longest}x`), []],
    [[999], [Code.unimplemented]],
    [[Op.auth, 0, "other", ""], [Code.authFailed]],
    [[Op.sasl, ""], [Code.authFailed]],
  ];
  for (const [request, codes] of cases) {
    const peer = rig.connect();
    const entries = rig.entries;
    assert.deepEqual(rig.codes(peer, request, create("/b")), codes);
    assert.equal(peer.isClosed, true);
    assert.equal(rig.entries, entries);
  }
  assert.deepEqual(rig.codes(other, set(longest)), [Code.noNode]);
  assert.equal(rig.port.platform.memory.usedBytes, 0);
});

test("a malformed read or write gets an error in its turn, and the connection goes on", () => {
  const rig = new PortRig();
  const peer = rig.connect();
  const notInMulti = [Op.setAcl, Op.getData, Op.exists, Op.sync, Op.multi, Op.closeSession, 99];
  const withoutBody: number[] = [Op.ping, Op.whoAmI, Op.reconfig, Op.closeSession];
  const closing: number[] = [Op.auth, Op.sasl, Op.check, Op.error];
  const cutOff = Object.values(Op).filter((op) => ![...withoutBody, ...closing].includes(op));
  const requests = [
    ...notInMulti.map((op) => multi(Op.multi, [create("/b"), [op, "/", false]])),
    multi(Op.multiRead, [[Op.check, "/", -1]]),
    ...cutOff.map((op) => [op, 50]),
  ];
  for (const request of requests) {
    const { entries } = rig;
    const codes = rig.codes(peer, create("/s", 2), request, [Op.exists, "/b", false]);
    assert.deepEqual(codes, [0, Code.marshallingError, Code.noNode], JSON.stringify(request));
    assert.equal(rig.entries, entries + 1);
  }
});

test("the first reply has the flag readOnly only if the client has sent it", () => {
  const rig = new PortRig();
  for (const flag of [[], [false], [true]]) {
    const { session, password } = rig.connect().granted!;
    const kinds = {
      new: [0n, ""],
      resumed: [BigInt(session), password],
      expired: [BigInt(session), "x"],
    };
    for (const [kind, fields] of Object.entries(kinds)) {
      const [client, server] = socketPair(rig.clock, "10.0.0.1:1");
      const reply: number[] = [];
      const onData = (chunk: Uint8Array): void => void reply.push(...chunk);
      client.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
      rig.port.accept(server);
      const frame = jute(0, 0n, 30_000, ...fields, ...flag);
      client.write(Buffer.concat([jute(frame.length), frame]));
      rig.settle();
      assert.equal(reply.length, 4 + 36 + flag.length, `${kind} session`);
    }
  }
});

test("requests before the end of the input are answered; a lost client's are dropped", () => {
  const rig = new PortRig();
  const ended = rig.dial().connect();
  const lost = rig.connect();
  for (const byte of jute(8, 1, Op.ping)) {
    ended.socket.write(Buffer.of(byte));
    rig.settle();
  }
  lost.send(create("/a"));
  rig.clock.runFor(0);
  lost.close();
  ended.send(create("/a"));
  ended.socket.end();
  assert.deepEqual(rig.codes(ended), [0, 0]);
  assert.equal(ended.isClosed, true);
});

test("a client that does not read, or that outruns the log, is slowed and loses nothing", () => {
  const data = "x".repeat(50_000);
  for (const requests of [times(200, GET), times(200, set(data))]) {
    const rig = new PortRig({}, new MemoryBudget(Infinity, { connections: 5e6 }));
    const peer = rig.connect();
    peer.socket.pause();
    assert.deepEqual(rig.codes(peer, create("/a", 0, data), ...requests), []);
    peer.socket.resume();
    assert.equal(rig.codes(peer).filter((code) => code === 0).length, 201);
  }
});

test("the client with too many watches or unread events loses its connection", () => {
  const rig = new PortRig({}, new MemoryBudget(Infinity, { connections: 2e5, watchers: 1e5 }));
  const greedy = rig.connect();
  const deaf = rig.connect();
  const writer = rig.connect(null, "10.0.0.2");
  const path = "/".padEnd(10_000, "a");
  rig.ask(greedy, ...[1, 2, 3, 4, 5].map((each) => [Op.exists, path + each, true]));
  rig.ask(deaf, create(path), [Op.addWatch, "/", 1]);
  deaf.socket.pause();
  for (let left = 40; left > 0; left--)
    rig.ask(writer, [Op.getData, path, true], [Op.setData, path, "", -1]);
  assert.equal(greedy.isClosed, true);
  assert.equal(deaf.isClosed, true);
  assert.equal(writer.isClosed, false);
  assert.equal(rig.port.counts.evicted, 2);
  assert.equal(rig.service.watches.count, 0);
});

test("a host has a limited number of connections, and of abandoned sessions", () => {
  const rig = new PortRig({ connectionsPerHostMax: 1 });
  const [first] = [1, 2, 3, 4].map(() => {
    const peer = rig.connect();
    assert.equal(peer.isClosed, false);
    assert.equal(rig.connect().isClosed, true);
    peer.close();
    rig.settle();
    return peer.granted;
  });
  const peers = [rig.connect(), rig.connect(first), rig.connect(null, "10.0.0.2")];
  assert.deepEqual(
    peers.map(({ isClosed }) => isClosed),
    [true, false, false],
  );
});

test("a host cannot collect any number of sessions by resuming them", () => {
  const rig = new PortRig({ connectionsPerHostMax: 1 });
  for (let count = 1; count <= 9; count++) {
    const peer = rig.connect(rig.connect(null, `10.1.0.${count}`).granted);
    assert.equal(peer.isClosed, count === 9);
    peer.close();
  }
});

test("a session that the log refuses is not granted, and not reported as expired", () => {
  const rig = new PortRig();
  const peer = rig.dial().connect();
  rig.clock.runFor(0);
  rig.proposals.pop()!.done(Code.quotaExceeded);
  rig.settle();
  assert.equal(peer.granted, null);
  assert.equal(peer.isClosed, true);
});

test("a shutdown answers the writes in flight, and keeps the sessions", async () => {
  const rig = new PortRig();
  const peer = rig.connect();
  peer.send(create("/a"));
  rig.clock.runFor(0);
  const drained = rig.port.drain(1000);
  assert.deepEqual(rig.codes(peer, create("/b")), [0]);
  assert.equal(peer.isClosed, true);
  assert.equal(rig.connect().isClosed, true);
  assert.equal(rig.machine.sessions.size, 1);
  rig.clock.runFor(10);
  await drained;
});

test("four-letter words need to be allowed, and follow the health", () => {
  const rig = new PortRig();
  const say = (word: string, at = rig): string => {
    const peer = at.dial();
    peer.socket.write(Buffer.from(word));
    at.settle();
    assert.ok(peer.isClosed);
    return peer.rest.toString();
  };
  rig.ask(rig.connect(), create("/a", 1), [Op.exists, "/a", true]);
  const texts = {
    srvr: /^Zookeeper version: 3\.9.*\nLatency[^]*Zxid: 0x14\nMode: standalone\nNode count: 5\n$/,
    stat: /\nClients:\n \/10.0.0.1:1\[1\]\(queued=0,recved=3,sent=3\)\n/,
    cons: /,sid=0x1\w{13},to=30000\)/,
    mntr: /zk_watch_count\t1\nzk_ephemerals_count\t1\n/,
    conf: /minSessionTimeout=3000\n/,
    wchs: /^1 connections watching 1 paths/,
    envi: /zookeeper.version=3\.9/,
    isro: /^rw$/,
    "GET ": /^$/,
  };
  for (const [word, text] of Object.entries(texts)) assert.match(say(word), text);
  assert.match(say("cons", new PortRig({ words: ["ruok"] })), /^cons is not executed/);
  assert.match(say("mntr"), /zk_skein_healthy\t1\nzk_skein_tree_limit_bytes\t\d+\n$/);
  rig.health.instance = { isJanitor: true, instanceCount: 3 };
  assert.match(say("srvr"), /Mode: leader\n/);
  assert.match(say("mntr"), /state\tleader\n[^]*zk_followers\t2\nzk_synced_followers\t2\n/);
  rig.health.instance.isJanitor = false;
  assert.match(say("mntr"), /state\tfollower\n(?![^]*followers)/);
  const proxied = new PortRig({ reportsStandalone: true });
  proxied.health.instance.instanceCount = 2;
  assert.match(say("srvr", proxied), /Mode: standalone\n/);
  rig.health.space = { usedBytes: 5, quotaBytes: 9, leftMs: 2500 };
  assert.match(say("mntr"), /used_bytes\t5\n.*quota_bytes\t9\n.*left_seconds\t2\n$/);
  rig.health.problem = () => "full";
  assert.match(say("mntr"), /state\tread-only\n[^]*zk_skein_healthy\t0\n/);
  assert.match(say("srvr"), /Mode: read-only\n/);
  assert.equal(say("isro"), "ro");
  rig.health.unreadiness = () => "cut off";
  assert.equal(say("isro"), "null");
  assert.equal(say("ruok"), "imok");
  assert.match(say("srvr"), /not currently serving/);
});

test("waiting reads whose replies have grown far beyond the window close their connection", () => {
  const rig = new PortRig();
  const writer = rig.connect();
  const reader = rig.connect();
  writer.send(create("/a", 0, "x".repeat(500_000)));
  rig.clock.runFor(0);
  assert.deepEqual(rig.codes(reader, create("/b"), ...times(40, GET)), []);
  assert.equal(reader.isClosed, true);
});

test("wrong passwords are counted, and after ten the logins of their host wait", () => {
  const rig = new PortRig({ ...GUARDED, superUser: { scheme: "digest", id: "root:hash" } });
  const digest = (secret: string) => [Op.auth, 0, "digest", secret];
  rig.ask(rig.connect(), ...times(7, digest("ann:x")), digest("root:x"), digest("other:x"));
  rig.ask(rig.connect(), [Op.sasl, ""], [Op.sasl, "wrong"]);
  assert.deepEqual(rig.codes(rig.connect(), LOGIN, digest("ann:y")), [0, 0]);
  const peer = rig.connect();
  assert.equal(rig.port.counts.denied, 10);
  assert.deepEqual(rig.codes(peer, LOGIN, GET), []);
  assert.deepEqual(rig.codes(rig.connect(null, "10.0.0.2"), LOGIN), [0]);
  rig.clock.runFor(1000);
  assert.deepEqual(rig.codes(peer), [0, Code.noNode]);
  rig.clock.runFor(59_000);
  rig.confirm();
  assert.deepEqual(rig.codes(rig.connect(), LOGIN), [0]);
});

test("a client with a certificate is admitted, and its memory counts for its subject", () => {
  const rig = new PortRig(GUARDED);
  const [client, server] = socketPair(rig.clock, "10.0.0.1:1");
  rig.port.accept(Object.assign(server, { tls: { commonName: "a", subject: "CN=a" } }));
  assert.deepEqual(rig.codes(new ZkPeer(client).connect(), GET), [Code.noNode]);
  assert.equal([...rig.port.connections][0].channel.user, "x509:CN=a");
});

test("the refusal of a SASL request has a token, and that of addauth has none", () => {
  const rig = new PortRig();
  const sasl = rig.connect();
  const auth = rig.connect();
  const frame = jute(-4, Op.auth, 0, "other", "");
  auth.socket.write(Buffer.concat([jute(frame.length), frame]));
  assert.equal(rig.ask(sasl, [Op.sasl, ""])[0].body.data(), null);
  assert.equal(rig.ask(auth)[0].body.isAtEnd, true);
  assert.equal(rig.port.counts.sent, 4);
});

test("a fault in a read behind a write closes only its connection", (t) => {
  const rig = new PortRig();
  const peer = rig.connect();
  const other = rig.connect();
  const log = t.mock.method(rig.port.platform.logger, "log", () => {});
  t.mock.method(rig.service.watches, "add", () => {
    throw new TypeError("a bug");
  });
  rig.ask(peer, create("/a"), [Op.exists, "/a", true]);
  assert.equal(peer.isClosed, true);
  assert.equal(log.mock.callCount(), 1);
  assert.deepEqual(rig.codes(other, GET), [0]);
});

/** A client that has asked for far more than its socket takes, and a way to let time pass. */
function congested(requests = times(100, GET)) {
  const rig = new PortRig();
  const peer = rig.connect();
  rig.ask(peer, create("/a", 1, "x".repeat(100_000)));
  peer.socket.pause();
  rig.ask(peer, ...requests);
  const pass = (ms: number): void => {
    for (let left = ms; left > 0; left -= 1000) {
      rig.clock.runFor(1000);
      rig.confirm();
      rig.service.sessions.sweep(rig.clock.monotonicMs());
      rig.settle();
    }
  };
  return { rig, peer, pass };
}

test("pings count although their replies have to wait for the socket", () => {
  const { rig, peer, pass } = congested();
  for (let pings = 0; pings < 10; pings++) {
    pass(10_000);
    rig.ask(peer, [Op.ping]);
  }
  peer.socket.resume();
  assert.equal(rig.codes(peer).length, 110);
});

test("a client that reads nothing cannot queue any number of requests", () => {
  const { rig, peer } = congested(times(1000, [Op.getData, "/a", false, "x".repeat(10_000)]));
  assert.ok(peer.socket.queuedBytes() > 8e6);
  assert.equal(rig.port.counts.evicted, 0);
});

test("a client that may still be receiving gets the time to notice its disconnection", () => {
  const { rig, peer, pass } = congested();
  pass(31_000);
  assert.equal(peer.isClosed, true);
  pass(20_000);
  assert.equal(rig.machine.sessions.size, 1);
  pass(1000);
  assert.equal(rig.machine.sessions.size, 0);
});
