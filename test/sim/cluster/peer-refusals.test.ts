import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../../../src/platform/network.ts";
import { encodeMessage } from "../../../src/consensus/transport/message-codec.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import { IDLE_LEASES_PATH } from "../../../src/service/lease/peer-leases.ts";
import { encodeHead } from "../../../src/wire/http1/head.ts";
import { ClusterWorld, peerUrl } from "./world.ts";

const IGNORED = { onDrain: () => {}, onEnd: () => {}, onClose: () => {} };
const STREAMS = ["/raft/stream/msgapp", "/raft/stream/message"];
/** Announces a message that is one byte longer than 64 MiB. */
const TOO_LONG = Buffer.from("0000000004000001", "hex");

/** Header fields that differ from those of a proper request; null leaves one out. */
type Changes = Readonly<Record<string, string | null>>;

/** Sends `bytes` to the peer port of m0; returns what comes back within 100 ms. */
function exchange({ network, clock }: ClusterWorld, bytes: Uint8Array): string {
  let answer = "";
  const onData = (chunk: Uint8Array): void => void (answer += Buffer.from(chunk).toString());
  const send = (socket: ByteSocket): void => {
    socket.attach({ ...IGNORED, onData });
    socket.write(bytes);
  };
  network.host("caller").connect({ kind: "tcp", host: "m0", port: 2380 }, send, assert.ifError);
  clock.runFor(100);
  return answer;
}

/**
 * Starts a cluster of two and takes the place of m1. The returned function sends a request to m0,
 * and returns the status of the answer, followed by the text of a refusal.
 */
function impersonate(seed: number): (route: string, changes?: Changes) => string {
  const world = new ClusterWorld(seed, 2);
  world.start();
  world.newLeader();
  const { memberId: to, clusterId } = world.machines[0]!.member!.replica.start;
  const { memberId: from } = world.machines[1]!.member!.replica.start;
  world.kill(world.machines[1]!, "kill");
  const message = Object.assign(new Message(MessageType.heartbeatResp, to), { from, term: 1 });
  const bodies = new Map([
    ["/raft", encodeMessage(message)],
    ["/raft/snapshot", TOO_LONG],
  ]);
  return (route, changes = {}) => {
    const body = bodies.get(route) ?? new Uint8Array(0);
    const fields = {
      Host: "m0",
      "Content-Length": String(body.length),
      "X-Server-From": from.toString(16),
      "X-Server-Version": "3.7.1",
      "X-Min-Cluster-Version": "3.0.0",
      "X-Etcd-Cluster-ID": clusterId.toString(16),
      "X-Raft-To": bodies.has(route) ? null : to.toString(16),
      ...changes,
    };
    const line = bodies.has(route) ? `POST ${route}` : `GET ${route}/${fields["X-Server-From"]}`;
    const present = Object.entries(fields).filter(
      (field): field is [string, string] => field[1] !== null,
    );
    const answer = exchange(world, Buffer.concat([encodeHead(`${line} HTTP/1.1`, present), body]));
    assert.deepEqual(world.fatal, []);
    assert.ok(answer.includes(`X-Etcd-Cluster-ID: ${clusterId.toString(16)}\r\n`), answer);
    const status = answer.split(" ")[1]!;
    return status.startsWith("2") ? status : `${status} ${answer.split("\r\n\r\n")[1]}`;
  };
}

const OTHER_CLUSTER = "412 cluster ID mismatch\n";
const OTHER_VERSION = "412 incompatible version\n";
const STRANGERS: readonly (readonly [Changes, string])[] = [
  [{ "X-Etcd-Cluster-ID": "bad" }, OTHER_CLUSTER],
  [{ "X-Etcd-Cluster-ID": null }, OTHER_CLUSTER],
  [{ "X-Server-Version": "2.3.8" }, OTHER_VERSION],
  [{ "X-Server-Version": "3.4.37" }, OTHER_VERSION],
  [{ "X-Server-Version": "three" }, OTHER_VERSION],
  [{ "X-Server-Version": null }, OTHER_VERSION],
  [{ "X-Min-Cluster-Version": "3.8.0" }, OTHER_VERSION],
  // As in etcd, the version is checked first.
  [{ "X-Server-Version": "2.3.8", "X-Etcd-Cluster-ID": "bad" }, OTHER_VERSION],
];

