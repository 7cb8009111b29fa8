/** The six questions of an operator, asked of etcd under a real Kubernetes. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Harness } from "../programs/harness.ts";
import { install, PACKAGES } from "../programs/install.ts";
import { ControlPlane } from "./control-plane.ts";
import { manifest, PASSWORD, service } from "./shop.ts";

const KINDS = "deploy,sts,job,svc,secret,cm,sa,pvc,widget";
const REWRITES = 40;

/** Checks one command's output, which must never have the password. */
async function expect(plane: ControlPlane, line: string, ...patterns: RegExp[]): Promise<unknown> {
  const { code, text } = await plane.skeinctl(line);
  for (const pattern of patterns) assert.match(text, pattern);
  assert.ok(!text.includes(PASSWORD) && !text.includes(btoa(PASSWORD)), "a Secret is shown");
  return code;
}

/** Waits until the backup has all writes so far. */
async function untilBackedUp(plane: ControlPlane): Promise<number> {
  const { revision } = (await plane.harness.client.kv.put("marker", "")).header;
  const line = `undo marker --from backups --to-revision ${revision} --dry-run`;
  await plane.harness.until("the backup", async () => (await plane.skeinctl(line)).code === 0);
  return revision;
}

async function whatFillsItAndWhoWrites(plane: ControlPlane): Promise<void> {
  const items = Array.from({ length: REWRITES }, (_, round) =>
    manifest("example.com/v1 Widget", "report", { spec: { round, text: "x".repeat(278_000) } }),
  );
  plane.harness.write("report.json", { apiVersion: "v1", kind: "List", items });
  await plane.kubectl(
    "-n default apply --server-side --field-manager=reporter --validate=false -f report.json",
  );
  await expect(
    plane,
    "doctor",
    /LARGEST RESOURCES.*\n.*widgets/,
    /LARGEST NAMESPACES.*\ndefault /,
    new RegExp(`LARGEST KEYS.*\\n.*widgets/default/report +${REWRITES} `),
    /BUSIEST WRITERS.*\n(.+\n)*.*widgets\/default\/report.* reporter/,
  );
}

async function whatChanged(plane: ControlPlane): Promise<void> {
  await untilBackedUp(plane);
  const since = new Date().toISOString();
  await plane.kubectl("-n shop-2 set image deploy/web main=shop:2");
  await plane.kubectl("-n shop-2 label secret db rotated=yes");
  await untilBackedUp(plane);
  const line = `changes --from backups --namespace shop-2 --since ${since}`;
  await expect(
    plane,
    line,
    /\d\d:\d\d:\d\d.*deployments\/shop-2\/web/,
    /\+ .*image: shop:2/,
    /secrets\/shop-2\/db/,
  );
}

async function whatIsInThisSnapshot(plane: ControlPlane): Promise<void> {
  await expect(plane, "snapshot save snap.db", /saved/);
  await expect(plane, "--snapshot snap.db tree /registry/secrets/", /shop\/.*\n.*db/);
  await expect(
    plane,
    "--snapshot snap.db history /registry/secrets/shop/db",
    /password: \(hidden\)/,
  );
}

/** What the API server shows of the objects that must come back. */
async function shopObjects(plane: ControlPlane): Promise<string[]> {
  const columns = ":.metadata.name,:.metadata.uid,:.spec,:.data,:.imagePullSecrets";
  const table = await plane.kubectl(
    `-n shop get ${KINDS} --no-headers -o custom-columns=${columns}`,
  );
  const rows = table.replaceAll(/ +/g, " ").split("\n");
  return rows.filter((row) => /^(?!loses-|kube-root-ca)\S+ [\da-f-]{36} /.test(row));
}

/** The garbage collector has seen all earlier Widgets once it has deleted a new orphan. */
async function untilCollected(plane: ControlPlane): Promise<void> {
  const ownerReferences = [{ apiVersion: "v1", kind: "Secret", name: "none", uid: "none" }];
  await plane.apply("shop", [manifest("example.com/v1 Widget", "orphan", {}, { ownerReferences })]);
  const line = "-n shop get widget orphan --ignore-not-found";
  await plane.harness.until(
    "the garbage collector",
    async () => (await plane.kubectl(line)) === "",
  );
}

