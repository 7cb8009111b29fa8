import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../base/testing/bytes.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { Copier } from "./copier.ts";

const DEADLINE_EXCEEDED = 4;
const PERMISSION_DENIED = 7;
const UNAVAILABLE = 14;

/** Mirrors one deletion at revision 7. The destination first fails with each of `errors`. */
async function mirror(...errors: EtcdError[]) {
  const result = { attempts: 0, pauses: 0, error: null as unknown };
  const events = [{ type: "delete", kv: { key: utf8("k"), modRevision: 7 } }];
  const runTxn = async (): Promise<void> => {
    if (result.attempts++ < errors.length) throw errors[result.attempts - 1];
  };
  const copier = new Copier({
    from: { watch: () => [{ events }] } as unknown as Client,
    to: { kv: { runTxn } } as unknown as Client,
    prefix: utf8(""),
    newPrefix: utf8(""),
    txnOpsMax: 1,
    awaitDestination: async () => void (result.pauses += 1),
  });
  await copier.follow(5).catch((error: unknown) => (result.error = error));
  assert.equal(copier.revision, 7);
  return result;
}

test("a mirror waits for a destination that is down", async () => {
  const errors = [new EtcdError(DEADLINE_EXCEEDED, "late"), new EtcdError(UNAVAILABLE, "down")];
  assert.deepEqual(await mirror(...errors), { attempts: 3, pauses: 2, error: null });
});

test("a mirror repeats neither a write in doubt nor a refused one", async () => {
  const inDoubt = Object.assign(new EtcdError(UNAVAILABLE, "lost"), { mayHaveApplied: true });
  for (const error of [inDoubt, new EtcdError(PERMISSION_DENIED, "denied")]) {
    assert.deepEqual(await mirror(error), { attempts: 1, pauses: 0, error });
  }
});
