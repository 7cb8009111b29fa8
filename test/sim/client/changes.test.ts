import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import type { ChangeBatch } from "../../../src/client/index.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ClientWorld } from "./world.ts";

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Reads until the stream has everything that the member has applied. */
async function drain(stream: AsyncIterator<ChangeBatch>): Promise<ChangeBatch["entries"]> {
  const entries = [];
  for (;;) {
    const batch = (await stream.next()).value as ChangeBatch;
    entries.push(...batch.entries);
    if (batch.position.index === batch.appliedIndex && entries.length > 0) return entries;
  }
}

test("a snapshot comes with its position, and an unread stream delays no write", async () => {
  const world = await ClientWorld.start(1);
  using client = world.connect();
  const scenario = async (): Promise<void> => {
    await client.kv.put("in-snapshot", "");
    const { position, header, chunks, totalBytes } = await client.changes.snapshot();
    const file = Buffer.concat(await collect(chunks));
    const digest = createHash("sha256").update(file.subarray(0, totalBytes)).digest();
    assert.deepEqual(file.subarray(totalBytes), digest);
    assert.ok(file.includes("in-snapshot"));
    assert.equal(header.revision, 2);

    const stream = client.changes.stream(position);
    await stream.next();
    const count = 16;
    for (let at = 0; at < count; at += 1) await client.kv.put(`k${at}`, Buffer.alloc(500_000));
    const batches: ChangeBatch[] = [];
    for await (const batch of stream) {
      if (batch.entries.length > 0) batches.push(batch);
      if (batches.length === count) break;
    }
    assert.equal(batches[0]!.entries[0]!.index, position.index + 1);
    // The member encoded the later messages only when the client asked for them.
    assert.equal(batches.at(-3)!.appliedIndex, position.index + count);
  };
  await world.until(scenario());
});

test("the stream is for root only, ends with that role, and has no tokens", async () => {
  const world = await ClientWorld.start(2);
  using anonymous = world.connect();
  const scenario = async (): Promise<void> => {
    const { position, chunks } = await anonymous.changes.snapshot();
    await collect(chunks);
    const early = anonymous.changes.stream(position);
    await early.next();
    for (const name of ["root", "ann"]) await anonymous.auth.userAdd(name, "secret");
    await anonymous.auth.userGrantRole("root", "root");
    await anonymous.auth.enable();
    await assert.rejects(collect(early), { code: "UserEmpty" });

    const login = { name: "root", password: "secret" };
    const path = "/etcdserverpb.Auth/Authenticate";
    const reply = await anonymous.call(path, pb.encodeAuthenticateRequestToBytes(login));
    const { token } = pb.decodeAuthenticateResponse(reply, 0, reply.length);
    using root = world.connect({ token });
    using ann = world.connect({ auth: { username: "ann", password: "secret" } });
    await assert.rejects(ann.changes.stream(position).next(), { code: "PermissionDenied" });
    await assert.rejects(ann.changes.snapshot(), { code: "PermissionDenied" });

    const entries = await drain(root.changes.stream(position));
    const [prefix, index] = token.split(".");
    assert.ok(entries.some((entry) => entry.index === Number(index)));
    assert.ok(!Buffer.concat(entries.map(({ data }) => data)).includes(prefix!));

    await root.auth.userGrantRole("ann", "root");
    const stream = ann.changes.stream(position);
    await drain(stream);
    await root.auth.userRevokeRole("ann", "root");
    await assert.rejects(collect(stream), { code: "PermissionDenied" });
  };
  await world.until(scenario());
});
