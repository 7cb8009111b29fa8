/**
 * The record that this release has had a cluster. It is in a ConfigMap, so it survives the loss of
 * all volumes. Outside Kubernetes, and with `rememberCluster: false`, there is no record.
 */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";

const {
  KUBERNETES_SERVICE_HOST: host,
  KUBERNETES_SERVICE_PORT: port,
  RECORD_PATH: path,
} = process.env;
/** A NetworkPolicy drops packets silently. The caller logs the failure, and tries again. */
const TIMEOUT_MS = 10_000;

/** The time at which a pod was first ready, or undefined. @throws Error if that is unknown. */
export function recordedStart(): Promise<string | undefined> {
  return callApi("GET");
}

/** Records that the cluster exists, unless that is known. @throws Error */
export async function recordStart(): Promise<void> {
  if ((await recordedStart()) !== undefined) return;
  await callApi("PATCH", JSON.stringify({ data: { started: new Date().toISOString() } }));
}

async function callApi(method: string, body = ""): Promise<string | undefined> {
  if (host === undefined || path === undefined) return undefined;
  try {
    const headers = {
      authorization: `Bearer ${readFileSync("api/token", "utf8")}`,
      "content-type": "application/merge-patch+json",
    };
    const ca = readFileSync("api/ca.crt");
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const call = request({ host, port, path, method, headers, ca, signal }).on("error", () => {});
    const [response] = (await once(call.end(body), "response")) as [IncomingMessage];
    const answer = JSON.parse(await text(response)) as {
      message?: string;
      data?: { started?: string };
    };
    if (response.statusCode !== 200) throw new Error(answer.message);
    return answer.data?.started;
  } catch (cause) {
    const problem = `cannot ${method} ${path} at the Kubernetes API (${(cause as Error).message})`;
    throw new Error(`${problem}; allow that, or set \`rememberCluster\` to false`, { cause });
  }
}
