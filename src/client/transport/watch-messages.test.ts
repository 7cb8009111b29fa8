import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { createKeyValue } from "../../proto/gen/mvccpb.ts";
import { outcome, rig } from "../testing/rig.ts";
import { decodeFragments, encodeWatchCreation, FRAGMENT_BYTES } from "./watch-messages.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const SEED = Number(process.env["SEED"] ?? 74);

/** A response with one event for each size of a value. */
function responseOf(valueSizes: readonly number[], fragment = false): Uint8Array {
  const events = valueSizes.map((size, at) => {
    const stored = { key: Buffer.from(`k${at}`), value: new Uint8Array(size), modRevision: 5 };
    return { type: 0, kv: { ...createKeyValue(), ...stored }, prevKv: undefined };
  });
  const header = { ...pb.createResponseHeader(), revision: 5 };
  const fields = { header, watchId: 3n, fragment, events };
  return pb.encodeWatchResponseToBytes({ ...pb.createWatchResponse(), ...fields });
}

test("no other file creates a watch, apart from the console's, which has no fragments", () => {
  const read = (file: string): string => readFileSync(path.join(ROOT, file), "utf8");
  const creators = globSync("{src,console/src}/**/*.{ts,tsx}", { cwd: ROOT })
    .map((file) => file.replaceAll(path.sep, "/"))
    .filter((file) => !/\.test\.|\/(gen|testing)\//.test(file))
    .filter((file) => /case: "createRequest"|create_?[rR]equest"?:/.test(read(file)));
  assert.deepEqual(creators.sort(), [
    "console/src/api/watch.ts",
    "src/client/transport/watch-messages.ts",
  ]);
  assert.doesNotMatch(read("console/src/api/watch.ts"), /fragment"?[:,]/);
});

test("a request that is passed on loses its wish for fragments", () => {
  const passedOn = { ...pb.createWatchCreateRequest(), prevKv: true, fragment: true };
  const bytes = encodeWatchCreation(passedOn);
  const { requestUnion } = pb.decodeWatchRequest(bytes, 0, bytes.length);
  assert.partialDeepStrictEqual(requestUnion!.value, { prevKv: true, fragment: false });
});

test("the fragments of any response are bounded, and add up to it", () => {
  const prng = new Prng(SEED);
  for (let round = 0; round < 40; round++) {
    const largest = prng.pick([100, 40_000, 2 * FRAGMENT_BYTES]);
    const count = prng.below(largest === 100 ? 10_000 : 20);
    const sizes = Array.from({ length: count }, () => prng.below(largest));
    const message = responseOf(sizes, prng.chance(0.3));
    const whole = pb.decodeWatchResponse(message, 0, message.length);
    const fragments = [...decodeFragments(message)];
    const where = `seed ${SEED}, round ${round}`;
    const events = fragments.flatMap(({ response }) => response.events);
    const joined = pb.encodeWatchResponseToBytes({ ...fragments.at(-1)!.response, events });
    assert.ok(Buffer.from(joined).equals(message), where);
    for (const [at, { response, bytes }] of fragments.entries()) {
      assert.equal(response.fragment, whole.fragment || at < fragments.length - 1, where);
      assert.equal(response.events.length > 0, count > 0, where);
      assert.ok(bytes < FRAGMENT_BYTES + largest + 100, where);
    }
  }
});

for (const [rule, sizes, maxBatchBytes, expected] of [
  ["is not limited by maxReceiveBytes", [300_000, 300_000], Infinity, /^done$/],
  ["is refused by its length", [300_000, 300_000], 500_000, /received message larger than max/],
  ["is refused by the memory of its events", [1, 1, 1], 1000, /batch is larger than max/],
] as const) {
  test(`a large watch response ${rule}`, async () => {
    const { cluster, client } = await rig(1, { maxReceiveBytes: 1000 });
    cluster.servers[0]!.behaviour = ({ connection, streamId }) => {
      connection.headersOnly(streamId);
      connection.send(streamId, responseOf(sizes));
    };
    const next = client.watch("k", { prefix: true, maxBatchBytes }).next();
    const result = outcome(next.then(({ value }) => assert.equal(value!.events.length, 2)));
    await cluster.advance(100);
    assert.match(result.state!, expected);
    client.close();
  });
}