for (const route of ["/raft", "/raft/snapshot", ...STREAMS]) {
  test(`${route} refuses other clusters and incompatible versions`, () => {
    const request = impersonate(1);
    for (const [changes, answer] of STRANGERS) {
      assert.equal(request(route, changes), answer, JSON.stringify(changes));
    }
  });
}

test("older and newer members of the same cluster are served", () => {
  const request = impersonate(2);
  for (const [own, oldest] of [
    ["3.5.0", "3.0.0"],
    ["3.5.33", "3.0.0"],
    ["3.8.0", "3.7.9"],
  ] as const) {
    const changes = { "X-Server-Version": own, "X-Min-Cluster-Version": oldest };
    const answers = ["/raft", ...STREAMS].map((route) => request(route, changes));
    assert.deepEqual(answers, ["204", "200", "200"], own);
  }
});

for (const route of STREAMS) {
  test(`${route} is refused when it is meant for another member`, () => {
    const request = impersonate(3);
    for (const to of ["bad", null]) {
      assert.equal(request(route, { "X-Raft-To": to }), "412 to field mismatch\n");
    }
  });

  test(`${route} is refused to a caller that is no member`, () => {
    const request = impersonate(4);
    const changes = { "X-Server-From": "bad", "X-PeerURLs": peerUrl("caller") };
    for (const round of ["at first", "when its address is remembered"]) {
      assert.equal(request(route, changes), "404 error sender not found\n", round);
    }
  });
}

test("a snapshot that announces a message of more than 64 MiB is refused", () => {
  const refusal = "400 failed to decode raft message (rafthttp: error limit exceeded)\n";
  assert.equal(impersonate(5)("/raft/snapshot"), refusal);
});

