import assert from "node:assert/strict";
import { test } from "node:test";
import { writeFileSync } from "node:fs";
import { Changes } from "../../../src/client/admin/changes.ts";
import { EtcdError, GrpcCode } from "../../../src/client/index.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { ctl } from "../undo/ctl.ts";
import { Rig } from "./rig.ts";

const KEY = "/registry/secrets/shop/db";
const SECRET = {
  apiVersion: "v1",
  kind: "Secret",
  metadata: { name: "db" },
  data: { a: "aHVzaA==" },
};
/** No command that reads a backup may need this endpoint. */
const DOWN = "127.0.0.1:1";

async function listed(endpoint: string, ...args: string[]) {
  const { code, text } = await ctl(endpoint, [...args, "-w", "json"]);
  assert.equal(code, 0, text);
  return (text.match(/^\{.*/gm) ?? []).map((line) => JSON.parse(line));
}

for (const kind of ["log", "watch"]) {
  test(`a cluster, a snapshot and a backup of the ${kind} list the same changes`, async (t) => {
    const rig = new Rig(t);
    const refusal = new EtcdError(GrpcCode.unimplemented, "unknown service, as in etcd");
    if (kind === "watch")
      t.mock.method(Changes.prototype, "snapshot", () => Promise.reject(refusal));
    const { client, endpoints } = await testMember(t);
    const endpoint = endpoints[0]!;
    const from = `--from=${rig.location}`;
    const file = `${rig.dir}/file`;
    await client.kv.put(KEY, "old");
    await rig.start(endpoints);
    await rig.put(client, KEY, JSON.stringify(SECRET));
    await rig.stop();
    const stopped = new Date().toISOString();
    await client.kv.delete(KEY);
    await rig.start(endpoints);
    await rig.put(client, "/registry/secrets/other/db");
    await rig.stop();
    for await (const { blob } of client.maintenance.snapshot())
      writeFileSync(file, blob, { flag: "a" });

    for (const [args, revisions] of [
      [
        ["changes", "--namespace=shop"],
        [2, 3, 4],
      ],
      [
        ["changes", "--from-revision=3", "--to-revision=4"],
        [3, 4],
      ],
      [
        ["history", KEY, "--rev=3"],
        [3, 4],
      ],
    ] as const) {
      const expected = await listed(endpoint, ...args);
      assert.deepEqual(
        expected.map(({ kv }) => kv.mod_revision),
        revisions,
      );
      assert.deepEqual(await listed(DOWN, ...args, `--snapshot=${file}`), expected);
      const timed = await listed(DOWN, ...args, from);
      assert.equal(timed.length, expected.length);
      assert.partialDeepStrictEqual(timed, expected);
      const { time, not_before, not_after } = timed.at(-1);
      assert.ok(time === undefined && not_before <= stopped && stopped <= not_after);
      const { text } = await ctl(DOWN, [...args, from]);
      assert.match(text, /kind: Secret[^]*\n\S+\.\.\S+ 4 DELETE/);
      assert.doesNotMatch(text, /aHVzaA|hush/);
    }
    const during = await listed(
      DOWN,
      "changes",
      KEY,
      from,
      `--since=${stopped}`,
      `--until=${stopped}`,
    );
    assert.deepEqual(
      during.map(({ type }) => type),
      ["DELETE"],
    );
    assert.match((await ctl(DOWN, ["changes", `--from=${file}`])).text, /is a file.*--snapshot/);
    await client.kv.compact(5);
    const { text } = await ctl(endpoint, ["changes"]);
    assert.match(
      text,
      /^Changes before revision 5 were compacted.*\n5 PUT \S+other\/db \(Secret, hidden.*\n$/,
    );
  });
}
