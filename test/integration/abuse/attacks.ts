// The attacks: some for every listener, some for every method of the method table, and a few that
// need knowledge of one method.
import { methodIdOf, type MethodPath, METHODS, type RpcMethod } from "../../../src/rpc/methods.ts";
import { PREFACE, rawFrame, settings } from "../../../src/wire/h2/testing/raw-frames.ts";
import type { Attacker } from "./attacker.ts";
import { asJson, costlyRequest, field, largeRequests, repeat } from "./requests.ts";

export interface Attack {
  readonly name: string;
  /** The attack is sent to the listeners that serve this: a protocol or a path. Default: all. */
  readonly needs?: "gRPC" | "DNS" | "ZooKeeper" | "TLS" | `/${string}`;
  /** It opens thousands of connections, which takes too long for CI. */
  readonly isSlow?: boolean;
  /** Default: a caller without a login, and then the read-only user. */
  readonly callers?: readonly "writer"[];
  /** Resolves when the attack has been sent. What it holds stays held. */
  run(attacker: Attacker): Promise<unknown>;
}

/** More than a process with the suite's memory limit accepts. */
const CONNECTIONS = 9000;
const GATEWAY = "/v3/openapi.json";

export const methodOf = (path: MethodPath): RpcMethod => METHODS[methodIdOf(path)]!;
const times = <T>(count: number, each: T): T[] => Array.from({ length: count }, () => each);
export const grpc = (name: string, run: Attack["run"]): Attack => ({ name, needs: "gRPC", run });
const slow = (name: string, run: Attack["run"]): Attack => ({ ...grpc(name, run), isSlow: true });
const json = (name: string, run: Attack["run"]): Attack => ({ name, needs: GATEWAY, run });
const flood = (name: string, count: number, bytes: string | Uint8Array): Attack => ({
  name,
  isSlow: count === CONNECTIONS,
  run: (attacker) => attacker.flood(count, Buffer.from(bytes)),
});

const GET = "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n";
const WEB_SOCKET =
  "GET /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: upgrade\r\nUpgrade: websocket\r\n" +
  `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${btoa("x".repeat(16))}\r\n\r\n`;
const TXN = methodOf("etcdserverpb.KV/Txn");
const RANGE = methodOf("etcdserverpb.KV/Range");
const WATCH = methodOf("etcdserverpb.Watch/Watch");
const LOGIN = methodOf("etcdserverpb.Auth/Authenticate");
export const LIST = costlyRequest(RANGE.request);
/** Descending by value. */
export const SORTED_LIST = Buffer.concat([LIST, Buffer.of(0x28, 2, 0x30, 4)]);
/** All values of the prefix are greater than the empty one. */
export const COMPARE = field(1, Buffer.of(0x08, 1, 0x10, 3), costlyRequest("etcdserverpb.Compare"));
const GUESS = Buffer.concat([field(1, Buffer.from("root")), field(2, Buffer.from("guess"))]);
/** A HEADERS and a CONTINUATION frame of a block that never ends. */
const HEADER_FRAMES = [1, 9].map((type) => rawFrame(type, 0, 1, Buffer.alloc(16_000)));
/** A watch from the first revision. */
const HISTORY = field(1, LIST, Buffer.of(0x18, 1));
export const rangeOp = (range: Uint8Array): Buffer => field(2, field(1, range));
export const nest = (count: number, txn: Uint8Array): Buffer =>
  repeat(count, field(2, field(4, txn)));
const nested = (leaf: Uint8Array): Buffer => nest(40, nest(40, repeat(48, leaf)));

/** Each of these fills one shared resource. */
export const AIMED_ATTACKS: readonly Attack[] = [
  flood("silent connections", CONNECTIONS, ""),
  flood("idle HTTP/2 connections", CONNECTIONS, Buffer.concat([PREFACE, settings()])),
  flood("incomplete heads", CONNECTIONS, `${GET}X: ${"x".repeat(4000)}`),
  flood(
    "incomplete header blocks",
    CONNECTIONS,
    Buffer.concat([PREFACE, settings(), ...HEADER_FRAMES]).subarray(0, -1),
  ),
  flood("unread metrics", 200, `${GET}\r\n`.repeat(200)),
  flood(
    "metrics on all connections",
    CONNECTIONS,
    `${GET}Accept-Encoding: gzip\r\n\r\n`.repeat(20),
  ),
  { ...flood("WebSockets", CONNECTIONS, WEB_SOCKET), needs: GATEWAY },
  {
    ...json("JSON on all connections", (a) =>
      a.flood(CONNECTIONS, repeat(20, a.post(RANGE.paths[0]!, asJson(RANGE, LIST)))),
    ),
    isSlow: true,
  },
  json("incomplete bodies", (a) => a.flood(600, a.post(TXN.paths[0]!, '{"'.padEnd(60_000), 9))),
  slow("streams without a request", (a) => a.hold(RANGE, 3000, 30, null)),
  slow("idle health watches", (a) =>
    a.hold(methodOf("grpc.health.v1.Health/Watch"), 2500, 60, Buffer.of()),
  ),
  slow("input on all connections", (a) => a.hold(TXN, 7000, 8, repeat(4000, field(1)))),
  grpc("password guesses", (a) => a.hold(LOGIN, 100, 30, GUESS)),
  grpc("nested compares", (a) => a.call(TXN, 20, times(2, nested(COMPARE)))),
  grpc("nested ranges", (a) => a.call(TXN, 20, times(2, nested(rangeOp(LIST))))),
  grpc("repeated ranges", (a) => a.hold(TXN, 2, 2, repeat(128, rangeOp(LIST)))),
  grpc("unread ranges", (a) => a.hold(RANGE, 1, 120, LIST)),
  grpc("unread ranges of many connections", (a) => a.hold(RANGE, 120, 1, LIST)),
  grpc("sorted ranges", (a) => a.hold(RANGE, 10, 500, SORTED_LIST)),
  grpc("sorted transactions", (a) => a.hold(TXN, 10, 100, rangeOp(SORTED_LIST))),
  grpc("unread history", (a) => a.hold(WATCH, 20, 500, HISTORY)),
  grpc("watchers", async (attacker) => {
    const wire = await attacker.wire();
    let left = 200_000;
    await new Promise((onEnd) => {
      const onMessage = (): void => {
        if (--left === 0) onEnd(null);
      };
      const handler = { onMessage, onEnd, wantsMore: () => true };
      const stream = wire.open(`/${WATCH.path}`, handler, attacker.token);
      for (const request of times(left, costlyRequest(WATCH.request))) stream.send(request);
    });
  }),
];

/** The same attacks for each method, over gRPC and the JSON gateway. */
export const METHOD_ATTACKS: readonly Attack[] = METHODS.flatMap((method) => {
  const costly = costlyRequest(method.request);
  const large = (): Buffer[] => largeRequests(method.request);
  const post = (attacker: Attacker, count: number, request: Uint8Array): Promise<unknown> =>
    attacker.flood(count, attacker.post(method.paths[0]!, asJson(method, request)));
  return [
    grpc(`${method.path}, large`, (a) => a.call(method, 12, large())),
    grpc(`${method.path}, many`, (a) => a.hold(method, 20, 3000, costly)),
    json(`${method.path}, large JSON`, (a) => Promise.all(large().map((r) => post(a, 12, r)))),
    json(`${method.path}, many JSON`, (a) => post(a, 500, costly)),
  ].filter(({ needs }) => needs === "gRPC" || method.paths.length > 0);
});
