/** The target of a DNS SRV record (RFC 2782). */
export interface ServiceRecord {
  /** A host name, without a dot at the end. */
  readonly host: string;
  readonly port: number;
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
