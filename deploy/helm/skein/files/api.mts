/**
 * The pod's calls to the Kubernetes API. Outside Kubernetes, and with `rememberCluster: false`, the
 * pod makes none.
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { POD, settings } from "./pod.mts";

const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
/** The chart sets this variable only if the pod has a token. */
export const RECORD_PATH = process.env["RECORD_PATH"] ?? "";
/** A NetworkPolicy drops packets silently. The caller logs the failure, and tries again. */
const TIMEOUT_MS = 10_000;

/** Returns the object in the response, or undefined if the pod makes no calls. @throws Error */
export async function callApi<T>(
  method: string,
  path: string,
  body?: object,
): Promise<T | undefined> {
  if (host === undefined || RECORD_PATH === "") return undefined;
  try {
    const headers = {
      authorization: `Bearer ${readFileSync("api/token", "utf8")}`,
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
    };
    const ca = readFileSync("api/ca.crt");
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const call = request({ host, port, path, method, headers, ca, signal }).on("error", () => {});
    call.end(JSON.stringify(body));
    const [response] = (await once(call, "response")) as [IncomingMessage];
    const answer = JSON.parse(await text(response)) as T & { message?: string };
    if (response.statusCode! >= 300) throw new Error(answer.message);
    return answer;
  } catch (cause) {
    const problem = `cannot ${method} ${path} at the Kubernetes API (${(cause as Error).message})`;
    throw new Error(`${problem}; allow that, or set \`rememberCluster\` to false`, { cause });
  }
}

/** Adds a warning to the events that `kubectl describe` shows for this pod. @throws Error */
export async function postWarning(reason: string, message: string): Promise<void> {
  const { namespace } = settings();
  const uid = process.env["POD_UID"];
  const now = new Date().toISOString();
  await callApi("POST", `/api/v1/namespaces/${namespace}/events`, {
    metadata: { generateName: `${POD}-` },
    involvedObject: { apiVersion: "v1", kind: "Pod", namespace, name: POD, uid },
    source: { component: "skein" },
    type: "Warning",
    reason,
    message,
    firstTimestamp: now,
    lastTimestamp: now,
  });
}
