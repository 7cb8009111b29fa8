import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, GrpcCode, type Session } from "../../../client/index.ts";
import { LEASE_NOT_FOUND } from "../../../client/lease/kept-lease.ts";
import { renewAfterLoss, revokeAfterLoss } from "./lock.ts";

/** Runs the renewals of a lost session, and returns their number. `answer` gets that number. */
async function renewals(answer: (count: number, job: AbortController) => void): Promise<number> {
  const job = new AbortController();
  let count = 0;
  const keepAliveOnce = () => Promise.resolve().then(() => answer(++count, job));
  const client = { lease: { keepAliveOnce } };
  const session: unknown = { done: Promise.resolve(), lease: { ttl: 10 }, client };
  await renewAfterLoss(session as Session, { sleep: () => Promise.resolve() }, job.signal);
  return count;
}

test("the lease of a job is renewed after its presumed loss, until the job ends", async () => {
  const count = await renewals((at, job) => {
    if (at === 1) throw new EtcdError(GrpcCode.unavailable, "no member answers");
    if (at === 4) job.abort();
  });
  assert.equal(count, 4);
});

test("a lease that is really gone is not renewed again", async () => {
  const count = await renewals(() => {
    throw new EtcdError(GrpcCode.notFound, LEASE_NOT_FOUND);
  });
  assert.equal(count, 1);
});

test("the end of a job revokes the lease of a lost session, which may be gone", async () => {
  const revoked: bigint[] = [];
  const revoke = (id: bigint) => {
    revoked.push(id);
    return Promise.reject(new EtcdError(GrpcCode.notFound, LEASE_NOT_FOUND));
  };
  const session = (id: bigint, lost: Error | null): unknown => ({
    id,
    lost,
    lease: { ttl: 10 },
    client: { lease: { revoke } },
  });
  await revokeAfterLoss(session(1n, null) as Session);
  await revokeAfterLoss(session(2n, new Error("lost")) as Session);
  assert.deepEqual(revoked, [2n]);
});
