/** The host syntax of Go's URL parser: a name, an IPv4 address or a bracketed IPv6 address. */
const HOST = String.raw`(?:[^\p{ASCII}]|[\w.~!$&'()*+,;=<>"\-])*`;
const IPV6 = String.raw`\[[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F.:]*(?:%25[\w.~\-]+)?\]`;
/** Scheme, host and port, as etcd takes them: no path. */
const PEER_URL = new RegExp(
  String.raw`^(?:https?://(?:${IPV6}|${HOST}):\d*|unixs?://(?![:?]|$)${HOST}(?::\d*)?)(?:\?[^#\s]*)?$`,
  "u",
);
const CONTROL = /\p{Cc}/u;

/**
 * Validates and sorts the peer URLs of a new member. Returns null if the list is empty or etcd
 * would reject a URL: such a URL in the log would crash an etcd member at every start.
 */
export function readPeerUrls(given: readonly string[]): readonly string[] | null {
  const urls = given.map((url) => url.trim());
  const areFine = urls.every((url) => PEER_URL.test(url) && !CONTROL.test(url));
  return urls.length > 0 && areFine ? urls.sort() : null;
}
