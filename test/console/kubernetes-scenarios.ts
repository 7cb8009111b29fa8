import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { appendFile } from "node:fs/promises";
import { parse } from "yaml";
import { humanBytes } from "../../src/base/units.ts";
import { withTempDir } from "../integration/program.ts";
import { json, pod, secret, TERMINATING } from "../../src/kubernetes/testing/objects.ts";
import { lookTwice } from "./undo-scenarios.ts";
import { eventually, go, press, type Scenario, see, type World } from "./world.ts";

const METADATA = { name: "compared", namespace: "default", labels: { app: "web", canary: "yes" } };
const POD_SPEC = {
  serviceAccountName: METADATA.name,
  terminationGracePeriodSeconds: 0,
  volumes: [{ name: "cache", emptyDir: {} }],
  containers: [
    {
      name: "web",
      image: "web:1.10",
      env: [{ name: "GREETING", value: "你好" }],
      resources: { limits: { cpu: "500m", memory: "1Gi" } },
      livenessProbe: { httpGet: { port: 8080 } },
      readinessProbe: { tcpSocket: { port: "http" } },
    },
  ],
};
const SCHEMA = {
  openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true },
};
/** By resource as it appears in keys, in the order of their creation. */
const OBJECTS = {
  serviceaccounts: { apiVersion: "v1", kind: "ServiceAccount" },
  pods: { apiVersion: "v1", kind: "Pod", spec: POD_SPEC },
  deployments: {
    apiVersion: "apps/v1",
    kind: "Deployment",
    spec: {
      replicas: 0,
      selector: { matchLabels: METADATA.labels },
      template: { metadata: { labels: METADATA.labels }, spec: POD_SPEC },
    },
  },
  "example.com/widgets": {
    apiVersion: "example.com/v1",
    kind: "Widget",
    spec: { size: 1.5, modes: ["on", "010"] },
  },
};
const DEFINITION = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "widgets.example.com" },
  spec: {
    group: "example.com",
    scope: "Namespaced",
    names: { kind: "Widget", plural: "widgets" },
    versions: [{ name: "v1", served: true, storage: true, schema: SCHEMA }],
  },
};

/** Creates objects through a real API server, whose store `page` shows, and compares their YAML. */
export async function compareWithKubectl(
  page: Page,
  kubectl: (...args: string[]) => Promise<string>,
): Promise<void> {
  const apply = (object: object) =>
    withTempDir((dir) => {
      writeFileSync(`${dir}/object.json`, JSON.stringify(object));
      return eventually(() => kubectl("apply", "--validate=false", "-f", `${dir}/object.json`));
    });
  await apply(DEFINITION);
  for (const [resource, object] of Object.entries(OBJECTS)) {
    await apply({ ...object, metadata: METADATA });
    await go(page, `keys?key=/registry/${resource}/default/${METADATA.name}`);
    const shown = page.locator("pre.value", { hasText: `kind: ${object.kind}` });
    const yaml = await kubectl("get", object.kind, METADATA.name, "-o", "yaml");
    const expected = parse(yaml) as { metadata: { resourceVersion?: string } };
    // The API server does not store this field: it is the key's revision.
    delete expected.metadata.resourceVersion;
    assert.deepEqual(parse((await shown.textContent())!), expected);
  }
}

async function objects(world: World): Promise<void> {
  const name = "checkout-service-canary-eu-west-7d9c6b5f84-x2k9p";
  const podKey = `/k8s/pods/shop/${name}`;
  const secretKey = "/k8s/secrets/shop/db";
  const put = (key: string, value: string) => world.put(key, Buffer.from(value, "latin1"));
  const page = await world.open("watch?prefix=/k8s/");
  const assertHidden = async (sign: string): Promise<void> => {
    await see(page, sign);
    assert.doesNotMatch(await page.content(), new RegExp(`hunter|${btoa("hunter")}|68 75 6e`));
  };
  await page.getByText("Live", { exact: true }).waitFor();
  await put(podKey, pod(name, "web:1"));
  await put(secretKey, secret("hunter1"));
  for (const text of ["Pod shop/checkout", "Secret db"]) await page.getByText(text).click();
  await see(page, "image: web:1");
  await assertHidden("password: (hidden)");
  await lookTwice(world, page, "kubernetes-feed");

  await put(podKey, pod(name, "web:2"));
  await go(page, `keys?key=${podKey}`);
  await see(page, "image: web:2");
  assert.equal(await page.getByRole("button", { name: "Edit" }).count(), 0);
  await lookTwice(world, page, "kubernetes-yaml");
  await press(page, "History");
  await page.locator("del").getByText("image: web:1").waitFor();

  await put(secretKey, secret("hunter2"));
  await go(page, `keys?key=${secretKey}`);
  await assertHidden("password: (hidden)");
  await press(page, "Show Secret");
  await see(page, btoa("hunter2"));
  await press(page, "History");
  await assertHidden("differ only in");
  // Beside a binary value, a diff is otherwise one of hex digits.
  await put(secretKey, "\0\xff");
  await press(page, "Show newer versions");
  // Under the key of a Secret, a value that cannot be decoded is hidden too.
  await assertHidden("value: (hidden)");
}

