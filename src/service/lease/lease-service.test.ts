import assert from "node:assert/strict";
import { test } from "node:test";
import { Lessor } from "../../state/lease/lessor.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  decodeLeaseTimeToLiveResponse,
  encodeLeaseTimeToLiveRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { KeyConsensus } from "../consensus.ts";
import { HeaderWriter } from "../header.ts";
import { anonymousCaller, type ReplySink } from "../../rpc/rpc.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";
import { LeaseService, type LeaseServiceOptions } from "./lease-service.ts";

test("a lagging member forwards one request for a lease that the leader has revoked", () => {
  const clock = new VirtualClock();
  const lessor = new Lessor({ hashSeed: 1, ttlMinSeconds: 2, hasCheckpoints: false });
  lessor.grant(5n, 10, 0);
  const ttls: number[] = [];
  const sink: Partial<ReplySink> = {
    caller: () => anonymousCaller(""),
    reply: (_callId, bytes, start, end) => {
      ttls.push(decodeLeaseTimeToLiveResponse(bytes, start, end).ttl);
    },
  };
  let questions = 0;
  const consensus: Partial<KeyConsensus> = { readNow: () => true };
  const options: Partial<LeaseServiceOptions> = {
    clock,
    lessor,
    access: OPEN_ACCESS as unknown as LeaseServiceOptions["access"],
    consensus: consensus as KeyConsensus,
    sink: sink as ReplySink,
    store: openStore({ backend: openMemoryBackend(), hashSeed: 1 }),
    header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
    keeper: {
      renew: () => {},
      secondsLeft: (_id, done) => {
        questions += 1;
        clock.startTimer(1, () => done("not found"));
      },
    },
  };
  const service = new LeaseService(options as LeaseServiceOptions);
  const request = encodeLeaseTimeToLiveRequestToBytes({ id: 5n, keys: false });
  service.timeToLive(1, request, 0, request.length);
  clock.runFor(1000);
  assert.equal(questions, 1);
  assert.deepEqual(ttls, [-1]);
});
