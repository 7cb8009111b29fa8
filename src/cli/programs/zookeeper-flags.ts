// The flags of `skein zookeeper`, and their checks.
//
// Their counterparts in ZooKeeper:
// - `--listen-addr` is `clientPort`, and `--secure-listen-addr` is `secureClientPort`.
// - `--users-file` is the JAAS section `Server`, `--super-user` is `superDigest` or `superUser`,
//   and `--require-auth` is `enforce.auth.enabled`.
// - `--max-client-connections` is `maxClientCnxns`.
// - `--container-check-interval` is `znode.container.checkIntervalMs`.
// - `--four-letter-words` is `4lw.commands.whitelist`.

import { trimAscii } from "../../base/text.ts";
import type { Identity } from "../../programs/zookeeper/protocol/codes.ts";
import type { ZkSettings } from "../../programs/zookeeper/server/settings.ts";
import { WORDS } from "../../programs/zookeeper/server/words.ts";
import { RETENTION_MS_MIN } from "../../programs/zookeeper/store/space.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../common/flags.ts";
import { parseSize } from "../common/size.ts";
import { flag } from "./command.ts";
import { readFlagFile } from "../common/credentials.ts";
import { readTextFile } from "../../base/node/text-file.ts";

/** A confirmation must fit a third of a timeout, and the protocol has 31 bits for it. */
const TIMEOUT_MS = { min: 1000, max: 2 ** 31 - 1 } as const;
/** Less is most likely a size without its unit. More would overflow V8's heap and tables. */
const TREE_BYTES = { min: 64 * 1024, max: 2 * 1024 ** 3 } as const;
/** An instance remembers a revision for every two seconds of the history. */
const RETENTION_MS_MAX = 24 * 3_600_000;
const SUPER_USER = /^(?:digest:[^:]+:[A-Za-z\d+/]{27}=|sasl:.+|x509:.+=.+)$/;

/** The flag that `prefixOf` reads. */
export const PREFIX_FLAG = flag(
  "prefix",
  "string",
  "zookeeper/",
  "prefix of all keys in the cluster",
);

/** The flag that `treeBytesOf` reads. */
export const TREE_BYTES_FLAG = flag(
  "max-tree-bytes",
  "string",
  "",
  "changes the memory limit of the tree for all instances; a new tree has 512MiB",
);

/** The flags that `settingsOf` reads, besides `--trusted-ca-file`. */
export const SETTINGS_FLAGS: readonly FlagSpec[] = [
  flag("min-session-timeout", "duration", "4s", "shortest timeout that a session gets"),
  flag("max-session-timeout", "duration", "40s", "longest timeout that a session gets"),
  flag("max-client-connections", "int", "1000", "connections from one IP address; 0: no limit"),
  flag("container-check-interval", "duration", "1m", "how often containers and TTLs are checked"),
  flag(
    "compaction-retention",
    "duration",
    "0s",
    "compacts the whole cluster to this much history, or less if space is short; 0: never",
  ),
  flag("four-letter-words", "strings", "ruok,srvr,mntr,conf,isro", "words to answer, or *"),
  flag("report-standalone", "bool", "false", "never report leader or follower, as behind a proxy"),
  flag("users-file", "string", "", "file with lines of name:password; turns SASL DIGEST-MD5 on"),
  flag("super-user", "string", "", "passes all ACLs: digest:NAME:HASH, sasl:NAME or x509:SUBJECT"),
  flag("require-auth", "bool", "false", "serve only --users-file, --super-user and certificates"),
];

/** The prefix, which ends with a slash. @throws UsageError */
export function prefixOf(flags: FlagSet): string {
  if (flags.text("prefix") === "") throw new UsageError("--prefix must not be empty");
  return flags.text("prefix").replace(/[^/]$/, "$&/");
}

