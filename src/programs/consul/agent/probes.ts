// One run of an HTTP, TCP or gRPC check.

import { once } from "node:events";
import { STATUS_CODES } from "node:http";
import net from "node:net";
import { splitHostPort } from "../../../base/go-url.ts";
import { Client, type TlsOptions } from "../../../client/index.ts";
import {
  decodeHealthCheckResponse,
  encodeHealthCheckRequestToBytes,
} from "../../../proto/gen/grpc-health-v1.ts";
import { orAborted } from "../../../client/transport/within.ts";
import { type HttpAnswer, sendHttp } from "../../common/http-client.ts";
import type { Definition } from "../store/records.ts";

/** Consul's limit on the output of a check. */
export const OUTPUT_CHARACTERS_MAX = 4096;
/** Of a longer response, only the status counts. */
const RESPONSE_BYTES_MAX = 32 * 1024;
/** Go's limit. */
const REDIRECTS_MAX = 10;
const REDIRECTS = [301, 302, 303, 307, 308];
const GRPC_STATES = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/** The fields of a check that a probe sets. */
export interface CheckResult {
  readonly Status: string;
  readonly Output: string;
}

/** Calls the address of a check. Never rejects. */
export async function runProbe(definition: Definition, signal: AbortSignal): Promise<CheckResult> {
  const { HTTP, TCP, GRPC, Method } = definition;
  const [probe, title] = HTTP
    ? [probeHttp, `HTTP ${Method || "GET"} ${HTTP.replace(/(?<=\/\/)[^/]*@/, "")}`]
    : TCP
      ? [probeTcp, `TCP connect ${TCP}`]
      : [probeGrpc, `gRPC check ${GRPC}`];
  // Node never ends a request that a server answers with an upgrade, not even by its signal.
  const { Status, Output } = await orAborted(probe(definition, signal), signal).catch(
    (error: NodeJS.ErrnoException) => ({
      Status: "critical",
      Output: signal.aborted ? "timeout" : error.message || error.code,
    }),
  );
  return { Status, Output: `${title}: ${Output}`.slice(0, OUTPUT_CHARACTERS_MAX) };
}

function tlsOf({ TLSSkipVerify, TLSServerName }: Definition): TlsOptions {
  return { insecureSkipVerify: TLSSkipVerify, ...(TLSServerName && { serverName: TLSServerName }) };
}

/** Refuses every other form, so that a check cannot name a unix socket. */
function hostAndPort(address: string): { host: string; port: number } {
  const [host, port] = splitHostPort(address) ?? ["", ""];
  if (!/^\d+$/.test(port)) throw new Error("the address must be host:port");
  return { host, port: Number(port) };
}

async function probeHttp(definition: Definition, signal: AbortSignal): Promise<CheckResult> {
  const first = new URL(definition.HTTP);
  const own = Object.entries(definition.Header ?? {}).map(([name, values]) => [
    name,
    values.join(", "),
  ]);
  for (let url = first, redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    let head: HttpAnswer | undefined;
    // The headers and the body may hold a secret, which another server must not get.
    const isSameServer = url.origin === first.origin;
    const { status, headers, body } = await sendHttp(url, {
      method: definition.Method || "GET",
      headers: {
        "User-Agent": "Consul Health Check",
        Accept: "text/plain, text/*, */*",
        ...Object.fromEntries(isSameServer ? own : []),
      },
      body: isSameServer ? definition.Body : "",
      tls: tlsOf(definition),
      signal,
      responseBytesMax: RESPONSE_BYTES_MAX,
      onHead: (answer) => (head = answer),
    }).catch((error: Error) => head ?? Promise.reject(error));
    if (!REDIRECTS.includes(status) || !headers.location || definition.DisableRedirects) {
      const Status =
        status >= 200 && status < 300 ? "passing" : status === 429 ? "warning" : "critical";
      return {
        Status,
        Output: `${status} ${STATUS_CODES[status] ?? ""} Output: ${body.toString()}`,
      };
    }
    url = new URL(headers.location, url);
  }
  throw new Error(`stopped after ${REDIRECTS_MAX} redirects`);
}

async function probeTcp({ TCP }: Definition, signal: AbortSignal): Promise<CheckResult> {
  const socket = net.connect(hostAndPort(TCP));
  await once(socket, "connect", { signal }).finally(() => socket.destroy());
  return { Status: "passing", Output: "Success" };
}

/** The address is `host:port` or `host:port/service`. */
async function probeGrpc(definition: Definition, signal: AbortSignal): Promise<CheckResult> {
  const [, address, service] = /^([^/]*)\/?(.*)$/s.exec(definition.GRPC)!;
  using client = new Client({
    endpoints: [`${definition.GRPCUseTLS ? "https" : "http"}://${address}`],
    tls: tlsOf(definition),
    keepalive: null,
    retriesMax: 1,
    maxReceiveBytes: RESPONSE_BYTES_MAX,
  });
  const request = encodeHealthCheckRequestToBytes({ service });
  const reply = await new Promise<Uint8Array>((resolve, reject) => {
    client.on("disconnected", ({ reason }) => reject(new Error(reason)));
    client.call("/grpc.health.v1.Health/Check", request, { signal }).then(resolve, reject);
  });
  const state = GRPC_STATES[decodeHealthCheckResponse(reply, 0, reply.length).status];
  if (state !== "SERVING") throw new Error(`the status is ${state}`);
  return { Status: "passing", Output: "success" };
}
