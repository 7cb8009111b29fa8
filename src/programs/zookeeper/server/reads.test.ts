import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, Op, Perm } from "../protocol/codes.ts";
import { decodeAcl } from "../protocol/requests.ts";
import { create, type Field, multi, readStat } from "../testing/peer.ts";
import { PortRig } from "../testing/port-rig.ts";

const world = (perms: number) => [{ perms, scheme: "world", id: "anyone" }];
const set = (path: string) => [Op.setData, path, "", -1];
const remove = (path: string) => [Op.delete, path, -1];

function setUp(...writes: Field[][]) {
  const rig = new PortRig();
  const peer = rig.connect();
  const writer = rig.connect();
  rig.ask(writer, ...writes);
  return { rig, peer, writer, body: (request: Field[]) => rig.ask(peer, request)[0].body };
}

test("each read needs READ, and a refused one sets no watch", () => {
  const { rig, peer } = setUp(create("/r", 0, "", world(1)), create("/w", 0, "", world(30)));
  for (const op of [
    Op.exists,
    Op.getData,
    Op.getChildren,
    Op.getChildren2,
    Op.getAllChildrenNumber,
  ]) {
    const codes = rig.codes(
      peer,
      [op, "/r", false],
      [op, "/w", true],
      [op, "/x", op !== Op.exists],
    );
    assert.deepEqual(codes, [0, Code.noAuth, Code.noNode]);
    assert.equal(rig.service.watches.count, 0);
  }
});

test("an ACL needs READ or ADMIN, and its digests need ADMIN", () => {
  for (const [perms, shown] of [
    [Perm.read, "u:x"],
    [Perm.admin, "u:hash"],
    [14, ""],
  ] as const) {
    const acl = [...world(perms), { perms: 1, scheme: "digest", id: "u:hash" }];
    const { rig, peer } = setUp(create("/a", 0, "", acl));
    const [{ code, body }] = rig.ask(peer, [Op.getAcl, "/a"]);
    if (shown === "") assert.equal(code, Code.noAuth);
    else assert.deepEqual(decodeAcl(body), [acl[0], { ...acl[1], id: shown }]);
  }
});

test("reads return data, names, counts and identities", () => {
  const { rig, peer, body } = setUp(create("/a", 0, "\xff"), create("/a/b", 1));
  rig.ask(peer, create("/a/c", 1), create("/d", 1), [Op.auth, 0, "digest", "u:p"]);
  const list = (request: Field[]) => {
    const input = body(request);
    return [input.vector(() => input.string()).join(" "), input.isAtEnd];
  };
  assert.deepEqual(list([Op.getChildren, "", false]), ["zookeeper a d", true]);
  assert.deepEqual(list([Op.getChildren2, "/a", false]), ["b c", false]);
  assert.deepEqual(list([Op.getChildren, "/d", false]), ["", true]);
  assert.deepEqual(list([Op.getEphemerals, "/a"]), ["/a/c", true]);
  assert.deepEqual(list([Op.getEphemerals, " "]), ["/a/c /d", true]);
  assert.equal(body([Op.getAllChildrenNumber, "/"]).int(), 7);
  assert.equal(body([Op.getAllChildrenNumber, "/d"]).int(), 0);
  const who = body([Op.whoAmI]);
  assert.deepEqual(who.vector(() => who.string() + who.string()).sort(), ["digestu", "ip10.0.0.1"]);
  const both = body(
    multi(Op.multiRead, [
      [Op.getData, "/x", false],
      [Op.getData, "/a", false],
    ]),
  );
  const header = () => [both.int(), both.bool(), both.int()];
  assert.deepEqual(header(), [-1, false, -101]);
  assert.equal(both.int(), -101);
  assert.deepEqual(header(), [4, false, 0]);
  assert.equal(both.data(), "\xff");
  assert.equal(readStat(both).numChildren, 2);
  assert.deepEqual(header(), [-1, true, -1]);
  assert.deepEqual(rig.codes(peer, [Op.reconfig], [Op.ping]), [Code.reconfigDisabled, 0]);
});

test("a multiRead with a huge reply is refused", () => {
  const { rig, peer } = setUp(
    create("/a", 0, "x".repeat(16_000)),
    create("/a/".padEnd(16_000, "b")),
  );
  for (const op of [Op.getData, Op.getChildren]) {
    const reads = Array.from({ length: 1100 }, () => [op, "/a", false]);
    assert.deepEqual(rig.codes(peer, multi(Op.multiRead, reads)), [Code.marshallingError]);
  }
});

