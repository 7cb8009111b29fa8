import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { Client } from "../../../client/index.ts";
import { serveStore } from "../../../embed/store-server.ts";
import { realWorld } from "../../utl/program.ts";
import { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import { ctl } from "../testing/ctl.ts";
import { snapshotFile } from "../testing/snapshot-file.ts";

test("commands that read take a file, and all others refuse it", FULL_TIER, async (t) => {
  const path = snapshotFile(t, ["a", "1"], ["b", "2"], ["a", "3"], ["b", null]);
  const before = readFileSync(path);
  const cases: [string, number, RegExp][] = [
    ["get a --user=root:wrong --cacert=/missing", 0, /^a\n3\n$/],
    ["get a z --rev=3 --order=DESCEND", 0, /^b\n2\na\n1\n$/],
    ["get a z --stream", 0, /^a\n3\n$/],
    ["get a z --stream --min-mod-rev=1", 1, /RangeStream/],
    ["get ", 1, /key is not provided/],
    ["get a --rev=6", 1, /future revision/],
    ["tree --rev=3", 0, / 2 .*\(all keys\)/],
    ["history b", 0, /^3 PUT 2 version=1\n5 DELETE\n$/],
    ["history c", 0, /^$/],
    ["diff --rev=3", 6, /^- a 1\n\+ a 3\n- b 2\n$/],
    ["put a 1", 128, /read-only/],
    ["member remove 1", 128, /read-only/],
    ["undo a --to-revision=2", 128, /use undo --from FILE/],
    ["get a --snapshot=", 1, /--snapshot is empty/],
    [`get a --snapshot=${dirname(path)}`, 128, /not a regular file/],
    [`get a --snapshot=${path}x`, 1, /no such file/],
  ];
  for (const [line, exitCode, expected] of cases) {
    const { code, out, err } = await ctl(["--snapshot", path, ...line.split(" ")]);
    assert.match(out + err, expected, line);
    assert.equal(code, exitCode, line);
  }
  assert.deepEqual(readFileSync(path), before);
  assert.deepEqual(readdirSync(dirname(path)), ["snap.db"]);
});

test("the server of a file tells its revision, and refuses writes", async (t) => {
  using file = await SnapshotFile.open(realWorld(), snapshotFile(t, ["a", "1"]));
  using server = serveStore(file.store());
  using client = new Client(server.clientOptions);
  assert.equal((await client.maintenance.status()).header.revision, 2);
  await assert.rejects(client.kv.put("a", "2"), /never changed/);
  await assert.rejects(client.lease.grant(5), /never changed/);
});
