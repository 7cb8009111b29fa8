import dns from "node:dns";
import { lookupErrorText } from "../../base/lookup-error.ts";
import type { Resolver, ServiceRecord } from "../resolver.ts";

/** DNS timeout in ms, and attempts per server. Both match Go's resolver. */
const ANSWER_MS = 5000;
const TRIES = 2;

/**
 * DNS with the system's settings. `servers` (`address` or `address:port`) overrides the name
 * servers for SRV queries only. Host lookups always use the system resolver and hosts file.
 */
export class NodeResolver implements Resolver {
  readonly #dns = new dns.Resolver({ timeout: ANSWER_MS, tries: TRIES });

  constructor(servers?: readonly string[]) {
    if (servers !== undefined) this.#dns.setServers(servers);
  }

  lookupServices(name: string, done: (found: readonly ServiceRecord[] | Error) => void): void {
    this.#dns.resolveSrv(name, (error, records) => {
      if (error !== null) {
        done(this.#describe(name, error));
        return;
      }
      const byPriority = records.toSorted((a, b) => a.priority - b.priority || b.weight - a.weight);
      done(byPriority.map(({ name: host, port }) => ({ host, port })));
    });
  }

  lookupHost(host: string, done: (found: string | Error) => void): void {
    // The hosts file has names without the dot at the end.
    dns.lookup(host.replace(/\.$/u, ""), { order: "ipv4first" }, (error, address) => {
      done(error === null ? address : this.#describe(host, error));
    });
  }

  #describe(name: string, error: NodeJS.ErrnoException): Error {
    const [server] = this.#dns.getServers();
    const text = lookupErrorText(name, server, error.code ?? error.message);
    return new Error(text, { cause: error });
  }
}
