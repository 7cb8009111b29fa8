import assert from "node:assert/strict";
import { test } from "node:test";
import { identityFields } from "./identity.ts";
import { encodeMessage } from "./message-codec.ts";
import type { Transport } from "./transport.ts";
import { Message, MessageType } from "../../raft/message.ts";
import type { Exchange } from "../../wire/http1/server.ts";
import { RaftRoutes, type RaftRoutesOptions } from "./raft-routes.ts";
import type { PeerConnection } from "./snapshot-receiver.ts";

const OWN = 1n;
const PRESENT = 2n;
const REMOVED = 3n;
const identity = { clusterId: 9n, serverVersion: "3.7.0", peerUrls: [] };

/** Posts a message; returns the status of the answer, and whether the message was taken. */
function post(caller: bigint, from: bigint): readonly [number, boolean] {
  let isTaken = false;
  const transport: Partial<Transport> = {
    identity: { ...identity, memberId: OWN },
    handshake: () => true,
    trafficFrom: () => undefined,
    receive: () => {
      isTaken = true;
    },
  };
  const isRemoved = (id: bigint): boolean => id === REMOVED;
  const options = { transport, isRemoved } as unknown as RaftRoutesOptions;
  const headers = identityFields({ ...identity, memberId: caller });
  const fields = new Map(headers.map(([name, value]) => [name.toLowerCase(), value]));
  let status = 0;
  const exchange = {
    request: { method: "POST", target: "/raft", headers: fields },
    reply: (given: { status: number }) => {
      status = given.status;
    },
  } as unknown as Exchange;
  const handler = new RaftRoutes(options).serve(exchange, {} as PeerConnection);
  const body = encodeMessage(Object.assign(new Message(MessageType.prop, OWN), { from }));
  handler.onBody(body, 0, body.length);
  handler.onEnd();
  return [status, isTaken];
}

test("a removed member is refused, but not a member that forwards its proposal", () => {
  assert.deepEqual(post(PRESENT, PRESENT), [204, true]);
  assert.deepEqual(post(REMOVED, REMOVED), [403, false]);
  assert.deepEqual(post(PRESENT, REMOVED), [204, false]);
});