test("each kind of watch gets its events, and several watches get each event once", () => {
  const data = [Op.getData, "/a", true];
  const children = [Op.getChildren, "/a", true];
  const persistent = [Op.addWatch, "/a", 0];
  const recursive = [Op.addWatch, "/a", 1];
  const cases: [Field[][], string][] = [
    [[data], "3 /a"],
    [[children], "4 /a"],
    [[data, children], "3 /a,4 /a"],
    [[[Op.exists, "/a/b", true]], "1 /a/b"],
    [[[Op.getChildren2, "/z", true]], "2 /z"],
    [[persistent], "3 /a,4 /a,4 /a,2 /a"],
    [[recursive], "3 /a,1 /a/b,2 /a/b,2 /a"],
    [[[Op.addWatch, "/", 1]], "3 /a,1 /a/b,2 /a/b,2 /a,2 /z"],
    [[data, children, persistent, recursive], "3 /a,1 /a/b,4 /a,2 /a/b,4 /a,2 /a"],
  ];
  for (const [watches, events] of cases) {
    const { rig, peer, writer } = setUp(create("/a"), create("/z"));
    rig.ask(peer, ...watches);
    rig.ask(writer, [Op.setAcl, "/a", world(31), -1], set("/a"), create("/a/b"));
    rig.ask(writer, remove("/a/b"), remove("/a"), remove("/z"));
    assert.equal(rig.codes(peer).join(), events);
    peer.close();
    rig.settle();
    const { count, pathCount, watcherCount } = rig.service.watches;
    assert.equal(count, 0);
    assert.equal(pathCount, 0);
    assert.equal(watcherCount, 0);
  }
});

test("no event tells of a node that the client may not read", () => {
  const { rig, peer, writer } = setUp();
  rig.ask(peer, [Op.addWatch, "/", 1]);
  rig.ask(writer, create("/a", 0, "", world(30)), set("/a"));
  assert.deepEqual(rig.codes(peer, [Op.setWatches, 0n, ["/a"], ["/a"], ["/a"]]), [0]);
});

test("a removal takes only the watches of its kind", () => {
  const { rig, peer } = setUp();
  const watchAll = [Op.setWatches2, 0n, ["/"], [], ["/"], ["/"], ["/"]];
  const modes = [1, 2, 4, 5];
  for (const removed of [3, ...modes]) {
    assert.deepEqual(rig.codes(peer, watchAll, [Op.removeWatches, "/", removed]), [0, 0]);
    assert.deepEqual(
      rig.codes(peer, ...[...modes, ...modes].map((mode) => [Op.checkWatches, "/", mode])),
      [...modes, ...modes].map((mode) => ([3, mode].includes(removed) ? Code.noWatcher : 0)),
    );
  }
  assert.deepEqual(rig.codes(peer, [Op.addWatch, "/", 2], [Op.removeWatches, "/", 0]), [-5, -5]);
});

test("setWatches fires what the client has missed, and sets the other watches again", () => {
  const { rig, peer, writer } = setUp(create("/a"), create("/b"));
  const seen = BigInt(rig.machine.zxid);
  rig.ask(writer, set("/a"), create("/b/c"));
  const paths = ["/a", "/b", "/x"];
  const missed = rig.codes(peer, [Op.setWatches, seen, paths, ["/b/c", "/y"], paths]);
  assert.deepEqual(missed, ["3 /a", "2 /x", "1 /b/c", "4 /b", "2 /x", 0]);
  rig.ask(writer, set("/a"), set("/b"), create("/y"), create("/a/c"), remove("/b/c"));
  assert.deepEqual(rig.codes(peer), ["3 /b", "1 /y", "4 /a"]);
});

test("a multiRead sets no watch, and only exists refuses a path with a zero byte", () => {
  const { rig, peer } = setUp();
  const reads = multi(Op.multiRead, [[Op.getData, "/", true]]);
  const codes = rig.codes(peer, reads, [Op.exists, "/\0", true], [Op.getData, "/\0", true]);
  assert.deepEqual(codes, [0, Code.badArguments, Code.noNode]);
  assert.equal(rig.service.watches.count, 0);
});

test("the reply to addWatch has a code as its body", () => {
  assert.equal(setUp().body([Op.addWatch, "/", 0]).int(), Code.ok);
});

test("a list of ephemeral nodes is counted before it is built", () => {
  const { rig, writer } = setUp(create("/".padEnd(9000, "a"), 1));
  writer.send(set("/"));
  writer.send([Op.getEphemerals, "/"]);
  rig.clock.runFor(0);
  assert.ok([...rig.port.connections][1].pendingBytes > 9000);
});
