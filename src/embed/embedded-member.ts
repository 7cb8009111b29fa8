import type { Client } from "../client/client.ts";
import { withJson } from "../client/json.ts";
import { localClient, type LocalClientOptions } from "../member/local-client.ts";
import type { Member, MemberStatus } from "../member/member.ts";
import type { Disk } from "../platform/disk.ts";
import type { LogFields, Logger } from "../platform/logger.ts";
import type { Platform } from "../platform/platform.ts";
import { nodePlatform, requireMemberNode } from "../platform/node/platform.ts";
import { warnOfSystem } from "../platform/node/system.ts";
import { checkOptions, type LogEntry, type MemberOptions } from "./options.ts";
import { runMember, SILENT } from "./run-member.ts";
import type { Encryption } from "../cli/server/encryption-keys.ts";
import { openEncryption } from "../cli/server/encryption.ts";
import { queueMicrotask, requireRealTime } from "../base/node/real-time.ts";

const LOG_LEVELS = ["debug", "info", "warn", "error"];

/** A member that runs inside this process. It keeps the process alive until it is closed. */
export interface EmbeddedMember extends AsyncDisposable {
  /** The URLs on which it listens for clients, with the ports that the system chose. */
  readonly clientUrls: readonly string[];
  /** True if the start truncated a torn write at the end of the write-ahead log. */
  readonly repaired: boolean;
  /**
   * Creates a client that reaches this member in memory, without a socket. With authentication
   * enabled, it must log in like any other client. Closing the member closes its clients.
   * @throws Error if the member is closed.
   */
  client(options?: LocalClientOptions): Client;
  /** Ids, leader, term, indexes, revision and number of keys, as this member knows them now. */
  status(): MemberStatus;
  /**
   * Loads the list of encryption keys again, and rotates to its first key. Resolves when no file
   * needs any of the other keys. Rejects if the keys cannot be loaded or do not open the files. The
   * member keeps running either way.
   */
  reloadEncryptionKeys(): Promise<void>;
  /** Shuts down gracefully, and releases ports and files. Idempotent. */
  close(): Promise<void>;
  /**
   * Resolves after shutdown, and never rejects. The value is an error if the member stopped by
   * itself: after a disk failure, or because it was removed from the cluster.
   */
  readonly closed: Promise<Error | null>;
}

/**
 * Starts a member inside this process, and resolves when it serves requests.
 * @example
 * ```ts
 * await using member = await startMember({ dataDir: "./data" });
 * await member.client().kv.put("greeting", "hello");
 * ```
 * @throws by rejection: TypeError or RangeError for invalid options; StartError, whose `remedy`
 * says what to do; an error of the disk or of a damaged file; or the reason of `signal`.
 */
export async function startMember(options: MemberOptions): Promise<EmbeddedMember> {
  return (await startEmbedded(options)).embedded;
}

/** `startMember` on a given disk, and on the platform that `adapt` makes of the real one. */
export async function startEmbedded(
  options: MemberOptions,
  world: { readonly disk?: Disk; readonly adapt?: (platform: Platform) => Platform } = {},
): Promise<{ embedded: EmbeddedMember; member: Member }> {
  requireMemberNode(options?.inMemory === true ? "in memory" : "on disk");
  requireRealTime();
  const { config, logLevel, notes } = checkOptions(options);
  const logger = options.onLog === undefined ? SILENT : callbackLogger(options.onLog, logLevel, {});
  for (const { level, message, fields } of notes) logger.log(level, message, fields);
  if (options.inMemory !== true) warnOfSystem(logger);
  let { disk } = world;
  if (options.inMemory === true) disk ??= (await import("./memory-disk.ts")).memoryDisk();
  const platform = nodePlatform(logger, disk);
  const encryption = await openEncryption(config, platform).catch((error: unknown) => {
    platform.close();
    throw error;
  });
  const own = { ...platform, ...world.adapt?.(platform), disk: encryption?.disk ?? platform.disk };
  const member = await runMember(config, { signal: options.signal }, own);
  encryption?.started(member.closed);
  // A closed member ignores its timers, but they would keep the user's process alive.
  void member.closed.then(() => platform.clock.close());
  return { embedded: embedded(member, encryption), member };
}

function embedded(member: Member, encryption: Encryption | null): EmbeddedMember {
  const clients = new Set<Client>();
  let isClosed = false;
  const closeClients = (): void => {
    isClosed = true;
    for (const client of clients) client.close();
  };
  const close = (): Promise<void> => {
    closeClients();
    return member.close();
  };
  void member.closed.then(closeClients);
  return {
    clientUrls: member.clientUrls,
    repaired: member.repaired,
    closed: member.closed,
    client(options) {
      if (isClosed) throw new Error("the member is closed");
      const client = localClient(member, options);
      const closeClient = client.close.bind(client);
      // A program that creates a client for each request must not fill the set.
      client.close = () => {
        clients.delete(client);
        closeClient();
      };
      clients.add(client);
      return client;
    },
    status: () => withJson({ ...member.status() }),
    reloadEncryptionKeys: () =>
      encryption?.reload() ?? Promise.reject(new Error("the member has no encryption key")),
    close,
    [Symbol.asyncDispose]: close,
  };
}

function callbackLogger(onLog: (entry: LogEntry) => void, level: string, own: LogFields): Logger {
  // etcd's levels above "error" are not in the list, and turn the log off.
  const levels = LOG_LEVELS.includes(level) ? LOG_LEVELS.slice(LOG_LEVELS.indexOf(level)) : [];
  return {
    enabled: (each) => levels.includes(each),
    log(each, message, fields) {
      // In a microtask, so that an exception in the callback cannot interrupt the member's work.
      const entry = { level: each, message, fields: { ...own, ...fields } };
      if (levels.includes(each)) queueMicrotask(() => onLog(entry));
    },
    with: (fields) => callbackLogger(onLog, level, { ...own, ...fields }),
  };
}
