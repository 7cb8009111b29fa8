import type { Platform } from "../../platform/platform.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import type { InitialMember, MemberConfig } from "../config.ts";
import { StartError } from "../start-error.ts";
import { bracketed, lookupHost } from "./resolved-urls.ts";

type Asking = Pick<Platform, "resolver" | "logger">;

/** One kind of SRV record: members with and without TLS have different service names. */
interface Kind {
  readonly scheme: "http" | "https";
  readonly service: string;
}

const KINDS: readonly Kind[] = [
  { scheme: "https", service: "etcd-server-ssl" },
  { scheme: "http", service: "etcd-server" },
];

/** One member that DNS names: its name for now, and its peer URL. */
interface Found {
  readonly name: string;
  readonly url: string;
}

/**
 * The members that the SRV records of `--discovery-srv` name, as etcd reads them: the one that is
 * at an address of this member has its name, the others are called 0, 1 and so on until they say
 * who they are.
 * @throws StartError by rejection when there is none, or this member is not among them.
 */
export async function srvCluster(
  platform: Asking,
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
  platform: Asking,
  config: MemberConfig,
  kind: Kind,
): Promise<readonly Found[] | Error> {
  const own = await ownPlaces(platform, config);
  if (own instanceof Error) return own;
  const service = serviceName(kind, config);
  const named = await lookupServices(platform, `_${service}._tcp.${config.discoverySrv}`);
  const records = named instanceof Error ? [] : named;
  let why = named instanceof Error ? named.message : "";
  const found: Found[] = [];
  let unnamed = 0;
  for (const { host, port } of records) {
    const url = `${kind.scheme}://${placeOf(host, port)}`;
    const address = await lookupHost(platform, `${host}.`);
    if (address instanceof Error) {
      // Left out, as in etcd. If the others know it, they begin a different cluster.
      const fields = { url, error: address.message };
      platform.logger.log("warn", "a member that DNS names is left out", fields);
      why = address.message;
      continue;
    }
    const ownUrl = own.get(placeOf(address, port));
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

/** This member's advertised URLs, by the address and port that they lead to. */
async function ownPlaces(
  platform: Asking,
  { initialAdvertisePeerUrls }: MemberConfig,
): Promise<ReadonlyMap<string, string> | Error> {
  const places = new Map<string, string>();
  for (const { address: at, text } of initialAdvertisePeerUrls) {
    if (at.kind === "unix") continue;
    const address = await lookupHost(platform, at.host);
    if (address instanceof Error) return address;
    places.set(placeOf(address, at.port), text);
  }
  return places;
}

function placeOf(host: string, port: number): string {
  return `${bracketed(host)}:${port}`;
}

function lookupServices(
  { resolver }: Asking,
  name: string,
): Promise<readonly ServiceRecord[] | Error> {
  return new Promise((resolve) => resolver.lookupServices(name, resolve));
}
