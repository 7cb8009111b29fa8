import assert from "node:assert/strict";
import { test } from "node:test";
import { isDialOfSource } from "./restore-source.ts";

const peer = (id: bigint, host: string) => ({ id, peerUrls: [`http://${host}:2380`] });
const SOURCE = { clusterId: "c1", members: [peer(1n, "a"), peer(2n, "b")] };
const FOREIGN = { ...peer(9n, "x"), clusterId: "f", dialledId: 8n };

test("any trace of the source identifies a caller, but not to a copy at another URL", () => {
  const { peerUrls: inPlace } = peer(7n, "a");
  const { peerUrls: elsewhere } = peer(7n, "copy");
  assert.equal(isDialOfSource(SOURCE, inPlace, FOREIGN), false);
  for (const trace of [{ clusterId: "c1" }, { id: 2n }, peer(9n, "b"), { dialledId: 1n }]) {
    const dial = { ...FOREIGN, ...trace };
    assert.equal(isDialOfSource(SOURCE, inPlace, dial), true);
    assert.equal(isDialOfSource(SOURCE, elsewhere, dial), false);
    assert.equal(isDialOfSource(null, inPlace, dial), false);
  }
});
