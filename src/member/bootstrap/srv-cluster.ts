import { joinHostPort } from "../../base/address.ts";
import { isUnknownName } from "../../base/lookup-error.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import { StartError } from "../../replica/start-error.ts";
import { type DnsPlatform, lookupHost, RESOLVE_MS } from "./resolved-urls.ts";

/** How often the log repeats what the discovery waits for. */
const WAIT_LOG_MS = 30_000;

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

/** What DNS has answered in one round of lookups, by the name that was looked up. */
interface Answers {
  readonly services: ReadonlyMap<string, readonly ServiceRecord[] | Error>;
  readonly addresses: ReadonlyMap<string, string | Error>;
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
  const answers = await completeAnswers(platform, config);
  const found: Found[] = [];
  const errors: string[] = [];
  for (const kind of KINDS) {
    const members = membersOf(platform, config, kind, answers);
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

/**
 * Asks DNS until all names resolve. Members that each saw a part of the records would form
 * separate clusters. A member that joins forms no cluster, so it takes the first answers.
 */
async function completeAnswers(platform: DnsPlatform, config: MemberConfig): Promise<Answers> {
  const { clock, logger } = platform;
  const startMs = clock.monotonicMs();
  let loggedMs = -Infinity;
  for (;;) {
    const answers = await lookupAll(platform, config);
    const hasRecords = answers.services.values().some((each) => !(each instanceof Error));
    if (!hasRecords || config.initialClusterState === "existing" || config.rejoin) return answers;
    const nowMs = clock.monotonicMs();
    // Most clusters have records of only one kind, and some name servers fail on every name that
    // they do not know. So a failed lookup of the other kind is not repeated forever.
    const services = nowMs - startMs < RESOLVE_MS ? failuresIn(answers.services) : [];
    const missing = [
      ...services.filter(([, error]) => !isUnknownName(error)),
      ...failuresIn(answers.addresses),
    ];
    if (missing.length === 0) return answers;
    if (nowMs - loggedMs >= WAIT_LOG_MS) {
      loggedMs = nowMs;
      logger.log("warn", "waiting until DNS resolves all members of the new cluster", {
        names: [...new Set(missing.map(([name]) => name.replace(/\.$/u, "")))],
        error: missing[0]![1].message,
        remedy: "Create the address records of these names, or remove their SRV records.",
      });
    }
    await new Promise<void>((resolve) => clock.startTimer(RETRY_MS.configuration, resolve));
  }
}

function failuresIn(answers: ReadonlyMap<string, unknown>): [name: string, error: Error][] {
  return [...answers].filter((entry): entry is [string, Error] => entry[1] instanceof Error);
}

/** Looks up the records of both kinds, their hosts, and the hosts that this member advertises. */
async function lookupAll(platform: DnsPlatform, config: MemberConfig): Promise<Answers> {
  const services = new Map<string, readonly ServiceRecord[] | Error>();
  const hosts = config.initialAdvertisePeerUrls.flatMap(({ address }) =>
    address.kind === "unix" ? [] : [address.host],
  );
  for (const kind of KINDS) {
    const name = recordName(kind, config);
    const records = await lookupServices(platform, name);
    services.set(name, records);
    if (!(records instanceof Error)) hosts.push(...records.map(({ host }) => `${host}.`));
  }
  const lookups = hosts.map(async (host) => [host, await lookupHost(platform, host)] as const);
  return { services, addresses: new Map(await Promise.all(lookups)) };
}

function recordName(kind: Kind, config: MemberConfig): string {
  return `_${serviceName(kind, config)}._tcp.${config.discoverySrv}`;
}

/** The members from records of one kind; an error when there is none. */
function membersOf(
  platform: DnsPlatform,
  config: MemberConfig,
  kind: Kind,
  { services, addresses }: Answers,
): readonly Found[] | Error {
  const own = ownAddresses(config, addresses);
  if (own instanceof Error) return own;
  const service = serviceName(kind, config);
  const named = services.get(recordName(kind, config))!;
  const records = named instanceof Error ? [] : named;
  let why = named instanceof Error ? named.message : "";
  const found: Found[] = [];
  let unnamed = 0;
  for (const { host, port } of records) {
    const url = `${kind.scheme}://${joinHostPort(host, port)}`;
    const address = addresses.get(`${host}.`)!;
    if (address instanceof Error) {
      // Only a member that joins gets here, and it compares the result with the running cluster.
      const fields = { url, error: address.message };
      platform.logger.log("warn", "a member that DNS names is left out", fields);
      why = address.message;
      continue;
    }
    const ownUrl = own.get(joinHostPort(address, port));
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
function ownAddresses(
  { initialAdvertisePeerUrls }: MemberConfig,
  addresses: Answers["addresses"],
): ReadonlyMap<string, string> | Error {
  const urls = new Map<string, string>();
  for (const { address: at, text } of initialAdvertisePeerUrls) {
    if (at.kind === "unix") continue;
    const address = addresses.get(at.host)!;
    if (address instanceof Error) return address;
    urls.set(joinHostPort(address, at.port), text);
  }
  return urls;
}

function lookupServices(
  { resolver }: DnsPlatform,
  name: string,
): Promise<readonly ServiceRecord[] | Error> {
  return new Promise((resolve) => resolver.lookupServices(name, resolve));
}
