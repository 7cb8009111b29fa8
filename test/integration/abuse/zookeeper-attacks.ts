// The attacks on the port of `skein zookeeper`, its data, and its legitimate client.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import net from "node:net";
import { greeting, WireClient } from "../../compat/zookeeper/client.ts";
import { askWord } from "../../compat/zookeeper/servers.ts";
import { frameOf, OPEN, pack, type Request } from "../../compat/zookeeper/wire.ts";
import type { Attack } from "./attacks.ts";

const CHILDREN = 5000;
const LARGE = "v".repeat(1_000_000);
const READ = 1;
const EPHEMERAL_SEQUENTIAL = 3;
const RECURSIVE = 1;
/** The shortest timeout, so that the sessions of one attack do not lock out the next. */
const GREETING = greeting({ timeoutMs: 1 });

const times = <T>(length: number, make: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => make(at));

/** Sessions are anonymous, so only its address tells this client from the attacker. */
function connect(port: number): Promise<WireClient> {
  return WireClient.connect(net.connect({ port, host: "127.0.0.1", localAddress: "127.0.0.2" }));
}

/** Creates nodes that anyone may read and write, and one with a long ACL. */
export async function fillZooKeeper(port: number): Promise<void> {
  using client = await connect(port);
  for (const path of ["/large", "/many"]) await client.ok({ op: "create", path, data: LARGE });
  const parts = times<Request>(CHILDREN, (at) => ({ op: "create", path: `/many/child-${at}` }));
  await client.ok({ op: "multi", parts });
  const acl = times(4000, (at) => ({
    perms: READ,
    scheme: "ip",
    id: `10.${at >> 8}.${at & 255}.0/24`,
  }));
  await client.ok({ op: "create", path: "/guarded", acl });
}

/** True if `port` speaks ZooKeeper's protocol. */
export async function servesZooKeeper(port: number): Promise<boolean> {
  return (await askWord(port, "ruok")) === "imok";
}

/** A new session lists a node, sets a watch, writes a large value, and gets the event. */
export async function probeZooKeeper(port: number): Promise<void> {
  using client = await connect(port);
  const events: unknown[] = [];
  client.onReply = ({ op, path }) => {
    if (op === "event") events.push(path);
  };
  assert.equal((await client.ok({ op: "getChildren", path: "/many" })).names!.length, CHILDREN);
  await client.ok({ op: "exists", path: "/many", watch: true });
  await client.ok({ op: "setData", path: "/many", data: LARGE.slice(0, 150_000) });
  await client.ok({ op: "close" });
  assert.deepEqual(events, ["/many"]);
}

/** Opens `count` sessions, sends the same requests or bytes in each, and reads no reply. */
function flood(name: string, count: number, make: () => (Request | Buffer)[]): Attack {
  const run: Attack["run"] = (attacker) => {
    const frames = make().map((each, at) => ("op" in each ? frameOf(at + 1, each) : each));
    return attacker.flood(count, Buffer.concat([GREETING, ...frames]));
  };
  return { name: `ZooKeeper ${name}`, needs: "ZooKeeper", isSlow: count > 2000, run };
}

const repeat = (count: number, request: Request): Request[] => times(count, () => request);
const GET: Request = { op: "getData", path: "/large" };
const SET: Request = { op: "setData", path: "/large", data: LARGE };
const TOUCH: Request = { op: "setData", path: "/many/child-0" };
const CREATE: Request = { op: "create", path: "/e", flags: EPHEMERAL_SEQUENTIAL };

export const ZOOKEEPER_ATTACKS: readonly Attack[] = [
  flood("unread values", 500, () => repeat(1000, GET)),
  flood("unread listings", 100, () => repeat(1000, { op: "getChildren2", path: "/many" })),
  flood("reads behind a write", 200, () => [TOUCH, ...repeat(5000, GET)]),
  flood("large multi-reads", 100, () => repeat(10, { op: "multiRead", parts: repeat(15, GET) })),
  flood("long multi-reads", 50, () => [{ op: "multiRead", parts: repeat(50_000, GET) }]),
  flood("large writes", 150, () => repeat(2, SET)),
  flood("small writes", 100, () => repeat(5000, TOUCH)),
  flood("long multis", 50, () => [{ op: "multi", parts: repeat(30_000, TOUCH) }]),
  flood("incomplete requests", 900, () => [frameOf(1, SET).subarray(0, -1)]),
  flood("watches", 50, () => [
    { op: "setWatches", lists: [[], times(60_000, (at) => `/none-${at}`), []] },
  ]),
  flood("unread events", 300, () => [
    { op: "addWatch", flags: RECURSIVE },
    { op: "multi", parts: repeat(300, TOUCH) },
  ]),
  flood("long ACLs", 50, () => [
    { ...CREATE, acl: times(40_000, (perms) => ({ ...OPEN[0], perms })) },
  ]),
  flood("logins between checks of a long ACL", 100, () =>
    times<Request[]>(30, (at) => [
      { op: "auth", data: `user-${at}:password` },
      { op: "setData", path: "/guarded" },
    ]).flat(),
  ),
  flood("wrong lengths", 100, () => [pack(pack(1, 101, 0n, 2 ** 31 - 1)), pack(-1)]),
  flood("random requests", 100, () => times(100, (op) => pack(pack(1, op + 1, randomBytes(op))))),
  flood("large nodes", 150, () => repeat(2, { ...CREATE, data: LARGE })),
  flood("small nodes", 50, () => [{ op: "multi", parts: repeat(15_000, CREATE) }]),
  flood("sessions", 9000, () => []),
];
