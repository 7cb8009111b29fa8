/** How gRPC statuses and metadata appear in HTTP, as in grpc-gateway. */
import type { HttpHeaders, HttpReply, HttpRequest } from "../../platform/http.ts";
import type { WireError } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";
import { badBinaryOffset, decodeBinaryValue, isBinaryKey } from "../../wire/grpc/metadata.ts";
import { parseGrpcTimeout } from "../../wire/grpc/timeout.ts";

type RequestHeaders = HttpRequest["headers"];

/** Indexed by gRPC code. */
export const HTTP_STATUS: readonly number[] = [
  200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
];

/** The header of every response with a body. */
export const JSON_TYPE = ["Content-Type", "application/json"] as const;
/** The header of every response with a message. */
export const GRPC_TYPE = ["Grpc-Metadata-Content-Type", "application/grpc"] as const;

const METADATA_PREFIX = "grpc-metadata-";
/** Timeouts are clamped to this (31 years), so that deadlines stay exact. */
const TIMEOUT_MAX_MS = 1e12;

/** A `google.rpc.Status` as JSON. */
export function errorJson({ code, message }: WireError): string {
  return JSON.stringify(message === "" ? { code } : { code, message });
}

/** The response to a failed unary call, or to a request that did not become a call. */
export function errorResponse(error: WireError, cors: HttpHeaders): HttpReply {
  const headers = [...cors, JSON_TYPE];
  if (error.code === Code.unauthenticated) {
    headers.push(["Www-Authenticate", error.message.replace(/[^ -~]/g, " ")]);
  }
  return { status: HTTP_STATUS[error.code]!, headers, body: errorJson(error) };
}

/** The value of a metadata key. Text that is not printable ASCII counts as absent. */
export function metadataOf(headers: RequestHeaders, key: string): string | undefined {
  const direct = key === "authorization" ? headers.get(key) : undefined;
  const value = direct ?? headers.get(METADATA_PREFIX + key);
  if (value === undefined) return undefined;
  if (isBinaryKey(key)) return decodeBinaryValue(value);
  return /[^ -~]/.test(value) ? undefined : value;
}

/** `Grpc-Timeout` in ms: 0 for none, negative if it has passed already, NaN if malformed. */
export function timeoutMsOf(headers: RequestHeaders): number {
  const text = headers.get("grpc-timeout") ?? "";
  if (text === "") return 0;
  // Unlike gRPC itself, the gateway allows a sign and more than eight digits.
  if (!/^[+-]?\d{1,19}[HMSmun]$/.test(text)) return NaN;
  const unitMs = parseGrpcTimeout(`1${text.at(-1)}`);
  return Math.min(Number(text.slice(0, -1)) * unitMs, TIMEOUT_MAX_MS);
}

/** Describes a malformed timeout or binary metadata header; null if there is none. */
export function headerFault(headers: RequestHeaders): string | null {
  if (Number.isNaN(timeoutMsOf(headers)))
    return `invalid grpc-timeout: ${headers.get("grpc-timeout")}`;
  for (const name of headers.keys()) {
    if (!name.startsWith(METADATA_PREFIX) || !isBinaryKey(name)) continue;
    const value = headers.get(name)!;
    if (decodeBinaryValue(value) !== undefined) continue;
    const canonical = name.replace(/(^|-)[a-z]/g, (start) => start.toUpperCase());
    const cause = `illegal base64 data at input byte ${badBinaryOffset(value)}`;
    return `invalid binary header ${canonical}: ${cause}`;
  }
  return null;
}

/** True for a WebSocket handshake. */
export function isWebSocket(headers: RequestHeaders): boolean {
  return (
    /\bwebsocket\b/i.test(headers.get("upgrade") ?? "") &&
    /\bupgrade\b/i.test(headers.get("connection") ?? "")
  );
}

/**
 * The POST request that a WebSocket handshake stands for. Browsers cannot set headers there, so the
 * token may come from the cookie `token` or from the subprotocols `Bearer, TOKEN`.
 */
export function tunneledRequest(handshake: HttpRequest): HttpRequest {
  const headers = new Map(handshake.headers);
  const token =
    /(?:^|[;,] ?)token="?([^;,"]*)/.exec(headers.get("cookie") ?? "") ??
    /Bearer, *(.*)/.exec(headers.get("sec-websocket-protocol") ?? "");
  if (token !== null) headers.set("authorization", `Bearer ${token[1]}`);
  return { ...handshake, method: "POST", headers };
}
