// Every way to end a call, at the moment when half of a message has been sent.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { METHODS } from "../../rpc/methods.ts";
import { PartsSource } from "../../rpc/parts.ts";
import { isRepeatable } from "../../rpc/reads.ts";
import { type ByteSource, type CallId, Code } from "../../rpc/rpc.ts";
import { data, headers, windowUpdate } from "../../wire/h2/testing/raw-frames.ts";
import { ErrorCode } from "../../wire/h2/types.ts";
import { grpcBlock, grpcMessage } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { LetterSource, PATHS } from "../testing/stub-service.ts";

/** More than the client's first window. */
const MESSAGE_BYTES = 200_000;

interface HalfSent {
  readonly dispatcher: Dispatcher;
  readonly rig: ServerRig;
  readonly callId: CallId;
}

/** Sends half of a message, calls `end`, and returns what a client that reads on has seen. */
function outcomeOf(path: string, source: ByteSource, end: (call: HalfSent) => void): string {
  const rig = new ServerRig();
  const client = rig.client();
  client.send(headers(1, grpcBlock(path), false), data(1, grpcMessage("q"), true));
  rig.settle();
  const { sink, callIds } = rig.service;
  const callId = callIds[0]!;
  if (path === PATHS.range || path === PATHS.lock) sink.replyFrom(callId, MESSAGE_BYTES, source);
  else sink.sendFrom(callId, MESSAGE_BYTES, source);
  rig.settle();
  end({ rig, dispatcher: rig.server.core.dispatcher, callId });
  rig.settle();
  client.send(windowUpdate(0, 1_000_000), windowUpdate(1, 1_000_000));
  rig.settle();
  assert.equal(rig.server.calls, 0, "the front end has forgotten the call");
  assert.equal(rig.server.core.dispatcher.calls.size, 0, "the call has ended");
  const { body, trailers, reset } = client.streams.get(1)!;
  const part = Buffer.concat(body).length === 5 + MESSAGE_BYTES ? "whole" : "part";
  const status = trailers["grpc-status"];
  return status === undefined ? `${part}, reset ${reset}` : `${part}, status ${status}`;
}

const REPEAT = `part, reset ${ErrorCode.refusedStream}`;
const UNKNOWN = `part, reset ${ErrorCode.internalError}`;
const EXPIRED = `part, reset ${ErrorCode.cancel}`;

interface Ending {
  readonly end: (call: HalfSent) => void;
  readonly read: string;
  readonly write: string;
  readonly stream: string;
}

function failSource({ dispatcher, callId }: HalfSent): void {
  dispatcher.calls.pulled.get(callId)?.fail(WIRE_ERRORS.compacted);
}

const ENDINGS: Record<string, Ending> = {
  "the store is replaced": {
    end: ({ dispatcher }) => dispatcher.detach(),
    read: REPEAT,
    write: UNKNOWN,
    stream: REPEAT,
  },
  "the source fails": { end: failSource, read: REPEAT, write: UNKNOWN, stream: REPEAT },
  "the call loses its memory": {
    end: ({ dispatcher, callId }) => dispatcher.calls.evict(callId),
    read: REPEAT,
    write: UNKNOWN,
    stream: REPEAT,
  },
  "the handler has a bug": {
    end: ({ dispatcher, callId }) => dispatcher.calls.evict(callId, WIRE_ERRORS.handlerFault),
    read: UNKNOWN,
    write: UNKNOWN,
    stream: UNKNOWN,
  },
  "the deadline passes": {
    end: ({ rig, dispatcher, callId }) => {
      dispatcher.calls.setDeadline(callId, rig.clock.monotonicMs() + 100);
      rig.clock.runFor(2000);
    },
    read: EXPIRED,
    write: EXPIRED,
    stream: EXPIRED,
  },
  "the leader is lost": {
    end: ({ dispatcher, callId }) => dispatcher.calls.abort(callId, WIRE_ERRORS.noLeader),
    read: REPEAT,
    write: UNKNOWN,
    stream: `whole, status ${Code.unavailable}`,
  },
  "the leader is lost, and then the source fails": {
    end: (call) => {
      call.dispatcher.calls.abort(call.callId, WIRE_ERRORS.noLeader);
      failSource(call);
    },
    read: REPEAT,
    write: UNKNOWN,
    stream: REPEAT,
  },
};

const KINDS = [
  [PATHS.range, "read"],
  [PATHS.lock, "write"],
  [PATHS.rangeStream, "stream"],
  [PATHS.watch, "stream"],
  [PATHS.snapshot, "stream"],
] as const;

for (const [name, ending] of Object.entries(ENDINGS)) {
  test(`no status is sent inside a message: ${name}`, () => {
    for (const [path, kind] of KINDS) {
      const source = new LetterSource(MESSAGE_BYTES);
      assert.equal(outcomeOf(path, source, ending.end), ending[kind], path);
      assert.equal(source.releases, 1, path);
    }
  });
}

test("a stream whose last message fails is no success, although its handler has said so", () => {
  const outcome = outcomeOf(PATHS.rangeStream, new LetterSource(MESSAGE_BYTES), (call) => {
    call.dispatcher.calls.finish(call.callId, Code.ok, "");
    call.dispatcher.detach();
  });
  assert.equal(outcome, REPEAT);
});

test("the result of a write is completed when the store is replaced", () => {
  const source = new PartsSource([new Uint8Array(MESSAGE_BYTES)], () => {});
  const outcome = outcomeOf(PATHS.lock, source, ({ dispatcher }) => dispatcher.detach());
  assert.equal(outcome, "whole, status 0");
});

test("clients are told to repeat only these methods, of which none changes stored data", () => {
  const paths = METHODS.filter(isRepeatable).map(({ path }) => path.slice(path.indexOf(".") + 1));
  assert.deepEqual(paths.sort(), [
    "Auth/AuthStatus",
    "Auth/Authenticate",
    "Auth/RoleGet",
    "Auth/RoleList",
    "Auth/UserGet",
    "Auth/UserList",
    "Changes/Snapshot",
    "Changes/Stream",
    "Cluster/MemberList",
    "Election/Leader",
    "Election/Observe",
    "Federation/Divergence",
    "Federation/Status",
    "Insight/Activity",
    "Insight/Sizes",
    "KV/Range",
    "KV/RangeStream",
    "Lease/LeaseKeepAlive",
    "Lease/LeaseLeases",
    "Lease/LeaseTimeToLive",
    "Maintenance/Hash",
    "Maintenance/HashKV",
    "Maintenance/Snapshot",
    "Maintenance/Status",
    "Members/MemberHash",
    "Members/Statuses",
    "Settings/Get",
    "Settings/MemberFeatures",
    "Shards/KeyHash",
    "Shards/Routes",
    "Shards/Rules",
    "Shards/Status",
    "Watch/Watch",
    "health.v1.Health/Check",
    "health.v1.Health/List",
    "health.v1.Health/Watch",
  ]);
});
