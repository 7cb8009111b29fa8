import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { eventually } from "../../until.ts";
import { type ServerProgram, skeinProgram, startServer } from "../ctl/servers.ts";
import { message } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";
import { cmp, compaction, del, op, put, range, times, txn } from "../errors/requests.ts";
import { needOracle } from "../oracles/oracles.ts";
import { type Family, scrape, type Scrape } from "./scrape.ts";

type Call = readonly [method: string, request: Uint8Array];

const NOTHING = new Uint8Array(0);
/** Holds for every key that exists. */
const exists = (key: string): Uint8Array => cmp({ key, result: 1, target: 2, mod: 0 });

/** Each way in which an operation is counted. */
const OPERATIONS: readonly Call[] = [
  ...["a", "b", "c", "d"].map((key): Call => ["KV/Put", put({ key, value: "1" })]),
  ["KV/Put", put({ key: "a", value: "22", prevKv: true })],
  ["KV/Put", put({ key: "a", value: "1", lease: 404 })],
  ["KV/Put", put({ key: "large", value: "x".repeat(100_000) })],
  ["KV/Range", range({ key: "a" })],
  ["KV/Range", range({ key: "absent", serializable: true })],
  ["KV/Range", range({ key: "a", revision: 1000 })],
  ["KV/Range", range({ key: "a", rangeEnd: "z" })],
  ...times(20, () => range({ key: "a", rangeEnd: "c" })).map((each): Call => ["KV/Range", each]),
  ["KV/DeleteRange", del({ key: "absent" })],
  ["KV/DeleteRange", del({ key: "b", rangeEnd: "d" })],
  ["KV/DeleteRange", del({ key: "d", prevKv: true })],
  ["KV/Txn", txn({ success: [op.put({ key: "x" })] })],
  ["KV/Txn", txn({ compare: [exists("a")], success: [op.put({ key: "x" })] })],
  [
    "KV/Txn",
    txn({
      compare: [exists("a"), exists("x")],
      success: [op.put({ key: "y" }), op.range({ key: "a" }), op.del({ key: "x" })],
    }),
  ],
  ["KV/Txn", txn({ success: [op.range({ key: "a" })] })],
  ["KV/Txn", txn({ compare: [exists("a")], success: [op.range({ key: "a", rangeEnd: "c" })] })],
  ["Lease/LeaseGrant", message([1, 1000], [2, 7])],
  ["KV/Put", put({ key: "leased/1", lease: 7 })],
  ["KV/Put", put({ key: "leased/2", lease: 7 })],
  ["Lease/LeaseRevoke", message([1, 7])],
];

const MAINTENANCE: readonly Call[] = [
  ["KV/Compact", compaction(10, true)],
  ["Maintenance/Defragment", NOTHING],
  ["Maintenance/Hash", NOTHING],
  ["Maintenance/Snapshot", NOTHING],
];

/** Series that OPERATIONS have to raise by the same amounts on both servers. */
const COUNTED = new RegExp(
  "^etcd_(mvcc_(put|delete|range|txn)_total|debugging_mvcc_total_put_size_in_bytes|" +
    "server_(request|range|apply)_duration_seconds_count(?!.*Cluster))",
  "u",
);

/** Series that are above 0 after MAINTENANCE, and a snapshot of the log. */
const RAISED = [
  "etcd_debugging_mvcc_db_compaction_last",
  "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_sum",
  "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_sum",
  "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds_sum",
  "etcd_debugging_snap_save_marshalling_duration_seconds_sum",
  "etcd_debugging_snap_save_total_duration_seconds_sum",
  "etcd_disk_backend_defrag_duration_seconds_sum",
  "etcd_disk_backend_snapshot_duration_seconds_sum",
  "etcd_disk_wal_write_duration_seconds_sum",
  "etcd_mvcc_hash_duration_seconds_sum",
  "etcd_snap_fsync_duration_seconds_sum",
  'etcd_server_apply_duration_seconds_sum{op="Put",success="true",version="v3"}',
  'etcd_server_range_duration_seconds_sum{success="true"}',
  'etcd_server_request_duration_seconds_sum{success="true",type="Put"}',
  'grpc_server_handling_seconds_sum{grpc_method="Put",grpc_service="etcdserverpb.KV",' +
    'grpc_type="unary"}',
  'promhttp_metric_handler_requests_total{code="200"}',
];

