/** The target of a DNS SRV record (RFC 2782). */
export interface ServiceRecord {
  /** A host name, without a dot at the end. */
  readonly host: string;
  readonly port: number;
  /** Lower values are tried first. Default: 0. */
  readonly priority?: number;
  /** The share of connections among records of equal priority. Default: 0. */
  readonly weight?: number;
}

/** Looks up names in DNS. Callbacks never run inside the call. */
export interface Resolver {
  /**
   * Looks up the SRV records of `name`, for example `_etcd-server._tcp.example.com`, in the order
   * in which to try them; an error has the same text as in Go. The name is used as it is, without
   * search domains.
   */
  lookupServices(name: string, done: (found: readonly ServiceRecord[] | Error) => void): void;
  /**
   * Looks up an IP address of `host`, IPv4 if it has one; an error has the same text as in Go. The
   * name may have a dot at the end.
   */
  lookupHost(host: string, done: (found: string | Error) => void): void;
}

/** A client endpoint that DNS names. */
export interface DiscoveredEndpoint extends ServiceRecord {
  readonly scheme: "http" | "https";
}

/**
 * Looks up the client endpoints of the cluster in `domain`, those with TLS first. `suffix` is
 * `--discovery-srv-name`. Resolves with an Error if neither kind of record exists.
 */
export async function lookupClientEndpoints(
  resolver: Resolver,
  domain: string,
  suffix: string,
): Promise<DiscoveredEndpoint[] | Error> {
  const found: DiscoveredEndpoint[] = [];
  const errors: string[] = [];
  for (const scheme of ["https", "http"] as const) {
    const service = `_etcd-client${scheme === "https" ? "-ssl" : ""}${suffix && `-${suffix}`}`;
    const records = await new Promise<readonly ServiceRecord[] | Error>((resolve) => {
      resolver.lookupServices(`${service}._tcp.${domain}`, resolve);
    });
    if (records instanceof Error) errors.push(records.message);
    else found.push(...records.map((record) => ({ ...record, scheme })));
  }
  return errors.length === 2 ? new Error(`dns lookup errors: ${errors.join(" and ")}`) : found;
}
