/** A controller rewrites one large custom resource, on etcd with kubeadm's settings. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { buildConsole } from "../../../console/build.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import { Harness } from "../../compat/programs/harness.ts";
import { install, PACKAGES } from "../../compat/programs/install.ts";
import { KUBECONFIG, startApiServer } from "../../compat/programs/kubernetes.ts";
import { go, launchChromium, see, WAIT_MS, World } from "../../console/world.ts";
import { cleanEnv, Program, ROOT } from "../program.ts";
import { doctor, HOURS_LATER, MAIN, shell } from "./clinic.ts";

const KEY = "/registry/example.com/reports/shop/sales";
const SCHEMA = {
  openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true },
};
const DEFINITION = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "reports.example.com" },
  spec: {
    group: "example.com",
    scope: "Namespaced",
    names: { plural: "reports", kind: "Report" },
    versions: [{ name: "v1", served: true, storage: true, schema: SCHEMA }],
  },
};

/** Creates the objects, and returns a function that rewrites the report. */
async function deploy(harness: Harness): Promise<(times: number) => Promise<void>> {
  const create = (manager: string, items: readonly object[]) => {
    harness.write("items.json", { apiVersion: "v1", kind: "List", items });
    const flags = ["--validate=false", `--field-manager=${manager}`, "-f", "items.json"];
    return harness.run("kubectl", KUBECONFIG, "create", ...flags);
  };
  const names = ["shop", "monitoring"];
  const secrets = Array.from({ length: 20 }, (_, at) => ({
    apiVersion: "v1",
    kind: "Secret",
    metadata: { name: `release.v${at}`, namespace: names[at % 2] },
    stringData: { release: "x".repeat(300_000 + 10_000 * at) },
  }));
  const namespaces = names.map((name) => ({
    apiVersion: "v1",
    kind: "Namespace",
    metadata: { name },
  }));
  await create("helm", [DEFINITION, ...namespaces, ...secrets]);
  const metadata = { name: "sales", namespace: "shop" };
  const report = {
    apiVersion: "example.com/v1",
    kind: "Report",
    metadata,
    rows: "x".repeat(278_000),
  };
  await harness.until("the new resource", () => create("report-operator", [report]));
  const { kv } = harness.client;
  const { value } = (await kv.range(KEY)).kvs[0]!;
  // The same bytes as from the API server, at a fraction of its CPU time.
  return async (times) => {
    for (let count = 0; count < times; count++) await kv.put(KEY, value);
  };
}

/** `screenshots` is a directory for the pictures in the docs. */
export async function kubernetes(maker: Maker, screenshots?: string): Promise<void> {
  const harness = new Harness(maker, install(PACKAGES.kubernetes));
  await using stack = new AsyncDisposableStack();
  stack.defer(() => harness.stop().finally(() => rmSync(harness.dir, { recursive: true })));
  await startApiServer(harness);
  const pki = `${harness.dir}/etc/kubernetes/pki/etcd`;
  const client = `${pki}/healthcheck-client`;
  const tls = { caFile: `${pki}/ca.crt`, certFile: `${client}.crt`, keyFile: `${client}.key` };
  const endpoints = (await harness.client.cluster.memberList()).members[0]!.clientURLs;
  const env = {
    ETCDCTL_ENDPOINTS: endpoints.join(),
    ETCDCTL_CACERT: tls.caFile,
    ETCDCTL_CERT: tls.certFile,
    ETCDCTL_KEY: tls.keyFile,
  };
  const rewrite = await deploy(harness);
  const healthy = await doctor("", env);
  assert.deepEqual(healthy.findings, []);
  assert.deepEqual(healthy.unchecked, []);
  assert.ok(healthy.space!.writers.some(({ manager }) => manager === "helm"));
  await rewrite(200);
  assert.deepEqual((await doctor("", env)).findings, [], "no compaction is due in a new cluster");
  const { space, findings } = await doctor("", { ...env, ...HOURS_LATER });
  const firsts = [space!.keys, space!.resources, space!.namespaces].map((rows) => rows[0]!.name);
  assert.deepEqual(firsts, [KEY, "example.com/reports", "shop"]);
  assert.equal(space!.writers[0]!.manager, "report-operator");
  if (screenshots)
    writeFileSync(`${screenshots}/doctor.txt`, (await shell("skeinctl doctor", env)).out);
  const writing = setInterval(() => void rewrite(1).catch(() => {}), 500);
  stack.defer(() => clearInterval(writing));
  assert.match((await shell("skeinctl top --once", env)).out, /sales .* report-operator/);
  const commands = await visitConsole(env, screenshots);
  const [exports, ...lines] = commands.split(/(?<!&&)\n/);
  assert.match(exports!, /^export ETCDCTL_/);
  assert.equal(lines.length, findings[0]!.commands.length);
  assert.equal((await shell(`set -e; cd ${pki}\n${commands}`)).code, 0);
  assert.deepEqual((await doctor("", { ...env, ...HOURS_LATER })).findings, []);
}

/** Starts the console with these variables, and returns the commands of its first finding. */
async function visitConsole(env: Record<string, string>, screenshots?: string): Promise<string> {
  await buildConsole();
  const command = [process.execPath, MAIN, "console", "--read-only"];
  const program = new Program(command, cleanEnv({ ...env, ...HOURS_LATER }), ROOT);
  using _child = program.child;
  await program.saw(/\/console\/\n/);
  await using browser = await launchChromium();
  const world = new World(browser);
  world.label = "doctor";
  world.screenshots = screenshots;
  const page = await browser.newPage({ viewport: { width: 1440, height: 1130 } });
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(`${/http:\S+/.exec(program.stdout)![0]}#/overview`);
  for (const text of [/^3 \/ 3$/, "report-operator", "Needs attention"]) await see(page, text);
  await world.look(page, "overview");
  const box = page.locator(".commands").first();
  const commands = await box.innerText();
  const hidden = await box.evaluate((each) => each.scrollWidth - each.clientWidth);
  assert.equal(hidden, 0, "a command reaches beyond the edge");
  await go(page, "insight");
  await see(page, "report-operator");
  await world.look(page, "insight");
  return commands;
}
