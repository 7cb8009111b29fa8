import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../../platform/network.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { PeerPort } from "./peer-port.ts";

const ADDRESS = { kind: "tcp", host: "member", port: 2380 } as const;
const get = (path: string): string => `GET ${path} HTTP/1.1\r\n\r\n`;
const post = (path: string): string => `POST ${path} HTTP/1.1\r\nContent-Length: 99\r\n\r\n`;

/** A connection to a port that does what the path of a request says. */
function dial() {
  const clock = new VirtualClock();
  const hub = new VirtualSwitch({ clock, seed: 1 });
  const seen = { requests: 0, isClosed: false };
  const port = new PeerPort({ clock, network: hub.host("member") }, (connection) => {
    connection.onClose = () => void (seen.isClosed = true);
    return ({ head, reply, stream }) => {
      const path = head.line[1];
      seen.requests += 1;
      if (path === "/answer") reply(200, [], "x".repeat(10_000));
      if (path === "/stream") stream([]);
      if (path === "/pause") connection.pause();
      return { onBody: () => {}, onEnd: () => {} };
    };
  });
  port.listen(ADDRESS, () => {});
  clock.runFor(10);
  const sockets: ByteSocket[] = [];
  hub.host("caller").connect(ADDRESS, (socket) => sockets.push(socket), assert.ifError);
  clock.runFor(10);
  return { clock, seen, write: (text: string) => sockets[0]!.write(Buffer.from(text)) };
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
    const { clock, seen, write } = dial();
    write(text);
    clock.runFor(60_000);
    assert.equal(seen.isClosed, isClosed);
  });
}

test("a slow upload goes on", () => {
  const { clock, seen, write } = dial();
  write(post("/wait"));
  for (let i = 0; i < 10; i += 1) {
    clock.runFor(14_000);
    write("x");
  }
  assert.equal(seen.isClosed, false);
});

test("answers that nobody reads do not pile up", () => {
  const { clock, seen, write } = dial();
  write(get("/answer").repeat(1000));
  clock.runFor(60_000);
  assert.ok(seen.requests < 100, `${seen.requests} answers`);
  assert.ok(seen.isClosed);
});