/** Some values follow a reply: by a tick, or a commit. They are asked for again, for this long. */
const SETTLING = { timeoutMs: 30_000, intervalMs: 50 };

async function send(endpoint: string, calls: readonly Call[]): Promise<void> {
  const client = new RawClient(endpoint);
  for (const [method, request] of calls) {
    await client.call({ path: `/etcdserverpb.${method}`, body: frame(request) });
  }
  client.close();
}

function rises(before: Scrape, after: Scrape): Record<string, number> {
  const all = [...after.samples]
    .filter(([series]) => COUNTED.test(series))
    .map(([series, value]) => [series, value - (before.samples.get(series) ?? 0)] as const);
  return Object.fromEntries(all.filter(([, rise]) => rise !== 0));
}

/** The names in the first column of the documented list; a `*` at the end stands for any rest. */
function leftOut(): RegExp {
  const page = readFileSync(
    path.join(import.meta.dirname, "../../../docs/reference/metrics.md"),
    "utf8",
  );
  const rows = page.slice(page.indexOf("## Left out")).matchAll(/^\| `([\w*]+)`/gmu);
  return new RegExp(`^(${[...rows].map(([, name]) => name.replace("*", ".*")).join("|")})$`, "u");
}

function shapeOf({ type, labels, bounds }: Family): string {
  return `${type} {${[...labels].toSorted().join()}} ${[...bounds].join()}`;
}

function differences(etcd: Scrape, skein: Scrape): string[] {
  const listed = leftOut();
  return [...etcd.families].flatMap(([name, theirs]) => {
    const ours = skein.families.get(name);
    if (ours === undefined) return listed.test(name) ? [] : [`${name} is missing`];
    if (listed.test(name)) return [`${name} is exported, and listed as left out`];
    if (ours.help === theirs.help) return [`${name} has etcd's help text`];
    const a = shapeOf(theirs);
    const b = shapeOf(ours);
    return a === b ? [] : [`${name}: etcd ${a}, Skein ${b}`];
  });
}

test("each metric of etcd is exported and counts alike, or is listed as left out", async (t) => {
  const command = needOracle(t, "etcd", "3.7");
  if (command === undefined) return;
  const start = async (program: ServerProgram): Promise<string> => {
    const flags = ["--unsafe-no-fsync", "--metrics=extensive", "--snapshot-count=10"];
    const server = await startServer(program, flags);
    t.after(() => server.stop());
    return server.endpoint;
  };
  const etcd = await start({ label: "etcd 3.7", command, prefix: ["--log-level=error"] });
  const skein = await start(skeinProgram());
  const both = (): Promise<[Scrape, Scrape]> => Promise.all([scrape(etcd), scrape(skein)]);

  const before = await both();
  await Promise.all([send(etcd, OPERATIONS), send(skein, OPERATIONS)]);
  await eventually(async () => {
    const after = await both();
    assert.equal(rises(before[0], after[0])["etcd_mvcc_put_total"], 11);
    assert.deepEqual(rises(before[1], after[1]), rises(before[0], after[0]));
  }, SETTLING);

  await Promise.all([send(etcd, MAINTENANCE), send(skein, MAINTENANCE)]);
  await eventually(async () => {
    const [theirs, ours] = await both();
    const removed = "etcd_debugging_mvcc_db_compaction_keys_total";
    assert.equal(ours.samples.get(removed), theirs.samples.get(removed));
    const still = RAISED.filter((series) => !((ours.samples.get(series) ?? 0) > 0));
    assert.deepEqual(still, []);
  }, SETTLING);
  assert.deepEqual(differences(...(await both())), []);
});
