// The names and addresses that an operator types. They become folder names, certificates and
// settings, so only a strict syntax is accepted.

import { isHostName, joinHostPort } from "../../../base/address.ts";
import { canonicalIp } from "../../../base/ip.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";

/** A certificate's common name has at most 64 characters, and a member's begins with "member ". */
const NAME = /^[a-z\d][\w.-]{0,55}$/iu;
const RESERVED_NAME = /^(?:admin|backup|root)$/iu;
const ADDRESS = /^(?:\[(?<ipv6>[^\]]+)\]|(?<host>[^:]+))(?::(?<client>\d+)(?::(?<peer>\d+))?)?$/u;
/** The last label begins with a letter, so that a mistyped IP address is no name. */
const DNS_NAME = /^(?=.{1,253}$)(?:(?!-)[a-z\d-]{1,63}(?<!-)\.)*[a-z][a-z\d-]{0,62}(?<!-)$/u;
const DEFAULT_CLIENT_PORT = 2379;
const PORT_MAX = 65_535;

/** Where a member runs. */
export interface MemberAddress {
  readonly name: string;
  /** A canonical IP address, or a DNS name in lower case. */
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

/** The error for input that cannot be used. */
export function refusal(message: string): ToolError {
  return new ToolError(Exit.error, message);
}

/** The URL of a port with TLS. */
export function httpsUrl(host: string, port: number): string {
  return `https://${joinHostPort(host, port)}`;
}

/** True if `name` has the syntax of a member's or an application's name. */
export function isName(name: string): boolean {
  return NAME.test(name);
}

/** @throws ToolError unless a member or an application may have this name. */
export function checkName(name: string): void {
  if (RESERVED_NAME.test(name)) throw refusal(`the name ${name} is reserved. Choose another`);
  if (isName(name)) return;
  throw refusal(
    `${JSON.stringify(name)} is not a valid name. Use up to 56 ASCII letters, digits, dots, ` +
      "dashes and underscores, and begin with a letter or a digit",
  );
}

/** Parses `NAME=HOST[:CLIENT_PORT[:PEER_PORT]]`. @throws ToolError */
export function parseMember(text: string): MemberAddress {
  const wrong = (why: string): ToolError =>
    refusal(
      `${JSON.stringify(text)} ${why}. Write NAME=HOST[:CLIENT_PORT[:PEER_PORT]], such as ` +
        "a=10.0.0.1, a=[fd00::1] or a=db1.example.com:2379:2380",
    );
  const equals = text.indexOf("=");
  if (equals < 0) throw wrong("is not a name with an address");
  const name = text.slice(0, equals);
  checkName(name);
  const parts = ADDRESS.exec(text.slice(equals + 1))?.groups ?? {};
  const written = parts["host"]?.toLowerCase() ?? "";
  const host = canonicalIp(parts["ipv6"] ?? written) ?? DNS_NAME.exec(written)?.[0];
  if (host === undefined) throw wrong("has no valid IP address or DNS name");
  if (host === "0.0.0.0" || host === "::") throw wrong("has an address that nobody can dial");
  const clientPort = Number(parts["client"] ?? DEFAULT_CLIENT_PORT);
  const peerPort = Number(parts["peer"] ?? clientPort + 1);
  const isPort = (port: number): boolean => port >= 1 && port <= PORT_MAX;
  if (!isPort(clientPort) || !isPort(peerPort) || clientPort === peerPort) {
    throw wrong(`needs two different ports from 1 to ${PORT_MAX}`);
  }
  return { name, host, clientPort, peerPort };
}

/** The network in which a host is reachable; null for a DNS name, which could be in any. */
function networkOf(host: string): string | null {
  if (host === "localhost" || host.startsWith("127.")) return "IPv4 loopback";
  if (isHostName(host)) return null;
  if (host === "::1") return "IPv6 loopback";
  return host.includes(":") ? "IPv6" : "IPv4";
}

/** @throws ToolError if members at these hosts could not dial each other. */
export function checkNetworks(hosts: readonly string[]): void {
  const networks = [...new Set(hosts.flatMap((host) => networkOf(host) ?? []))];
  if (networks.length <= 1) return;
  throw refusal(`members on ${networks.join(" and ")} addresses cannot reach each other`);
}

/** @throws ToolError unless these members can form one cluster. */
export function checkMembers(members: readonly MemberAddress[]): void {
  const seen = new Set<string>();
  for (const { name, host, clientPort, peerPort } of members) {
    // Names become folders, and some file systems ignore the case.
    const addresses = [clientPort, peerPort].map((port) => `address ${joinHostPort(host, port)}`);
    for (const each of [`name ${name.toLowerCase()}`, ...addresses]) {
      if (seen.has(each)) throw refusal(`two members have the ${each}`);
      seen.add(each);
    }
  }
  checkNetworks(members.map(({ host }) => host));
}
