import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeLeaseKeepAliveResponseToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { ClientPlatform } from "../platform.ts";
import type { DuplexHandler } from "../transport/duplex-call.ts";
import type { Rpc } from "../transport/rpc.ts";
import { KeepAlives } from "./keep-alives.ts";

function newKeepAlives() {
  const streams: DuplexHandler[] = [];
  const duplex = (_method: unknown, handler: DuplexHandler) => {
    streams.push(handler);
    return { send: () => {}, abandon: () => {}, end: () => {} };
  };
  const platform = { startTimer: () => 1, cancelTimer: () => {} } as unknown as ClientPlatform;
  const keepAlives = new KeepAlives({ duplex } as unknown as Rpc, platform);
  return { keepAlives, streams };
}

test("an answer belongs to the oldest renewal of its lease, in any order", async () => {
  const { keepAlives, streams } = newKeepAlives();
  const late = { waitMs: 0, onAnswer: () => {} };
  const renewals = [1n, 2n, 1n].map((id) => keepAlives.renew(id, 1000, late));
  for (const [ttl, id] of [9n, 2n, 1n, 1n].entries())
    streams[0]!.onMessage(encodeLeaseKeepAliveResponseToBytes({ header: undefined, id, ttl }));
  assert.deepEqual(await Promise.all(renewals), [2, 1, 3]);
});

test("the first answer after a stream has ended counts as a recovery", async () => {
  const { keepAlives, streams } = newKeepAlives();
  const renew = async (): Promise<void> => {
    const renewed = keepAlives.renew(1n, 1000, { waitMs: 0, onAnswer: () => {} });
    const answer = { header: undefined, id: 1n, ttl: 10 };
    streams.at(-1)!.onMessage(encodeLeaseKeepAliveResponseToBytes(answer));
    await renewed;
  };
  await renew();
  assert.equal(keepAlives.recoveries, 0);
  streams[0]!.onEnd(null);
  await renew();
  await renew();
  assert.equal(keepAlives.recoveries, 1);
});
