import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { buffer } from "node:stream/consumers";
import type { TlsOptions } from "../../client/platform.ts";
import { httpsOptions } from "../../client/tls.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { HttpReply } from "../../platform/http.ts";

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
    const { target } = endpoint;
    const { host, port } = target.kind === "tcp" ? target : { host: "localhost", port: 0 };
    const where = target.kind === "unix" ? { socketPath: target.path } : { host, port };
    const options = { ...where, path, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const request = endpoint.tls
      ? https.get({ ...options, ...httpsOptions(tls) })
      : http.get(options);
    // After the response has begun, `buffer` reports errors.
    request.on("error", () => {});
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    const headers = [["Content-Type", "text/plain; version=0.0.4"]] as const;
    return { status: response.statusCode!, headers, body: await buffer(response) };
  } catch (error) {
    return errorReply(500, `Internal server error: ${(error as Error).message}`);
  }
}
