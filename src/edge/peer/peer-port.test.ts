import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../../platform/network.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { PeerPort } from "./peer-port.ts";

const ADDRESS = { kind: "tcp", host: "member", port: 2380 } as const;
const get = (path: string): string => `GET ${path} HTTP/1.1\r\n\r\n`;
const post = (path: string): string => `POST ${path} HTTP/1.1\r\nContent-Length: 99\r\n\r\n`;

/** A port for three connections that does what the path of a request says. */
function newPort() {
  const clock = new VirtualClock();
  const hub = new VirtualSwitch({ clock, seed: 1 });
  const seen = { requests: 0, accepted: 0, closed: [] as number[] };
  const port = new PeerPort({ clock, peerConnectionsMax: 3 });
  port.attach(({ request, reply, stream }, connection) => {
    const path = request.target;
    seen.requests += 1;
    if (path === "/answer") reply({ status: 200, headers: [], body: "x".repeat(10_000) });
    if (path === "/stream") stream([]);
    if (path === "/pause") connection.pause();
    return { onBody: () => {}, onEnd: () => {} };
  });
  hub.listen("member", ADDRESS, (socket) => {
    const number = seen.accepted++;
    const attach = socket.attach.bind(socket);
    socket.attach = (handler) => {
      const onClose = (error: string | null): void => {
        seen.closed.push(number);
        handler.onClose(error);
      };
      attach({ ...handler, onClose });
    };
    port.accept(socket);
  });
  clock.runFor(10);
  /** Sends `first` on a new connection, and returns a function that sends more. */
  const dial = (first: string) => {
    const sockets: ByteSocket[] = [];
    hub.host("caller").connect(ADDRESS, (socket) => sockets.push(socket), assert.ifError);
    clock.runFor(10);
    const write = (text: string): void => {
      sockets[0]!.write(Buffer.from(text));
      clock.runFor(10);
    };
    write(first);
    return write;
  };
  return { clock, seen, dial };
}

const SILENCES = [
  ["in a head", "GET /", true],
  ["in a body", post("/wait"), true],
  ["after its answer", get("/answer"), true],
  ["while it waits for its answer", get("/wait"), false],
  ["while it reads a stream", get("/stream"), false],
  ["while the member does not read", post("/pause"), false],
] as const;

for (const [when, text, isClosed] of SILENCES) {
  test(`a caller that is silent ${when} ${isClosed ? "is cut off" : "stays"}`, () => {
    const { clock, seen, dial } = newPort();
    dial(text);
    clock.runFor(60_000);
    assert.equal(seen.closed.includes(0), isClosed);
  });
}

test("a slow upload goes on", () => {
  const { clock, seen, dial } = newPort();
  const write = dial(post("/wait"));
  for (let i = 0; i < 10; i += 1) {
    clock.runFor(14_000);
    write("x");
  }
  assert.equal(seen.closed.includes(0), false);
});

test("answers that nobody reads do not pile up", () => {
  const { clock, seen, dial } = newPort();
  dial(get("/answer").repeat(1000));
  clock.runFor(60_000);
  assert.ok(seen.requests < 100, `${seen.requests} answers`);
  assert.ok(seen.closed.includes(0));
});

test("at the limit the longest idle connection is closed; streams and uploads stay", () => {
  const { seen, dial } = newPort();
  dial(get("/stream"));
  const upload = dial(post("/wait"));
  dial(get("/answer"));
  upload("x");
  dial(get("/stream"));
  assert.deepEqual(seen.closed, [2]);
  assert.equal(seen.requests, 4);
});
