// Resolves names as Go's own resolver does: the hosts file first, then DNS with the search list.
//
// Node's default, getaddrinfo, cannot be cancelled and runs on only two of libuv's threads. A name
// that gets no answer would block the lookups of all other names. DNS queries need no thread.

import dns from "node:dns/promises";
import { readFileSync } from "node:fs";
import { isIP, type LookupFunction } from "node:net";
import { hostname } from "node:os";
import { isHostName } from "../../base/address.ts";
import { canonicalIp } from "../../base/ip.ts";
import { lookupErrorText } from "../../base/lookup-error.ts";
import type { Resolver, ServiceRecord } from "../resolver.ts";

/** Defaults of resolv.conf(5). The timeout is in seconds. */
const DEFAULT_OPTIONS = { ndots: 1, timeout: 5, attempts: 2 };

/** Name lookups. `servers` (`address` or `address:port`) replaces the system's name servers. */
export class NodeResolver implements Resolver {
  readonly #servers: readonly string[] | undefined;
  /** Invariant: at most one lookup per name is in flight, however often a peer is redialled. */
  readonly #inFlight = new Map<string, Promise<string[]>>();
  #current: { readonly config: string; readonly client: dns.Resolver } | null = null;

  constructor(servers?: readonly string[]) {
    this.#servers = servers;
  }

  lookupServices(name: string, done: (found: readonly ServiceRecord[] | Error) => void): void {
    this.#search(name, (client, full) => [client.resolveSrv(full)]).then(
      (records) => {
        records.sort((a, b) => a.priority - b.priority || b.weight - a.weight);
        done(
          records.map(({ name: host, port, priority, weight }) => ({
            host,
            port,
            priority,
            weight,
          })),
        );
      },
      (error: Error) => done(this.#describe(name, error)),
    );
  }

  lookupHost(host: string, done: (found: string | Error) => void): void {
    this.addressesOf(host).then(([first]) => done(first!), done);
  }

  /** All addresses of `host`, IPv4 first. Rejects with Go's error text if there is none. */
  addressesOf(host: string): Promise<string[]> {
    let lookup = this.#inFlight.get(host);
    if (lookup === undefined) {
      lookup = this.#lookup(host.toLowerCase())
        .then((ips) => ips.sort((a, b) => Number(a.includes(":")) - Number(b.includes(":"))))
        .catch((error: Error) => Promise.reject(this.#describe(host, error)))
        .finally(() => this.#inFlight.delete(host));
      this.#inFlight.set(host, lookup);
    }
    return lookup;
  }

  /** `addressesOf` as the option `lookup` of Node's sockets. */
  readonly lookup: LookupFunction = (host, { all }, done) => {
    this.addressesOf(host).then(
      (ips) => {
        const found = ips.map((address) => ({ address, family: isIP(address) }));
        done(null, all === true ? found : ips[0]!, found[0]!.family);
      },
      (error: Error) => done(error, ""),
    );
  };

  /** The names of a canonical IP address, by reverse lookup. Rejects if there is none. */
  async namesOf(ip: string): Promise<string[]> {
    const listed = readHosts().flatMap((line) => (line.ip === ip ? line.names : []));
    return listed.length > 0 ? listed : await this.#dns().client.reverse(ip);
  }

  /** Fails the DNS queries in flight, which would keep the process alive. */
  cancel(): void {
    this.#current?.client.cancel();
  }

  async #lookup(host: string): Promise<string[]> {
    if (!isHostName(host)) return [host];
    const bare = host.replace(/\.$/u, "");
    const listed = readHosts().filter(({ names }) => names.includes(bare));
    if (listed.length > 0) return listed.map(({ ip }) => ip);
    if (bare === "localhost") return ["127.0.0.1"];
    // Other systems do not keep their DNS settings in files. Go uses their resolver too.
    if (process.platform !== "linux") {
      return (await dns.lookup(bare, { all: true })).map(({ address }) => address);
    }
    return this.#search(host, (client, name) => [client.resolve4(name), client.resolve6(name)]);
  }

  /** The records of the first name in the search list that has any. Rejects if none has. */
  async #search<T>(
    host: string,
    query: (client: dns.Resolver, name: string) => Promise<T[]>[],
  ): Promise<T[]> {
    const { config, client } = this.#dns();
    let failure: NodeJS.ErrnoException = new Error(dns.NOTFOUND);
    const failed = (error: NodeJS.ErrnoException): T[] => {
      if (error.code === dns.CANCELLED) throw error;
      if (error.code !== dns.NOTFOUND && error.code !== dns.NODATA) failure = error;
      return [];
    };
    for (const name of searchNames(host, config)) {
      const queries = query(client, name).map((each) => each.catch(failed));
      const found = (await Promise.all(queries)).flat();
      if (found.length > 0) return found;
    }
    throw failure;
  }

  /** The text of resolv.conf and a client for it. The file may change while the member runs. */
  #dns(): { readonly config: string; readonly client: dns.Resolver } {
    const config = readWithoutComments("/etc/resolv.conf");
    if (this.#current?.config !== config) {
      const timeout = 1000 * Math.max(1, option(config, "timeout"));
      const tries = Math.max(1, option(config, "attempts"));
      this.#current = { config, client: new dns.Resolver({ timeout, tries }) };
      if (this.#servers !== undefined) this.#current.client.setServers(this.#servers);
    }
    return this.#current;
  }

  #describe(name: string, error: NodeJS.ErrnoException): Error {
    const code = error.code ?? error.message;
    const text = lookupErrorText(name, this.#current?.client.getServers()[0], code);
    return Object.assign(new Error(text, { cause: error }), { code });
  }
}

/** The names to query for `host`, in order, by the rules of resolv.conf(5). */
function searchNames(host: string, config: string): string[] {
  if (host.endsWith(".")) return [host];
  const line = [...config.matchAll(/^[ \t]*(?:search|domain)[ \t](.*)/gmu)].at(-1)?.[1];
  // Text: the file was decoded as UTF-8.
  const domains = (line ?? hostname().replace(/^[^.]*/u, "")).match(/[^\s.]\S*/gu) ?? [];
  const names = domains.map((domain) => `${host}.${domain}`);
  return host.split(".").length > option(config, "ndots") ? [host, ...names] : [...names, host];
}

function option(config: string, name: keyof typeof DEFAULT_OPTIONS): number {
  // Text: the file was decoded as UTF-8.
  const matches = [...config.matchAll(new RegExp(String.raw`\s${name}:(\d{1,3})`, "gu"))];
  return Number(matches.at(-1)?.[1] ?? DEFAULT_OPTIONS[name]);
}

function readHosts(): { readonly ip: string; readonly names: string[] }[] {
  return readWithoutComments("/etc/hosts")
    .split("\n")
    .flatMap((line) => {
      // Text: the file was decoded as UTF-8.
      const [address = "", ...names] = line.trim().toLowerCase().split(/\s+/u);
      const ip = canonicalIp(address);
      return ip === null ? [] : [{ ip, names: names.map((name) => name.replace(/\.$/u, "")) }];
    });
}

function readWithoutComments(path: string): string {
  try {
    return readFileSync(path, "utf8").replace(/[#;].*/gu, "");
  } catch {
    // A minimal container image has neither file.
    return "";
  }
}
