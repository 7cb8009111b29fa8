/** Go's error text for each DNS error code. */
const REASONS: Readonly<Record<string, string>> = {
  ENOTFOUND: "no such host",
  ENODATA: "no such host",
  EBADNAME: "no such host",
  ESERVFAIL: "server misbehaving",
  EREFUSED: "server misbehaving",
  ETIMEOUT: "i/o timeout",
  ETIMEDOUT: "i/o timeout",
  ECONNREFUSED: "connection refused",
};

/**
 * Formats a DNS failure as Go and etcd do: `lookup a.example on 10.0.0.2:53: no such host`. The
 * port of `server` defaults to 53. `code` is a Node error code such as `ENOTFOUND`.
 */
export function lookupErrorText(name: string, server: string | undefined, code: string): string {
  const where = server === undefined ? "" : ` on ${withPort(server)}`;
  return `lookup ${name}${where}: ${REASONS[code] ?? code}`;
}

/** True if a name server has answered that the name does not exist, and has not merely failed. */
export function isUnknownName({ message }: Error): boolean {
  return message.endsWith(`: ${REASONS["ENOTFOUND"]}`);
}

function withPort(server: string): string {
  if (/^\[.*\]:\d+$|^[^:]+:\d+$/u.test(server)) return server;
  return server.includes(":") ? `[${server}]:53` : `${server}:53`;
}
