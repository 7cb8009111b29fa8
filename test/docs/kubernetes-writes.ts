/** Stands in for Kubernetes in the guides: `create`, `scale`, `claim` or `delete`. */
import { Client } from "../../src/client/index.ts";
import { json, ownedBy, TERMINATING } from "../../src/kubernetes/testing/objects.ts";

using client = new Client({ endpoints: "127.0.0.1:2379", timeoutMs: 60_000 });

async function put(path: string, kind: string, rest = {}, metadata = {}): Promise<void> {
  const [name, folder] = path.split("/").reverse();
  const namespace = kind === "Namespace" ? undefined : folder;
  await client.kv.put(
    `/registry/${path}`,
    json(path, { name, namespace, ...metadata }, { kind, ...rest }),
  );
}

if (process.argv[2] === "create") {
  await put("namespaces/shop", "Namespace");
  await put("secrets/shop/db", "Secret", { data: { password: btoa("secret") } });
  await put("deployments/shop/web", "Deployment", { spec: { replicas: 3 } });
  await put("pods/shop/web-1", "Pod", {}, ownedBy("ReplicaSet", "web"));
  const managedFields = [{ manager: "report-operator", time: "2026-01-02T15:04:05Z" }];
  for (let round = 0; round < 20; round++) {
    await put(
      "example.com/reports/default/daily",
      "Report",
      { text: "x".repeat(278_000) },
      { managedFields },
    );
  }
} else if (process.argv[2] === "scale") {
  const managedFields = [{ manager: "kubectl", subresource: "scale" }];
  await put("deployments/shop/web", "Deployment", { spec: { replicas: 0 } }, { managedFields });
} else if (process.argv[2] === "claim") {
  await put("namespaces/shop", "Namespace");
  await put("persistentvolumeclaims/shop/data", "PersistentVolumeClaim");
  await put("persistentvolumeclaims/shop/data", "PersistentVolumeClaim", {}, TERMINATING);
  await client.kv.put("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:old:");
  for (const resource of ["persistentvolumeclaims", "secrets"]) {
    await client.kv.delete(`/registry/${resource}/`, { prefix: true });
  }
} else {
  await put("namespaces/shop", "Namespace", {}, TERMINATING);
  for (const resource of ["pods", "deployments", "secrets", "namespaces"]) {
    await client.kv.delete(`/registry/${resource}/shop`, { prefix: true });
  }
}
