// Decides what a web page may do with the API. CORS headers alone only hide responses: a browser
// sends a POST without asking first, and applies no CORS to a WebSocket.

import { addressOf, hostName, isHostName, isLoopback } from "../../base/address.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import { errorReply } from "../../wire/http1/reply.ts";

/** "anonymous": the request passes without its cookies, which the page did not choose to send. */
export type OriginVerdict = "trusted" | "anonymous" | "refused";

/** What the operator has allowed to web pages. */
export interface PagePolicy {
  /** `--cors`; empty if it is not set. */
  readonly origins: readonly string[];
  /** The host names that a browser may use without TLS, or `*`. */
  readonly hosts: readonly string[];
}

/** Health, version and metrics. They hold no data, so every page may request them. */
const EXEMPT_TARGET = /^(\/proxy)?\/(health|version|metrics|(livez|readyz)(\/\w+)?)(\?|$)/;

/** Further names by which a browser reaches its own machine, where a gateway may forward. */
const LOCAL_ALIAS = /(^|\.)localhost\.?$|^0\.0\.0\.0$|^::$/;

/** The check against web pages, for every path of every HTTP listener for clients. */
export function judgePage(
  request: HttpRequest,
  policy: PagePolicy,
  isAuthEnabled: () => boolean,
): OriginVerdict {
  if (EXEMPT_TARGET.test(request.target)) return "trusted";
  // A login protects a member from a rebound page on another machine.
  const isExposed = (): boolean => isLocalClient(request) || !isAuthEnabled();
  if (mayBeRebound(request, policy) && isExposed()) return "refused";
  return judgeOrigin(request, policy.origins, isAuthEnabled);
}

/**
 * True if a browser uses a host name that the operator has not listed. After DNS rebinding,
 * a page has the same origin as the listener, and its GET requests have no `Origin`.
 */
export function mayBeRebound(request: HttpRequest, { origins, hosts }: PagePolicy): boolean {
  if (request.secure || request.headers.has("sec-fetch-site") || !isBrowser(request)) return false;
  if (isRemoteLibrary(request)) return false;
  const name = hostName(request.host).toLowerCase();
  if (!isHostName(name) || name === "localhost") return false;
  if (isOwnTlsPage(request)) return false;
  const origin = request.headers.get("origin") ?? `http://${request.host}`;
  if (origins.includes("*") || origins.includes(origin)) return false;
  return !hosts.some((each) => each === "*" || each.toLowerCase() === name);
}

/**
 * Some HTTP libraries use a browser's user agent, but a browser sends an origin with these methods.
 * A client on this machine can use `localhost`, so it needs no such exception.
 */
function isRemoteLibrary(request: HttpRequest): boolean {
  const isWrite = /^(POST|PUT|DELETE)$/.test(request.method);
  return isWrite && !request.headers.has("origin") && !isLocalClient(request);
}

/**
 * True if a page has reached its own origin over TLS, here or at a proxy. A certificate cannot be
 * rebound. But such a page can post a form to the plain port of its rebound name, so the origin
 * alone proves nothing. A form sets no header, and browsers refuse that page a plain WebSocket.
 */
function isOwnTlsPage({ headers, host, secure }: HttpRequest): boolean {
  if (headers.get("origin") !== `https://${host}`) return false;
  return secure || headers.has("upgrade") || headers.get("x-forwarded-proto") === "https";
}

/** True for a request of a browser, whatever headers its page has set. */
export function isBrowser({ headers }: HttpRequest): boolean {
  const agent = headers.get("user-agent") ?? "";
  if (agent.startsWith("Mozilla/") && !agent.includes("PowerShell/")) return true;
  if (headers.has("upgrade")) return false;
  if (headers.has("origin") || headers.has("sec-fetch-site")) return true;
  // A page may replace the user agent. It can neither remove these headers, nor add the
  // `Sec-Fetch-Mode` that Node's `fetch` sends with them.
  return (
    headers.has("accept-language") &&
    headers.has("accept-encoding") &&
    headers.has("connection") &&
    !headers.has("sec-fetch-mode")
  );
}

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
  if (headers.get("sec-fetch-site") === "same-origin" || isOwnTlsPage(request)) {
    return "trusted";
  }
  const isOwn = origin === `http://${host}`;
  if (allowed.includes("*")) return isOwn ? "trusted" : "anonymous";
  const isLocal =
    isLocalClient(request) || isLoopbackHost(host) || LOCAL_ALIAS.test(hostName(host));
  const isLocalPage = isLoopbackHost(origin.replace(/^https?:\/\//, ""));
  // Without a login, only its loopback or private address protects a member. A browser that can
  // reach that address would bypass this for any page on the internet.
  if ((isLocal || !isOwn) && !isLocalPage && !isAuthEnabled()) return "refused";
  if (isOwn) return "trusted";
  return allowed.length === 0 ? "anonymous" : "refused";
}

/** The response to the verdict "refused". */
export function originRefused({ headers, host }: HttpRequest, server: string): HttpReply {
  const origin = JSON.stringify(headers.get("origin") ?? `http://${host}`);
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
