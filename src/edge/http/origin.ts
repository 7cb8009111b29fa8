// Decides what a web page may do with the API. CORS headers alone only hide responses: a browser
// sends a POST without asking first, and applies no CORS to a WebSocket.

import { addressOf, isLoopback } from "../../base/address.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import { errorReply } from "./reply.ts";

/** "anonymous": the request passes without its cookies, which the page did not choose to send. */
export type OriginVerdict = "trusted" | "anonymous" | "refused";

/** Judges a request by its `Origin`. `allowed` is `--cors`, and empty if that is not set. */
export function judgeOrigin(
  request: HttpRequest,
  allowed: readonly string[],
  isAuthEnabled: () => boolean,
): OriginVerdict {
  const { headers, host } = request;
  const origin = headers.get("origin");
  if (origin === undefined || allowed.includes(origin)) return "trusted";
  // WebSocket libraries send an origin too. A page cannot change the user agent of a handshake.
  if (headers.has("upgrade") && !headers.get("user-agent")?.startsWith("Mozilla/")) {
    return "trusted";
  }
  // Browsers send this header only to TLS and loopback origins, which DNS rebinding cannot forge.
  if (headers.get("sec-fetch-site") === "same-origin" || origin === `https://${host}`) {
    return "trusted";
  }
  const isOwn = origin === `http://${host}`;
  if (allowed.includes("*")) return isOwn ? "trusted" : "anonymous";
  // Listening on loopback is such a member's only protection, and a browser would bypass it.
  const isLocal = isLocalClient(request) || isLoopbackHost(host);
  const isLocalPage = isLoopbackHost(origin.replace(/^https?:\/\//, ""));
  if (isLocal && !isLocalPage && !isAuthEnabled()) return "refused";
  if (isOwn) return "trusted";
  return allowed.length === 0 ? "anonymous" : "refused";
}

/** The response to the verdict "refused". */
export function originRefused({ headers }: HttpRequest, server: "member" | "proxy"): HttpReply {
  const origin = JSON.stringify(headers.get("origin"));
  return errorReply(
    403,
    `Pages from ${origin} may not use this ${server}. Add the origin to --cors.`,
  );
}

/** True for a client on this machine. A unix socket has the address `@`. */
export function isLocalClient({ remoteAddress }: HttpRequest): boolean {
  return remoteAddress === "@" || isLoopbackHost(remoteAddress);
}

/** The port of `host` is optional. */
function isLoopbackHost(host: string): boolean {
  const address = addressOf(`http://${host.replace(/:\d+$/, "")}:1`);
  return address !== null && isLoopback({ address });
}
