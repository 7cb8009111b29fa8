import { Exit, ToolError } from "../common/exit.ts";
import type { FlagSet } from "../common/flags.ts";
import { fromByteString, goQuote, toByteString } from "../go/go-text.ts";
import type { Io } from "./io.ts";

const KINDS = [
  ["etcd-client-ssl", "https"],
  ["etcd-client", "http"],
] as const;

/**
 * The endpoints that DNS has for the domain in `--discovery-srv`, those with TLS first. None when
 * the flag is not set. @throws ToolError when there are no records at all.
 */
export async function discoveredEndpoints(flags: FlagSet, io: Io): Promise<readonly string[]> {
  const domain = fromByteString(flags.text("discovery-srv"));
  if (domain === "") return [];
  const suffix = fromByteString(flags.text("discovery-srv-name"));
  const found: string[] = [];
  const errors: string[] = [];
  for (const [service, scheme] of KINDS) {
    const name = `_${service}${suffix === "" ? "" : `-${suffix}`}._tcp.${domain}`;
    const hosts = await lookup(name);
    if (typeof hosts === "string") errors.push(hosts);
    else found.push(...hosts.map((host) => `${scheme}://${host}`));
  }
  if (errors.length === KINDS.length) {
    throw new ToolError(Exit.error, toByteString(`dns lookup errors: ${errors.join(" and ")}`));
  }
  if (flags.flag("insecure-discovery")) return found;
  return found.filter((endpoint) => {
    if (!endpoint.startsWith("http://")) return true;
    io.err(`ignoring discovered insecure endpoint ${goQuote(endpoint)}\n`);
    return false;
  });
}

/** The hosts and ports in the SRV records of a name, or the text of the error. */
async function lookup(name: string): Promise<readonly string[] | string> {
  const { NodeResolver } = await import("../../platform/node/resolver.ts");
  return new Promise((resolve) => {
    new NodeResolver().lookupServices(name, (found) => {
      if (found instanceof Error) resolve(found.message);
      else resolve(found.map(({ host, port }) => `${host}.:${port}`));
    });
  });
}
