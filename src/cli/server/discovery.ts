/**
 * etcd's v3 discovery. Members of a new cluster register under a token in another cluster. The
 * first `size` registrations, by create revision, form the initial cluster.
 */
import { createHash } from "node:crypto";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { trimAscii } from "../../base/text.ts";
import { Client, type ClientOptions, EtcdError } from "../../client/index.ts";
import type { Logger } from "../../platform/logger.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { StartError } from "../../replica/start-error.ts";
import { memberId } from "../../state/membership/identity.ts";
import type { Settings } from "./flags/settings.ts";

/** gRPC's lower limit for the ping interval. Servers disconnect clients that ping too often. */
const KEEPALIVE_MIN_MS = 10_000;

interface Registry {
  readonly client: Client;
  readonly logger: Logger;
  readonly sizeKey: string;
  readonly membersPrefix: string;
  readonly memberKey: string;
  /** This member in the syntax of --initial-cluster. */
  readonly memberInfo: string;
}

const textOf = (bytes: Uint8Array): string => trimAscii(new TextDecoder().decode(bytes));
const sha1 = (bytes: Uint8Array): Uint8Array => createHash("sha1").update(bytes).digest();

/**
 * Registers this member and waits for the others. Returns the cluster in the syntax of
 * --initial-cluster. Retries for as long as the discovery service is unavailable.
 * @throws StartError if the settings or the size key are wrong, or the cluster is full.
 */
export async function discover(settings: Settings, logger: Logger): Promise<string> {
  const token = settings.text("discovery-token");
  const urls = settings.urls("initial-advertise-peer-urls").map(({ text }) => text);
  const root = path.posix.join("/_etcd/registry", token, ".");
  logger.log("info", "Bootstrapping cluster using v3 discovery.", {});
  const registry: Registry = {
    client: connect(settings),
    logger,
    sizeKey: `${root}/_config/size`,
    membersPrefix: `${root}/members`,
    memberKey: `${root}/members/${memberId({ sha1 }, urls, token).toString(16)}`,
    memberInfo: urls.map((url) => `${settings.text("name")}=${url}`).join(","),
  };
  try {
    for (let attempt = 1; ; attempt += 1) {
      const cluster = await join(registry).catch((error: unknown) =>
        backOff(logger, error, attempt),
      );
      if (cluster === null) continue;
      logger.log("info", "discovery joined cluster successfully", { cluster });
      return cluster;
    }
  } finally {
    registry.client.close();
  }
}

async function backOff(logger: Logger, error: unknown, attempt: number): Promise<null> {
  if (!(error instanceof EtcdError)) throw error;
  if (error.code === "AuthFailed") {
    throw new StartError(error.message, "Check --discovery-user and --discovery-password.");
  }
  const seconds = backoffMs("discovery", attempt) / 1000;
  logger.log("warn", "retry connecting to discovery service", {
    reason: error.message,
    backoff: `${seconds}s`,
  });
  return sleep(seconds * 1000, null);
}

/** Safe to repeat: writing a registration again keeps its create revision, and so its rank. */
async function join(registry: Registry): Promise<string> {
  const { client, logger, membersPrefix, memberKey, memberInfo } = registry;
  const size = await readSize(registry);
  // Do not register in a cluster that is already full.
  await readMembers(registry, size);
  await client.kv.put(memberKey, memberInfo);
  logger.log("info", "register member itself successfully", { memberKey, memberInfo });
  for (;;) {
    const { members, revision } = await readMembers(registry, size);
    if (members.length === size) return members.join(",");
    logger.log("warn", "waiting for peers from discovery service", {
      clusterSize: size,
      "found-peers": members.length,
    });
    const changes = client.watch(membersPrefix, { prefix: true, startRevision: revision + 1 });
    await changes.next();
    await changes.return();
  }
}

async function readSize({ client, sizeKey }: Registry): Promise<number> {
  const found = await client.kv.get(sizeKey);
  const remedy = `Put the number of members into ${sizeKey} on the discovery service.`;
  if (found === null) throw new StartError("discovery: size key not found", remedy);
  const text = textOf(found.value);
  if (!/^\+?0*[1-9]\d*$/u.test(text)) throw new StartError("discovery: size key is bad", remedy);
  return Number(text);
}

/** The first `size` registrations. @throws StartError if they leave no place for this member. */
async function readMembers(
  { client, membersPrefix, memberKey }: Registry,
  size: number,
): Promise<{ members: string[]; revision: number }> {
  const { kvs, header } = await client.kv.range(membersPrefix, {
    prefix: true,
    sortTarget: "create",
    sortOrder: "ascend",
  });
  const first = kvs.filter(({ value }) => textOf(value).includes("=")).slice(0, size);
  if (first.length === size && !first.some(({ key }) => textOf(key) === memberKey)) {
    throw new StartError(
      "discovery: cluster is full",
      "Use a new --discovery-token for a new cluster, or join this one with skeinctl member add.",
    );
  }
  return { members: first.map(({ value }) => textOf(value)), revision: header.revision };
}

function connect(settings: Settings): Client {
  const username = settings.text("discovery-user");
  const password = settings.text("discovery-password");
  const connectTimeoutMs = settings.number("discovery-dial-timeout");
  const pingMs = settings.number("discovery-keepalive-time");
  const keepalive = {
    timeMs: Math.max(pingMs, KEEPALIVE_MIN_MS),
    timeoutMs: settings.number("discovery-keepalive-timeout") || KEEPALIVE_MIN_MS,
    withoutStream: false,
  };
  try {
    return new Client({
      endpoints: settings.list("discovery-endpoints"),
      timeoutMs: settings.number("discovery-request-timeout"),
      keepalive: pingMs > 0 ? keepalive : null,
      ...(connectTimeoutMs > 0 ? { connectTimeoutMs } : {}),
      ...(username !== "" && password !== "" ? { auth: { username, password } } : {}),
      ...tlsOptions(settings),
    });
  } catch (error) {
    const remedy = "Check --discovery-endpoints and the discovery certificate flags.";
    throw new StartError(`discovery: ${(error as Error).message}`, remedy, error);
  }
}

function tlsOptions(settings: Settings): Pick<ClientOptions, "tls"> {
  const caFile = settings.text("discovery-cacert");
  const certFile = settings.text("discovery-cert");
  const keyFile = settings.text("discovery-key");
  const tls = {
    ...(caFile === "" ? {} : { caFile }),
    ...(certFile === "" ? {} : { certFile }),
    ...(keyFile === "" ? {} : { keyFile }),
    ...(settings.bool("discovery-insecure-skip-tls-verify") ? { insecureSkipVerify: true } : {}),
  };
  const isPlain = Object.keys(tls).length === 0 && settings.bool("discovery-insecure-transport");
  return isPlain ? {} : { tls };
}