test("the peer port of a single member with a login reveals and changes nothing", () => {
  const world = new ClusterWorld(8, 1);
  world.start();
  const leader = world.newLeader();
  const { memberId, clusterId } = leader.member!.replica.start;
  const call = (method: string, request: Uint8Array): void =>
    assert.ok(world.call(leader, `etcdserverpb.${method}`, request).ok, method);
  const statusOf = (line: string, body: Uint8Array = new Uint8Array(0)): string => {
    const head = encodeHead(`${line} HTTP/1.1`, [
      ["Host", "m0"],
      ["Content-Length", String(body.length)],
      ["X-Server-Version", "3.7.1"],
      ["X-Etcd-Cluster-ID", clusterId.toString(16)],
    ]);
    return exchange(world, Buffer.concat([head, body])).split(" ")[1]!;
  };
  const post = (from: bigint): string => {
    const message = Object.assign(new Message(MessageType.prop, memberId), { from });
    message.entries = [{ type: 0, term: 0, index: 0, data: new Uint8Array(0) }];
    return statusOf("POST /raft", encodeMessage(message));
  };
  const hashAt = (revision: number): string =>
    statusOf("GET /members/hashkv", Buffer.from(JSON.stringify({ revision })));
  const renewal = pb.encodeLeaseKeepAliveRequestToBytes({ id: 7n });
  call("Lease/LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id: 7n, ttl: 100 }));
  assert.equal(statusOf("POST /leases", renewal), "200", "without a login");
  assert.equal(post(0xbadn), "204", "without a login");

  const root = { ...pb.createAuthUserAddRequest(), name: "root", options: { noPassword: true } };
  call("Auth/UserAdd", pb.encodeAuthUserAddRequestToBytes(root));
  call(
    "Auth/UserGrantRole",
    pb.encodeAuthUserGrantRoleRequestToBytes({ user: "root", role: "root" }),
  );
  call("Auth/AuthEnable", new Uint8Array(0));
  for (const path of ["/leases", "/leases/internal", IDLE_LEASES_PATH, "/raft/snapshot"]) {
    assert.equal(statusOf(`POST ${path}`, renewal), "409", path);
  }
  assert.equal(post(0xbadn), "409");
  assert.equal(post(memberId), "409");
  assert.equal(hashAt(1), "409");
  // The startup guards, and members that join or rejoin, need these.
  assert.equal(hashAt(-1), "200");
  for (const path of ["/members", "/version", "/raft/probing", "/skein/status"]) {
    assert.equal(statusOf(`GET ${path}`), "200", path);
  }
});

/** What a member does about its `nth` request for the version, counted from 0. */
type VersionAnswer = (nth: number) => { readonly version: string; readonly delayMs: number };

/** Lets m2 ask to join m0 and m1, which report these cluster versions; returns its error. */
function joinAt(versions: readonly (string | VersionAnswer)[]): string | null {
  const world = new ClusterWorld(6, 3);
  const members = world.machines.map(({ name }, at) => ({ id: at + 1, peerURLs: [peerUrl(name)] }));
  for (const [at, given] of versions.entries()) {
    const answer = typeof given === "string" ? () => ({ version: given, delayMs: 0 }) : given;
    let asked = 0;
    const accept = (socket: ByteSocket): void => {
      const respond = (json: unknown): void => {
        const body = JSON.stringify(json);
        const fields = `X-Etcd-Cluster-ID: 9\r\nContent-Length: ${body.length}`;
        socket.write(Buffer.from(`HTTP/1.1 200 OK\r\n${fields}\r\n\r\n${body}`));
      };
      const onData = (chunk: Uint8Array): void => {
        const [, path = ""] = Buffer.from(chunk).toString().split(" ");
        if (path !== "/version") return respond(path === "/members" ? members : false);
        const { version: etcdcluster, delayMs } = answer(asked++);
        world.clock.startTimer(delayMs, () => respond({ etcdserver: "3.7.1", etcdcluster }));
      };
      socket.attach({ ...IGNORED, onData });
    };
    const host = `m${at}`;
    world.network.host(host).listen({ kind: "tcp", host, port: 2380 }, accept, () => {});
  }
  const newcomer = world.machines[2]!;
  let outcome: string | null = null;
  newcomer.state = "existing";
  world.boot(newcomer, { onExit: ({ message }) => void (outcome = message) });
  assert.ok(world.clock.runUntil(() => newcomer.member !== null || outcome !== null, 120_000));
  assert.equal(newcomer.disk.existsSync("data/member/joining"), outcome === null);
  return outcome;
}

test("a newcomer joins only a cluster whose version is decided and supported", () => {
  const refusal = "incompatible with current running cluster";
  for (const [versions, outcome] of [
    [["3.7.0", "3.7.0"], null],
    [["not_decided", "3.5.0"], null],
    // m1 is down.
    [["3.6.0"], null],
    [["not_decided", "not_decided"], "the running cluster has not decided its version"],
    [["3.7.0", "3.8.0"], refusal],
    [["2.3.0", "3.7.0"], refusal],
  ] as const) {
    assert.equal(joinAt(versions), outcome, versions.join());
  }
});

test("a newcomer asks again while members are slow or undecided, and never blames silence", () => {
  const slow = (version: string, delayMs: number) => () => ({ version, delayMs });
  assert.equal(joinAt([slow("3.7.0", 4000), slow("3.7.0", 4000)]), null);
  assert.equal(joinAt([slow("3.7.0", 11_000)]), null);
  assert.equal(
    joinAt([(nth) => ({ version: nth < 3 ? "not_decided" : "3.7.0", delayMs: 0 })]),
    null,
  );
  assert.equal(joinAt([slow("3.8.0", 4000)]), "incompatible with current running cluster");
  assert.equal(joinAt([slow("3.7.0", 1e6)]), "cannot get the version of the running cluster");
});

test("a member that is added twice within a second is refused for its id", () => {
  const world = new ClusterWorld(7, 1);
  world.start();
  const leader = world.newLeader();
  const request = pb.encodeMemberAddRequestToBytes({ peerURLs: [peerUrl("m1")], isLearner: true });
  const add = (): string => {
    const outcome = world.call(leader, "Cluster/MemberAdd", request);
    return outcome.ok ? "added" : outcome.text;
  };
  assert.equal(add(), "added");
  assert.equal(add(), "etcdserver: member ID already exist");
  // The id is a hash of the URLs and the time in seconds.
  world.clock.runFor(1000);
  assert.equal(add(), "etcdserver: Peer URLs already exists");
});
