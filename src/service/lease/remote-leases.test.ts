import assert from "node:assert/strict";
import { test } from "node:test";
import type { Membership } from "../../state/membership/membership.ts";
import type { ByteSocket, Network, SocketHandler } from "../../platform/network.ts";
import type { Platform } from "../../platform/platform.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { FORWARDED_MAX, RemoteLeases } from "./remote-leases.ts";

const RENEWALS = 1000;
const TIMEOUT_MS = 7000;
const NO_LEASE = Buffer.from("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");

/** A follower whose leader responds after `answerMs`, or never. Ports in `deaf` never respond. */
function newRig(
  answerMs: number,
  ports = [1],
  deaf: readonly number[] = [],
  electionTimeoutMs = 1000,
) {
  const clock = new VirtualClock();
  let open = 0;
  let most = 0;
  let dials = 0;
  const network: Pick<Network, "connect"> = {
    connect: (address, connected) => {
      const isDeaf = address.kind === "tcp" && deaf.includes(address.port);
      let handler: SocketHandler | null = null;
      open += 1;
      dials += 1;
      most = Math.max(most, open);
      const socket: Partial<ByteSocket> = {
        attach: (given) => {
          handler = given;
        },
        write: (bytes) => {
          const isHead = Buffer.from(bytes).includes("POST /leases");
          if (answerMs === Infinity || isDeaf || !isHead) return true;
          clock.startTimer(answerMs, () => handler?.onData(NO_LEASE));
          return true;
        },
        destroy: () => {
          if (handler !== null) open -= 1;
          handler = null;
        },
      };
      connected(socket as ByteSocket);
    },
  };
  const peerUrls = ports.map((port) => `http://127.0.0.1:${port}`);
  const leases = new RemoteLeases({
    historyFields: () => [],
    platform: { clock, network } as unknown as Platform,
    membership: { get: () => ({ peerUrls }) } as unknown as Membership,
    leader: () => 2n,
    memberId: 1n,
    poolOf: () => undefined,
    isPrimary: () => false,
    timeoutMs: TIMEOUT_MS,
    electionTimeoutMs,
  });
  const results: unknown[] = [];
  for (let i = 0; i < RENEWALS; i += 1) leases.renew(BigInt(i + 1), (one) => results.push(one));
  clock.runFor(TIMEOUT_MS + 2100);
  return { results, most, open, dials, leases, clock };
}

test("a thousand renewals are forwarded with bounded concurrency, and all are answered", () => {
  const { results, most, open, dials } = newRig(10);
  assert.deepEqual(results, new Array(RENEWALS).fill("not found"));
  assert.equal(most, FORWARDED_MAX);
  assert.equal(dials, FORWARDED_MAX, "connections are used again");
  assert.equal(open, 0);
});

test("a renewal times out if the leader does not respond", () => {
  const { results, most } = newRig(Infinity);
  assert.deepEqual(results, new Array(RENEWALS).fill("timeout"));
  assert.equal(most, FORWARDED_MAX);
});

test("with a long election timeout, a renewal waits longer for a distant leader", () => {
  assert.equal(newRig(5000).results[0], "timeout");
  assert.equal(newRig(5000, [1], [], 5000).results[0], "not found");
});

test("a renewal that was given up too early gets more time at its next attempt", () => {
  assert.ok(newRig(3000).results.includes("not found"));
});

test("a client that renews after each response does not starve others", () => {
  const { leases, clock } = newRig(10);
  const again = (): void => leases.renew(1n, again);
  for (let i = 0; i < FORWARDED_MAX; i += 1) again();
  let isAnswered = false;
  leases.renew(2n, () => {
    isAnswered = true;
  });
  clock.runFor(100);
  assert.ok(isAnswered);
});

test("an unreachable leader URL delays only the first renewals", () => {
  for (const ports of [
    [1, 2],
    [2, 1],
  ]) {
    const { results, leases, clock } = newRig(10, ports, [1]);
    assert.deepEqual(results, new Array(RENEWALS).fill("not found"));
    let answered = 0;
    for (let i = 0; i < RENEWALS; i += 1) leases.renew(1n, () => (answered += 1));
    clock.runFor(200);
    assert.equal(answered, RENEWALS);
  }
});

test("a renewal does not wait behind the requests of another owner", () => {
  const { leases, clock } = newRig(10);
  for (let i = 0; i < RENEWALS; i += 1) {
    leases.secondsLeft(1n, () => {}, "reader");
    leases.renew(1n, () => {}, "reader");
  }
  const results: unknown[] = [];
  leases.renew(2n, (result) => results.push(result), "root");
  clock.runFor(25);
  assert.deepEqual(results, ["not found"]);
});
