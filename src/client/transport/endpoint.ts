import { loginProblem } from "../../base/secrets.ts";
import type { Target, TlsOptions } from "../platform.ts";

/** A parsed client endpoint. */
export interface Endpoint {
  /** As the user gave it. */
  readonly text: string;
  readonly target: Target;
  readonly tls: boolean;
  /** The `:authority` of requests. */
  readonly authority: string;
}

/** etcd's client port, used when an endpoint names none. */
const DEFAULT_PORT = 2379;

/**
 * Reads `host:port`, `http://host:port`, `https://host:port`, `unix:path`, `unix:///path` or
 * `unixs://path` as etcd's client does. Without a scheme `tlsByDefault` decides.
 * @throws RangeError when it is none of these.
 */
export function parseEndpoint(text: string, tlsByDefault: boolean): Endpoint {
  const unix = /^(unixs?):(?:\/\/)?(.+)$/.exec(text);
  if (unix !== null) {
    const path = unix[2] as string;
    const tls = unix[1] === "unixs" || tlsByDefault;
    return { text, target: { kind: "unix", path }, tls, authority: "localhost" };
  }
  const problem = loginProblem("an endpoint", text);
  if (problem !== null) throw new RangeError(problem);
  const scheme = /^(https?):\/\//.exec(text);
  const rest = (scheme === null ? text : text.slice(scheme[0].length)).replace(/\/.*$/, "");
  const parts = /^(\[[0-9a-fA-F:.%]+\]|[^:[\]]*)(?::([0-9]+))?$/.exec(rest);
  // Only `:2379` means this machine. An empty text comes from an unset variable.
  if (parts === null || /^ *$/.test(rest))
    throw new RangeError(`endpoint "${text}" is not host:port or a URL`);
  const host = (parts[1] as string).replace(/^\[|\]$/g, "");
  const port = parts[2] === undefined ? DEFAULT_PORT : Number(parts[2]);
  if (port < 1 || port > 65_535) throw new RangeError(`endpoint "${text}" has no valid port`);
  return {
    text,
    target: { kind: "tcp", host: host === "" ? "localhost" : host, port },
    tls: scheme === null ? tlsByDefault : scheme[1] === "https",
    authority: rest,
  };
}

/** True if all of `endpoints` are `http://` URLs, which no TLS setting applies to. */
export function areAllPlain(endpoints: readonly string[]): boolean {
  return endpoints.every((text) => text.startsWith("http://"));
}

/**
 * A plain endpoint next to one with TLS is allowed, because a cluster has both while it moves to
 * TLS. So is a setting that only turns verification off.
 * @returns the error if `tls` would protect none of `endpoints`, else null.
 */
export function unusedTlsProblem(endpoints: readonly string[], tls?: TlsOptions): string | null {
  if (tls === undefined || !areAllPlain(endpoints)) return null;
  const { insecureSkipVerify, ...others } = tls;
  if (insecureSkipVerify && Object.values(others).every((each) => each === undefined)) return null;
  return `TLS settings do not apply to ${endpoints.join()}. Use https, or remove the TLS settings.`;
}
