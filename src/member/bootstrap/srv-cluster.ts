import { joinHostPort } from "../../base/address.ts";
import type { Platform } from "../../platform/platform.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import { StartError } from "../../replica/start-error.ts";
import { lookupHost } from "./resolved-urls.ts";

type DnsPlatform = Pick<Platform, "resolver" | "logger">;

/** One kind of SRV record: members with and without TLS have different service names. */
interface Kind {
  readonly scheme: "http" | "https";
  readonly service: string;
}

const KINDS: readonly Kind[] = [
  { scheme: "https", service: "etcd-server-ssl" },
  { scheme: "http", service: "etcd-server" },
];

/** A member from an SRV record: its provisional name and its peer URL. */
interface Found {
  readonly name: string;
  readonly url: string;
}

/**
 * The initial cluster from the SRV records of `--discovery-srv`. As in etcd, the record with this
 * member's address gets its name, and the others are named 0, 1 and so on.
 * @throws StartError by rejection if this member is not among them.
 */
export async function srvCluster(
  platform: DnsPlatform,
  config: MemberConfig,
): Promise<readonly InitialMember[]> {
  const { logger } = platform;
  const found: Found[] = [];
  const errors: string[] = [];
  for (const kind of KINDS) {
    const members = await membersOf(platform, config, kind);
    const error = members instanceof Error ? members.message : undefined;
    if (members instanceof Error) errors.push(members.message);
    else found.push(...members);
    logger.log("info", `get cluster for ${kind.service} SRV`, {
      "service-scheme": kind.scheme,
      "service-name": serviceName(kind, config),
      "server-name": config.name,
      "discovery-srv": config.discoverySrv,
      "advertise-peer-urls": config.initialAdvertisePeerUrls.map(({ text }) => text),
      "found-cluster": found.map(textOf),
      error,
    });
  }
  const error = errors.join("\n");
  if (errors.length > 0) logger.log("warn", "failed to resolve during SRV discovery", { error });
  if (found.length === 0) throw refusal(config, error);
  for (const each of found) {
    logger.log("info", "got bootstrap from DNS for etcd-server", { node: textOf(each) });
  }
  return byName(config, found);
}

function byName(config: MemberConfig, found: readonly Found[]): readonly InitialMember[] {
  const urls = new Map<string, Set<string>>();
  for (const { name, url } of found) urls.set(name, (urls.get(name) ?? new Set()).add(url));
  if (!urls.has(config.name)) {
    throw refusal(config, `cannot find local etcd member "${config.name}" in SRV records`);
  }
  return [...urls].map(([name, own]) => ({ name, peerUrls: [...own].sort() }));
}

function textOf({ name, url }: Found): string {
  return `${name}=${url}`;
}

function serviceName({ service }: Kind, { discoverySrvName: suffix }: MemberConfig): string {
  return suffix === "" ? service : `${service}-${suffix}`;
}

function refusal({ discoverySrv }: MemberConfig, why: string): StartError {
  return new StartError(
    `error setting up initial cluster: ${why}`,
    `DNS has to name all members of the cluster below ${discoverySrv}, this one at an address ` +
      "that --initial-advertise-peer-urls has.",
  );
}

/** The members from records of one kind; an error when there is none. */
async function membersOf(
  platform: DnsPlatform,
  config: MemberConfig,
  kind: Kind,
): Promise<readonly Found[] | Error> {
  const own = await ownAddresses(platform, config);
  if (own instanceof Error) return own;
  const service = serviceName(kind, config);
  const named = await lookupServices(platform, `_${service}._tcp.${config.discoverySrv}`);
  const records = named instanceof Error ? [] : named;
  let why = named instanceof Error ? named.message : "";
  const found: Found[] = [];
  let unnamed = 0;
  for (const { host, port } of records) {
    const url = `${kind.scheme}://${hostPort(host, port)}`;
    const address = await lookupHost(platform, `${host}.`);
    if (address instanceof Error) {
      // Skipped, as in etcd. Members that can resolve it will bootstrap a different cluster.
      const fields = { url, error: address.message };
      platform.logger.log("warn", "a member that DNS names is left out", fields);
      why = address.message;
      continue;
    }
    const ownUrl = own.get(hostPort(address, port));
    const name = ownUrl === undefined ? String(unnamed++) : config.name;
    if (ownUrl === undefined || ownUrl.startsWith(`${kind.scheme}:`)) found.push({ name, url });
    else {
      why =
        `bootstrap at ${url} from DNS for ${service} has scheme mismatch ` +
        `with expected peer ${ownUrl}`;
    }
  }
  if (found.length > 0 || why === "") return found;
  return new Error(`error querying DNS SRV records for _${service} ${why}`);
}

/** This member's advertised URLs, keyed by resolved address and port. */
async function ownAddresses(
  platform: DnsPlatform,
  { initialAdvertisePeerUrls }: MemberConfig,
): Promise<ReadonlyMap<string, string> | Error> {
  const urls = new Map<string, string>();
  for (const { address: at, text } of initialAdvertisePeerUrls) {
    if (at.kind === "unix") continue;
    const address = await lookupHost(platform, at.host);
    if (address instanceof Error) return address;
    urls.set(hostPort(address, at.port), text);
  }
  return urls;
}

function hostPort(host: string, port: number): string {
  return joinHostPort(host, port);
}

function lookupServices(
  { resolver }: DnsPlatform,
  name: string,
): Promise<readonly ServiceRecord[] | Error> {
  return new Promise((resolve) => resolver.lookupServices(name, resolve));
}
