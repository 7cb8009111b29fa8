/** What Go reads as a name or an IPv4 address, or in brackets as an IPv6 address. */
const HOST = String.raw`(?:[^\p{ASCII}]|[\w.~!$&'()*+,;=<>"\-])*`;
const IPV6 = String.raw`\[[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F.:]*(?:%25[\w.~\-]+)?\]`;
/** Scheme, host and port, as etcd takes them: no path. */
const PEER_URL = new RegExp(
  String.raw`^(?:https?://(?:${IPV6}|${HOST}):\d*|unixs?://(?![:?]|$)${HOST}(?::\d*)?)(?:\?[^#\s]*)?$`,
  "u",
);
const CONTROL = /\p{Cc}/u;

/**
 * The URLs of a new member, sorted; null when there is none, or one that etcd would not take: it
 * ends for good when an entry of the log brings it such a URL.
 */
export function readPeerUrls(given: readonly string[]): readonly string[] | null {
  const urls = given.map((url) => url.trim());
  const areFine = urls.every((url) => PEER_URL.test(url) && !CONTROL.test(url));
  return urls.length > 0 && areFine ? urls.sort() : null;
}