/** Undefined if the flag is not set. @throws UsageError */
export function treeBytesOf(flags: FlagSet): number | undefined {
  if (flags.text("max-tree-bytes") === "") return undefined;
  const size = parseSize(flags.text("max-tree-bytes"));
  if ("error" in size || size.value < TREE_BYTES.min || size.value > TREE_BYTES.max) {
    throw new UsageError("--max-tree-bytes must be a size from 64KiB to 2GiB");
  }
  return size.value;
}

/** Reads `SETTINGS_FLAGS` and the file of users. @throws UsageError, ToolError */
export function settingsOf(flags: FlagSet): ZkSettings {
  const words = flags.list("four-letter-words").map(trimAscii);
  const retentionMs = flags.durationMs("compaction-retention");
  const settings = {
    sessionTimeoutMsMin: Math.floor(flags.durationMs("min-session-timeout")),
    sessionTimeoutMsMax: Math.floor(flags.durationMs("max-session-timeout")),
    connectionsPerHostMax: Number(flags.number("max-client-connections")),
    reapIntervalMs: flags.durationMs("container-check-interval"),
    compactionRetentionMs: retentionMs === 0 ? null : retentionMs,
    words: words.includes("*") ? WORDS : words,
    reportsStandalone: flags.flag("report-standalone"),
    users: usersOf(flags.text("users-file")),
    superUser: superUserOf(flags.text("super-user")),
    requiresAuth: flags.flag("require-auth"),
  };
  const { sessionTimeoutMsMin: min, sessionTimeoutMsMax: max, users, superUser } = settings;
  const hasCa = flags.text("trusted-ca-file") !== "";
  check(min >= TIMEOUT_MS.min, "--min-session-timeout must be at least 1s");
  check(max >= min, "--max-session-timeout must be at least --min-session-timeout");
  check(max <= TIMEOUT_MS.max, "--max-session-timeout must be at most 596h");
  check(settings.connectionsPerHostMax >= 0, "--max-client-connections must not be negative");
  check(settings.reapIntervalMs > 0, "--container-check-interval must be positive");
  check(
    retentionMs === 0 || (retentionMs >= RETENTION_MS_MIN && retentionMs <= RETENTION_MS_MAX),
    "--compaction-retention must be from 30s to 24h, or 0",
  );
  check(
    settings.words.every((word) => WORDS.includes(word)),
    `--four-letter-words may have ${WORDS.join(", ")}, or *`,
  );
  check(
    superUser?.scheme !== "sasl" || users.has(superUser.id),
    "--super-user names a user that --users-file does not have",
  );
  check(superUser?.scheme !== "x509" || hasCa, "--super-user with x509 needs --trusted-ca-file");
  check(
    !settings.requiresAuth || users.size > 0 || superUser !== null || hasCa,
    "--require-auth needs --users-file, --super-user or --trusted-ca-file, or no client can log in",
  );
  return settings;
}

function superUserOf(text: string): Identity | null {
  if (text === "") return null;
  check(
    SUPER_USER.test(text),
    "--super-user must be sasl:NAME, x509:SUBJECT or digest:NAME:HASH, where HASH is the output " +
      "of `printf NAME:PASSWORD | openssl sha1 -binary | base64`",
  );
  const colon = text.indexOf(":");
  return { scheme: text.slice(0, colon), id: text.slice(colon + 1) };
}

function usersOf(file: string): Map<string, string> {
  const users = new Map<string, string>();
  if (file === "") return users;
  const text = readFlagFile(file, "--users-file", readTextFile);
  for (const [at, line] of text.split(/\r?\n/).entries()) {
    if (/^[ \t]*(?:#|$)/.test(line)) continue;
    const [, name, password] = /^([^:]+):(.+)$/s.exec(line) ?? [];
    check(name !== undefined, `line ${at + 1} of --users-file must be name:password`);
    check(!users.has(name), `line ${at + 1} of --users-file repeats a name`);
    users.set(name, password);
  }
  return users;
}

function check(isValid: boolean, message: string): asserts isValid {
  if (!isValid) throw new UsageError(message);
}
