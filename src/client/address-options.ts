// The options that say where the cluster is. A URL may hold a password, so no error quotes it.

import { trimAscii } from "../base/text.ts";
import type { ClientOptions } from "./client-options.ts";

/** At most one of these may be given. */
export const ADDRESS_OPTIONS = ["url", "endpoints", "clusters"] as const;
/** The login ends at the last `@`, so a password needs escapes only for `%` and `,`. */
const URL_PARTS = /^(https?):\/\/(?:([^:]+):(.+)@)?([^/?#@]+)\/?$/is;
const HOST = /^(?:\[[\da-f:.%]+\]|[^:[\] ]+)(?::\d+)?$/i;
const URL_FORM = "url must have the form http[s]://[user:password@]host[:port][,host[:port]…]";

/**
 * Returns `options` with `endpoints` and `auth` in place of `url`.
 * @throws TypeError or RangeError if they name no cluster or several, or if the URL is malformed.
 */
export function resolveAddress(options: ClientOptions): ClientOptions {
  const present = ADDRESS_OPTIONS.filter((name) => name in options);
  const given = present.filter((name) => options[name] !== undefined);
  if (given.length > 1) throw new TypeError(`give either ${given[0]} or ${given[1]}, not both`);
  // The default would be another cluster than the one that the caller meant.
  if (given.length === 0 && present.length > 0) {
    const remedy = "If it comes from a variable, check that the variable is set";
    throw new TypeError(`${present[0]} is undefined. ${remedy}`);
  }
  const { url, ...others } = options;
  if (url === undefined) return options;
  const [, scheme = "", username, password = "", list = ""] = URL_PARTS.exec(trimAscii(url)) ?? [];
  const hosts = list.split(",").map(trimAscii);
  if (!hosts.every((host) => HOST.test(host))) throw new RangeError(URL_FORM);
  const endpoints = hosts.map((host) => `${scheme.toLowerCase()}://${host}`);
  if (username === undefined) return { ...others, endpoints };
  if (options.auth !== undefined) throw new TypeError("give a login in url or in auth, not both");
  if (`${username}${password}`.includes(",")) {
    throw new RangeError("url takes the scheme and login only once; in a login, write , as %2C");
  }
  const auth = { username: unescaped(username), password: unescaped(password) };
  return { ...others, endpoints, auth };
}

function unescaped(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new RangeError("the login in url has an invalid escape; write a percent sign as %25");
  }
}
