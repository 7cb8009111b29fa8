import { hostName } from "../base/address.ts";
import { FORWARDED_FOR } from "../wire/grpc/metadata.ts";
import type { Interceptor } from "./call.ts";
import type { ReplySink } from "./rpc.ts";
import { canonicalIp } from "../base/ip.ts";

/** An IPv6 address with a zone and a port is shorter. */
const ADDRESS_CHARACTERS_MAX = 80;

/**
 * Gives a call of a trusted proxy the address of the proxy's client, for rate limits, shares and
 * the audit log. `proxies` are IP addresses, or `in-process`. Register it first.
 */
export function forwardedCallers(sink: ReplySink, proxies: readonly string[]): Interceptor {
  const canonical = (host: string): string => canonicalIp(host) ?? host;
  const trusted = new Set(proxies.map(canonical));
  return {
    received(call) {
      const address = sink.metadata(call.id, FORWARDED_FOR);
      if (address === undefined || address.length > ADDRESS_CHARACTERS_MAX) return null;
      if (trusted.has(canonical(hostName(call.caller.address)))) {
        call.caller = { ...call.caller, address };
      }
      return null;
    },
  };
}
