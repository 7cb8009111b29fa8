import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import path from "node:path";
import type { Harness } from "./harness.ts";
import { commandOf, COMPONENT_FLAGS, DEPLOYMENT } from "./kubernetes.ts";
import { KUBECONFIG, startApiServer } from "./kubernetes.ts";

/** Writes that the restore undoes. Without a bump, watchers would miss as many later ones. */
const LOST_WRITES = 2000;
/** The API server answers this from its watch cache, as it does for an informer's first list. */
const CACHED_LIST = "/api/v1/namespaces/default/configmaps?resourceVersion=0";

/** An API server and its controllers keep running through a restore with default flags. */
export async function restore(harness: Harness): Promise<void> {
  await startApiServer(harness);
  const kubectl = (line: string) => harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  const untilCached = (...names: string[]) =>
    harness.until(`a cache with ${names.join()}`, async () => {
      const list = await kubectl(`get --raw ${CACHED_LIST}`);
      const { items } = JSON.parse(list) as { items: { metadata: { name: string } }[] };
      const cached = items.map(({ metadata }) => metadata.name);
      assert.deepEqual(cached.toSorted(), [...names, "kube-root-ca.crt"].toSorted());
    });
  const untilPods = (count: number) =>
    harness.until(`${count} pods`, async () => {
      assert.equal((await kubectl("get pods -o name")).split("\n").length, count);
    });
  harness.start("kube-controller-manager", [
    ...commandOf(harness, "kube-controller-manager"),
    ...COMPONENT_FLAGS,
    "--flex-volume-plugin-dir=plugins",
  ]);
  harness.write("deployment.json", DEPLOYMENT);
  await kubectl("create --validate=false -f deployment.json");
  await kubectl("create configmap kept");
  await untilPods(5);
  await untilCached("kept");
  const snapshot = path.join(harness.dir, "snapshot.db");
  for await (const { blob } of harness.client.maintenance.snapshot())
    appendFileSync(snapshot, blob);

  await Promise.all(Array.from({ length: LOST_WRITES }, () => harness.client.kv.put("filler", "")));
  await kubectl("delete configmap kept");
  await kubectl("create configmap lost");
  await kubectl("scale deployment web --replicas=8");
  await untilPods(8);
  await untilCached("lost");

  await harness.restoreCluster(snapshot);
  await untilCached("kept");
  await untilPods(5);
  await harness.until("a write", () => kubectl("create configmap later"));
  await untilCached("kept", "later");
  // The controllers act on this only if their informers see it, and have dropped the lost pods.
  await kubectl("scale deployment web --replicas=7");
  await untilPods(7);
  await harness.until("the API server's health checks", () => kubectl("get --raw /readyz"));
}
