// One run of an HTTP, TCP or gRPC check.

import { once } from "node:events";
import { validateHeaderName, validateHeaderValue } from "node:http";
import net from "node:net";
import { addAbortSignal } from "node:stream";
import { urlToHttpOptions } from "node:url";
import { splitHostPort } from "../../../base/go-url.ts";
import { byteBuffer, toByteString } from "../../../base/text.ts";
import { Client, type TlsOptions } from "../../../client/index.ts";
import {
  decodeHealthCheckResponse,
  encodeHealthCheckRequestToBytes,
} from "../../../proto/gen/grpc-health-v1.ts";
import { nodePlatform } from "../../../client/node-socket.ts";
import { connectVerified } from "../../../client/tls.ts";
import type { CheckResult } from "../local/checks.ts";
import { type Definition, OUTPUT_CHARACTERS_MAX } from "../store/records.ts";
import { type ProbeReply, readReply } from "./http-reply.ts";

/** Of the reply to a gRPC check, which has one small field. */
const RESPONSE_BYTES_MAX = 32 * 1024;
/** Go's limit. */
const REDIRECTS_MAX = 10;
const REDIRECTS_TO_GET = [301, 302, 303];
const REDIRECTS = [...REDIRECTS_TO_GET, 307, 308];
const PORTS: Readonly<Record<string, number>> = { "http:": 80, "https:": 443 };
const GRPC_STATES = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/** The time limit of a probe, and its way to resolve names. */
export interface Dialing {
  readonly signal: AbortSignal;
  /** With Node's default, a few names without an answer would block all other lookups. */
  readonly lookup: net.LookupFunction;
}

/** Calls the address of a check. Never rejects. */
export async function runProbe(definition: Definition, dialing: Dialing): Promise<CheckResult> {
  const { HTTP, TCP, TCPUseTLS, GRPC, Method } = definition;
  const [probe, title] = HTTP
    ? [probeHttp, `HTTP ${Method || "GET"} ${HTTP.replace(/(?<=\/\/)[^/]*@/, "")}`]
    : TCP
      ? [probeTcp, `${TCPUseTLS ? "TCP+TLS" : "TCP"} connect ${TCP}`]
      : [probeGrpc, `gRPC check ${GRPC}`];
  const { Status, Output } = await probe(definition, dialing).catch(
    (error: NodeJS.ErrnoException) => ({
      Status: "critical",
      Output: dialing.signal.aborted ? "timeout" : error.message || error.code,
    }),
  );
  return { Status, Output: `${title}: ${Output}`.slice(0, OUTPUT_CHARACTERS_MAX).toWellFormed() };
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

/** As in Go, the address `::` also reaches a server that listens only on IPv4. */
function connectPlain(
  { host, port }: { host: string; port: number },
  lookup: net.LookupFunction,
): net.Socket {
  if (host !== "::") return net.connect({ host, port, lookup });
  const both = ["::1", "127.0.0.1"].map((address) => ({ address, family: net.isIP(address) }));
  return net.connect({
    port,
    autoSelectFamily: true,
    lookup: (_host, _options, done) => queueMicrotask(() => done(null, both)),
  });
}

/** The request as a byte string. @throws Error if the method or a header could break its form. */
function requestOf(url: URL, { Method, Header, Body }: Definition): string {
  const { auth, path } = urlToHttpOptions(url);
  const lines = new Map<string, string>();
  const set = (name: string, value: string): void => {
    validateHeaderName(name);
    validateHeaderValue(name, toByteString(value));
    lines.set(name.toLowerCase(), `${name}: ${value}\r\n`);
  };
  validateHeaderName(Method);
  set("Host", url.host);
  set("User-Agent", "Consul Health Check");
  set("Accept", "text/plain, text/*, */*");
  if (auth) set("Authorization", `Basic ${Buffer.from(auth).toString("base64")}`);
  for (const [name, values] of Object.entries(Header ?? {}))
    if (!/^(content-length|transfer-encoding)$/i.test(name)) set(name, values.join(", "));
  if (Body !== "" || !["GET", "HEAD"].includes(Method))
    set("Content-Length", String(Buffer.byteLength(Body)));
  set("Connection", "close");
  return toByteString(`${Method} ${path} HTTP/1.1\r\n${[...lines.values()].join("")}\r\n${Body}`);
}

/** Resolves after the handshake, if there is `tls`. The caller destroys the socket. */
async function connect(
  address: { host: string; port: number },
  tls: TlsOptions | null,
  protocol: "http/1.1" | null,
  { signal, lookup }: Dialing,
): Promise<net.Socket> {
  const socket = tls
    ? connectVerified({ kind: "tcp", ...address }, tls, protocol, lookup)
    : connectPlain(address, lookup);
  addAbortSignal(signal, socket).on("error", () => {});
  await once(socket, tls ? "secureConnect" : "connect", { signal });
  if (socket.destroyed) throw socket.errored ?? new Error("the connection was closed");
  return socket;
}

async function askHttp(url: URL, definition: Definition, dialing: Dialing): Promise<ProbeReply> {
  if (!(url.protocol in PORTS)) throw new Error(`the protocol ${url.protocol} is not supported`);
  const request = requestOf(url, definition);
  const host = urlToHttpOptions(url).hostname!;
  const port = Number(url.port || PORTS[url.protocol]);
  const tls = url.protocol === "https:" ? tlsOf(definition) : null;
  const socket = await connect({ host, port }, tls, "http/1.1", dialing);
  try {
    socket.write(byteBuffer(request));
    return await readReply(socket, definition.Method);
  } finally {
    socket.destroy();
  }
}

async function probeHttp(definition: Definition, dialing: Dialing): Promise<CheckResult> {
  // Go programs register the address at which they listen, such as ":9000".
  const first = new URL(definition.HTTP.replace(/^(\w+:\/\/)(?=:\d+([/?]|$))/, "$1localhost"));
  let request = { ...definition, Method: definition.Method || "GET" };
  for (let url = first, redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    // The headers and the body may hold a secret, which must not reach another host or leave TLS.
    const leavesTls = first.protocol === "https:" && url.protocol !== "https:";
    if (url.hostname !== first.hostname || leavesTls)
      request = { ...request, Header: null, Body: "" };
    const { status, statusText, location, body } = await askHttp(url, request, dialing);
    if (!REDIRECTS.includes(status) || !location || definition.DisableRedirects) {
      const Status =
        status >= 200 && status < 300 ? "passing" : status === 429 ? "warning" : "critical";
      return { Status, Output: `${statusText} Output: ${body}` };
    }
    if (REDIRECTS_TO_GET.includes(status) && request.Method !== "HEAD")
      request = { ...request, Method: "GET", Body: "" };
    url = new URL(location, url);
  }
  throw new Error(`stopped after ${REDIRECTS_MAX} redirects`);
}

async function probeTcp(definition: Definition, dialing: Dialing): Promise<CheckResult> {
  const tls = definition.TCPUseTLS ? tlsOf(definition) : null;
  const socket = await connect(hostAndPort(definition.TCP), tls, null, dialing);
  socket.destroy();
  return { Status: "passing", Output: "Success" };
}

/** The address is `host:port` or `host:port/service`. */
async function probeGrpc(
  definition: Definition,
  { signal, lookup }: Dialing,
): Promise<CheckResult> {
  const [, address, service] = /^([^/]*)\/?(.*)$/s.exec(definition.GRPC)!;
  using client = new Client({
    endpoints: [`${definition.GRPCUseTLS ? "https" : "http"}://${address}`],
    ...(definition.GRPCUseTLS && { tls: tlsOf(definition) }),
    platform: nodePlatform(lookup),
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