/** Its namespace has a name of its own, because objects under other prefixes can belong to it. */
async function undoOfObjects(world: World): Promise<void> {
  const object = (kind: string, name: string, metadata = {}, spec = {}) =>
    json(
      name,
      { name, namespace: kind === "Namespace" ? undefined : "depot", ...metadata },
      { kind, spec },
    );
  const namespace = "/undone/namespaces/depot";
  const claim = "/undone/persistentvolumeclaims/depot/data";
  const oldSecret = "/undone/secrets/depot/db";
  const objects = {
    [namespace]: object("Namespace", "depot"),
    [claim]: object("PersistentVolumeClaim", "data"),
    [oldSecret]: "k8s:enc:aescbc:v1:old:data",
    "/undone/jobs/depot/import": object("Job", "import"),
    "/undone/events/depot/started": object("Event", "started"),
  };
  await world.put("/undone/namespaces/default", object("Namespace", "default"));
  await world.put("/undone/secrets/default/token", "k8s:enc:aescbc:v1:new:data");
  for (const [key, value] of Object.entries(objects)) await world.put(key, value);
  await world.put(namespace, object("Namespace", "depot", TERMINATING));
  await world.put(claim, object("PersistentVolumeClaim", "data", TERMINATING));
  using client = world.connect();
  for (const key of Object.keys(objects).toReversed()) await client.kv.delete(key);

  const page = await world.open(`keys?key=${claim}`);
  await press(page, "Restore this version");
  await see(page, "It was already being deleted");
  await see(page, "Nothing can be written.");
  await world.look(page, "undo-terminating");

  await go(page, `keys?key=${namespace}`);
  await press(page, "Undo the deletion");
  await see(page, "3 to create");
  await see(page, 'the key "aescbc old", which no live value');
  await see(page, "The Job import had not finished");
  await lookTwice(world, page, "undo-namespace");
  await press(page, "Preview with --force");
  await see(page, "4 to create");
  for (const name of ["Preview with the checks", "Bring back"]) await press(page, name);
  await see(page, "Put back 3 keys, skipped 1.");
  await world.look(page, "undo-namespace-result");
  assert.equal(await world.get(claim), objects[claim]);
  assert.equal(await world.get(oldSecret), undefined);
  for (const name of ["Take back these writes", "Take back"]) await press(page, name);
  await see(page, "Deleted 3 keys, skipped 0.");
  assert.equal(await world.get(namespace), undefined);
}

async function snapshotFile(world: World, file: string): Promise<void> {
  const key = "/saved/pods/shop/web";
  for (const image of ["web:1", "web:2"]) await world.put(key, pod("web", image));
  await world.put("/saved/gone", "v");
  using client = world.connect();
  await client.kv.delete("/saved/gone");
  for await (const { blob } of client.maintenance.snapshot()) await appendFile(file, blob);
  await client.kv.delete(key);
  const browse = async (): Promise<void> => {
    const page = await world.open("overview");
    await see(page, `Space: ${humanBytes(statSync(file).size - 32)}`);
    for (const text of ["Largest keys", "Busiest writers"]) await see(page, text);
    await world.look(page, "snapshot-overview");
    await see(page, file);
    await go(page, `keys?key=${key}&tab=history`);
    await page.locator("del").getByText("image: web:1").waitFor();
    assert.ok(await page.getByRole("button", { name: "Delete", exact: true }).isDisabled());
    assert.equal(await page.locator(".notice.bad").count(), 0);
    await world.look(page, "snapshot");
    await go(page, "keys?key=/saved/gone");
    await see(page, "Deleted at");
    await assert.rejects(world.put("a", "b"), /never changed/);
  };
  await world.through({ endpoints: "127.0.0.1:1" }, browse, `--snapshot=${file}`);
}

export const KUBERNETES_SCENARIOS: readonly Scenario[] = [
  { name: "Kubernetes objects as YAML, with hidden Secrets", isPortable: true, run: objects },
  { name: "undo of Kubernetes objects", isPortable: true, run: undoOfObjects },
  {
    name: "a snapshot file",
    isPortable: true,
    run: (world) => withTempDir((dir) => snapshotFile(world, `${dir}/snap.db`)),
  },
];
