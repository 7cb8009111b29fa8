import { lookupClientEndpoints } from "../../platform/resolver.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet } from "../common/flags.ts";
import { goQuote } from "../../base/go/go-text.ts";
import { fromByteString, toByteString } from "../../base/text.ts";
import type { Io } from "./io.ts";

/**
 * The endpoints that DNS has for the domain in `--discovery-srv`, those with TLS first. None when
 * the flag is not set. @throws ToolError when there are no records at all.
 */
export async function discoveredEndpoints(flags: FlagSet, io: Io): Promise<readonly string[]> {
  const domain = fromByteString(flags.text("discovery-srv"));
  if (domain === "") return [];
  const suffix = fromByteString(flags.text("discovery-srv-name"));
  const { NodeResolver } = await import("../../platform/node/resolver.ts");
  const records = await lookupClientEndpoints(new NodeResolver(), domain, suffix);
  if (records instanceof Error) throw new ToolError(Exit.error, toByteString(records.message));
  const found = records.map(({ scheme, host, port }) => `${scheme}://${host}.:${port}`);
  if (flags.flag("insecure-discovery")) return found;
  return found.filter((endpoint) => {
    if (!endpoint.startsWith("http://")) return true;
    io.err(`ignoring discovered insecure endpoint ${goQuote(endpoint)}\n`);
    return false;
  });
}
