// The Services that the API server calls: admission and conversion webhooks, and aggregated APIs.

import type { ByteString } from "../../remote-store/store.ts";
import type { Cluster } from "./cluster.ts";
import { isActive, keyOf, type Reference, SERVICES } from "./object.ts";

/** The label with which an EndpointSlice names its Service. */
const SERVICE_LABEL = "kubernetes.io/service-name";

/**
 * Why the API server could not reach a Service right after the undo, as what follows the Service's
 * name; null if it could. A Service that the same undo brings back has no Pods yet, and a webhook
 * can keep them from ever being created.
 */
export async function whyNotServing(
  prefix: ByteString,
  { namespace, name }: Reference,
  cluster: Cluster,
): Promise<string | null> {
  const key = keyOf(prefix, SERVICES, namespace, name);
  const service = await cluster.get(key);
  if (!isActive(service)) return "is gone";
  if (service.fields?.spec?.type === "ExternalName") return null;
  const isReady = await cluster.once(`ready ${key}`, async () => {
    for await (const { fields } of cluster.now.list(`${prefix}endpointslices/${namespace}/`)) {
      if (fields?.metadata?.labels?.[SERVICE_LABEL] !== name) continue;
      // Kubernetes takes an endpoint without this condition for ready.
      if (fields.endpoints?.some(({ conditions }) => conditions?.ready !== false)) return true;
    }
    return false;
  });
  return isReady ? null : "has no ready Pod";
}