async function bringBackMyNamespace(plane: ControlPlane): Promise<void> {
  const { harness } = plane;
  const { kv } = harness.client;
  const before = await shopObjects(plane);
  assert.equal(before.length, 139);
  await plane.kubectl("delete namespace shop");
  await plane.kubectl("-n shop-2 delete secret/db shop/main pv/scratch");
  await plane.apply("shop-2", [service("rival", 30_002, "10.96.0.50")]);
  await kv.compact(await untilBackedUp(plane));
  assert.equal(await expect(plane, "undo --namespace shop --yes", /with --from/), 1);
  const others = async (): Promise<string[]> => {
    const { kvs } = await kv.range("/registry/", { prefix: true, keysOnly: true });
    const all = kvs.map(({ key, modRevision }) => `${Buffer.from(key).toString()} ${modRevision}`);
    return all.filter(
      (row) => /\/shop-2|example.com\/shop\//.test(row) && !row.includes("/events/"),
    );
  };
  const untouched = await others();
  const assertIsBack = async (): Promise<void> => {
    await plane.untilShopRuns();
    await untilCollected(plane);
    assert.deepEqual(await shopObjects(plane), before);
    assert.deepEqual(await others(), untouched);
  };
  const undo = "undo --namespace shop --from backups --yes";
  const losses = [
    /loses-port.*30002 is taken/,
    /loses-address.*0.50 is taken/,
    /loses-volume.*was deleted/,
  ];
  assert.equal(await expect(plane, undo, ...losses, /3 objects are left out/, /Job import/), 6);
  await assertIsBack();
  const address = await plane.kubectl("-n shop get svc web -o jsonpath={.spec.clusterIP}");
  await harness.until("the address to be reserved", () =>
    plane.kubectl(`get ipaddress ${address}`),
  );
  await expect(plane, undo, /Nothing can be written/);
  for (const source of ["", " --from snap.db"]) {
    await plane.kubectl("delete namespace shop");
    assert.equal(
      await expect(plane, `undo --namespace shop --yes${source}`),
      source === "" ? 0 : 6,
    );
    await assertIsBack();
  }
}

async function isItHealthy(plane: ControlPlane): Promise<void> {
  await expect(plane, "doctor --skip-keys", /3 of 3 members answer.*can take 1 failure/);
  await plane.harness.killLeader();
  assert.notEqual(
    await expect(plane, "doctor --skip-keys", /2 of 3 members answer.*no failure/),
    0,
  );
}

const QUESTIONS = [
  whatFillsItAndWhoWrites,
  whatChanged,
  whatIsInThisSnapshot,
  bringBackMyNamespace,
  isItHealthy,
];

/** `--hold MINUTES` asks nothing, and keeps the cluster for that long, for tests by hand. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const { hold } = parseArgs({ args: [...args], options: { hold: { type: "string" } } }).values;
  const bin = install(PACKAGES.kubernetes);
  const harness = new Harness("etcd", bin);
  const plane = new ControlPlane(harness);
  let passed = 0;
  let failed = 0;
  console.log(`logs are in ${harness.dir}`);
  try {
    await plane.start();
    passed++;
    if (hold !== undefined) {
      console.log(`cd ${harness.dir}; PATH=${bin}:$PATH; FLAGS="${plane.flags.join(" ")}"`);
      console.log(`export KUBECONFIG=${harness.dir}/etc/kubernetes/super-admin.conf`);
      await sleep(Number(hold) * 60_000);
    }
    for (const question of hold === undefined ? QUESTIONS : []) {
      try {
        await question(plane);
        passed++;
      } catch (error) {
        failed++;
        console.log(`FAIL ${question.name}\n`, error);
      }
    }
  } finally {
    await harness.stop();
  }
  if (failed === 0) rmSync(harness.dir, { recursive: true, force: true, maxRetries: 3 });
  return { passed, failed };
}
