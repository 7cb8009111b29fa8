import type { TlsOptions } from "../../client/platform.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { HttpReply } from "../../platform/http.ts";
import { sendHttp } from "../common/http-client.ts";

/** Prometheus' default scrape timeout. */
const TIMEOUT_MS = 10_000;

/** Fetches `/metrics` of a member, which etcd's proxy serves as its own `/metrics`. */
export async function memberMetrics(
  endpoint: Endpoint | undefined,
  tls: TlsOptions,
  path = "/metrics",
): Promise<HttpReply> {
  try {
    if (endpoint === undefined) throw new Error("no member is reachable");
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const { status, body } = await sendHttp(endpoint, { path, tls, signal });
    const headers = [["Content-Type", "text/plain; version=0.0.4"]] as const;
    return { status, headers, body };
  } catch (error) {
    return errorReply(500, `Internal server error: ${(error as Error).message}`);
  }
}
