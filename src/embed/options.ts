// Turns the options of an embedded member into a configuration. They become a command line, so
// that they get the same defaults and checks as the server's flags.

import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { findFlag } from "../cli/server/flag-table/flag-table.ts";
import { interpret, type Surroundings } from "../cli/server/flags/interpret.ts";
import type { Note } from "../cli/server/flags/note.ts";
import type { LogFields, LogLevel } from "../platform/logger.ts";
import { absolutePath } from "../platform/node/system.ts";
import type { MemberConfig } from "../replica/config.ts";

/** The value of a server flag. Durations and sizes are text with a unit: `"5m"`, `"512MiB"`. */
export type FlagValue = string | number | boolean | readonly string[];

/** One line of a member's log. */
export interface LogEntry {
  readonly level: LogLevel;
  readonly message: string;
  readonly fields: LogFields;
}

/** How to run a member inside this process. Either `dataDir` or `inMemory` is required. */
export interface MemberOptions {
  /** The directory for the member's files. It is created if it is missing. */
  readonly dataDir?: string;
  /** Keeps all data in memory instead of in `dataDir`. The data is lost when the member closes. */
  readonly inMemory?: boolean;
  /** The member's name, which must be unique in the cluster. Default: `default`. */
  readonly name?: string;
  /**
   * Where to listen for clients, such as `["http://127.0.0.1:2379"]`. Port 0 selects a free port.
   * By default the member has no listener, and only `client()` reaches it.
   */
  readonly listenClientUrls?: readonly string[];
  /** The client URLs in the member list. Default: `listenClientUrls`, unless those are 0.0.0.0. */
  readonly advertiseClientUrls?: readonly string[];
  /** Where to listen for other members. By default the member has no such listener. */
  readonly listenPeerUrls?: readonly string[];
  /**
   * Where other members reach this one. Default: this member's URL in `initialCluster`, or else
   * `listenPeerUrls`.
   */
  readonly initialAdvertisePeerUrls?: readonly string[];
  /** The peer URL of each member, by name. Default: this member alone. */
  readonly initialCluster?: Readonly<Record<string, string>>;
  /** `existing` joins a running cluster to which this member was added. Default: `new`. */
  readonly initialClusterState?: "new" | "existing";
  /** Any other flag of the server, by name: `{ "auto-compaction-retention": "1h" }`. */
  readonly flags?: Readonly<Record<string, FlagValue>>;
  /** Receives the log from the level `flags["log-level"]` up. By default nothing is logged. */
  readonly onLog?: (entry: LogEntry) => void;
  /** Aborts the start, which otherwise waits for a quorum indefinitely. No effect afterwards. */
  readonly signal?: AbortSignal;
}

/** Options that have passed all checks. */
export interface CheckedOptions {
  readonly config: MemberConfig;
  readonly logLevel: string;
  /** Warnings about the options, for the log. */
  readonly notes: readonly Note[];
}

type Check = readonly [expected: string, isValid: (value: unknown) => boolean];

const isText = (value: unknown): boolean => typeof value === "string" && value !== "";
const isTexts = (value: unknown): boolean => Array.isArray(value) && value.every(isText);
const isRecord = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !Array.isArray(value);
const URLS: Check = ['an array of URLs, such as ["http://127.0.0.1:2379"]', isTexts];

const CHECKS: Readonly<Record<keyof MemberOptions, Check>> = {
  dataDir: ["a path", isText],
  inMemory: ["a boolean", (value) => typeof value === "boolean"],
  name: ["a non-empty string", isText],
  listenClientUrls: URLS,
  advertiseClientUrls: URLS,
  listenPeerUrls: URLS,
  initialAdvertisePeerUrls: URLS,
  initialCluster: [
    'peer URLs by name, such as { a: "http://10.0.0.1:2380" }',
    (value) => isRecord(value) && Object.values(value).every(isText),
  ],
  initialClusterState: ['"new" or "existing"', (value) => value === "new" || value === "existing"],
  flags: ["an object", isRecord],
  onLog: ["a function", (value) => typeof value === "function"],
  signal: ["an AbortSignal", (value) => value instanceof AbortSignal],
};

/** Flags that concern the `skein` program, and not the member that it runs. */
const PROGRAM_FLAGS =
  /^(version|config-file|logger|log-(outputs|format|rotation-config-json)|enable-(log-rotation|v2))$/;

/** The data directory on the disk in memory. */
const MEMORY_DATA_DIR = "/memory";

/**
 * Checks `options`, and fills in the defaults. Environment variables have no effect.
 * @throws TypeError for an unknown option or a value of the wrong type; RangeError for a value
 * that the server would refuse, with the server's message.
 */
export function checkOptions(options: MemberOptions): CheckedOptions {
  checkTypes(options);
  const flags = flagsOf(options);
  const argv = Object.entries(flags).map(([name, value]) => `--${name}=${String(value)}`);
  const outcome = interpret(argv, surroundings(options));
  if (outcome.kind !== "run") {
    throw new RangeError(`startMember: ${"message" in outcome ? outcome.message : outcome.kind}`);
  }
  const { command, file } = outcome.config.encryptionKey;
  // The flags cannot say "no listener": there, an empty list means the default port.
  const config: MemberConfig = {
    ...outcome.config,
    // Unlike the server, the host process may change its working directory.
    dataDir: absolutePath(outcome.config.dataDir),
    walDir: absolutePath(outcome.config.walDir),
    encryptionKey: { command, file: file && absolutePath(file) },
    ...("listen-peer-urls" in flags ? {} : { listenPeerUrls: [] }),
    ...("listen-client-urls" in flags ? {} : { listenClientUrls: [] }),
    ...("listen-client-urls" in flags || "advertise-client-urls" in flags
      ? {}
      : { advertiseClientUrls: [] }),
  };
  if (config.initialCluster.length > 1 && config.listenPeerUrls.length === 0) {
    throw new RangeError("startMember: a member of a cluster needs listenPeerUrls");
  }
  if (options.inMemory === true && (config.clientTls.autoTls || config.peerTls.autoTls)) {
    // The generated private key would be written to `MEMORY_DATA_DIR` on the real disk.
    throw new RangeError("startMember: auto-TLS needs a dataDir; or set cert-file and key-file");
  }
  return { config, logLevel: outcome.log.level, notes: outcome.notes };
}

function checkTypes(options: MemberOptions): void {
  if (!isRecord(options)) {
    throw new TypeError("startMember: pass options, such as { dataDir } or { inMemory: true }");
  }
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(CHECKS, name)) {
      const flag = flagName(name);
      const remedy =
        findFlag(flag) === undefined
          ? `the options are ${Object.keys(CHECKS).join(", ")}`
          : `write flags: { "${flag}": ... }`;
      throw new TypeError(`startMember: unknown option ${name}; ${remedy}`);
    }
    const [expected, isValid] = CHECKS[name as keyof MemberOptions];
    if (value !== undefined && !isValid(value)) {
      throw new TypeError(`startMember: ${name} must be ${expected}`);
    }
  }
  if ((options.dataDir !== undefined) === (options.inMemory === true)) {
    throw new TypeError("startMember: give either dataDir, or inMemory: true");
  }
}

/** All flags that the options stand for. */
function flagsOf(options: MemberOptions): Record<string, FlagValue> {
  const name = options.name ?? "default";
  const ownUrl = options.initialCluster?.[name];
  const peerUrls =
    options.initialAdvertisePeerUrls ?? (ownUrl === undefined ? options.listenPeerUrls : [ownUrl]);
  const members =
    options.initialCluster === undefined
      ? peerUrls?.map((url) => [name, url])
      : Object.entries(options.initialCluster);
  const named: Record<string, FlagValue | undefined> = {
    name,
    dataDir: options.dataDir ?? MEMORY_DATA_DIR,
    listenClientUrls: options.listenClientUrls,
    advertiseClientUrls: options.advertiseClientUrls,
    listenPeerUrls: options.listenPeerUrls,
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: usesDiscovery(options) ? undefined : members?.map((pair) => pair.join("=")),
    initialClusterState: options.initialClusterState,
  };
  // Old WAL files of a member in memory are of no use, and would take 64 MB each.
  const flags: Record<string, FlagValue> = options.inMemory === true ? { "max-wals": 1 } : {};
  for (const [option, value] of Object.entries(named)) {
    if (value !== undefined && String(value) !== "") flags[flagName(option)] = value;
  }
  for (const [flag, value] of Object.entries(options.flags ?? {})) {
    const option = Object.keys(named).find((each) => flagName(each) === flag);
    if (option !== undefined) throw new TypeError(`startMember: set ${flag} with option ${option}`);
    if (PROGRAM_FLAGS.test(flag)) {
      throw new TypeError(`startMember: flag ${flag} is only for the skein program`);
    }
    if (findFlag(flag) === undefined) {
      throw new TypeError(`startMember: unknown flag ${flag}; "skein --help" lists the flags`);
    }
    if (value !== undefined) flags[flag] = value;
  }
  return flags;
}

function usesDiscovery({ flags = {}, initialCluster }: MemberOptions): boolean {
  return initialCluster === undefined && ("discovery-srv" in flags || "discovery-token" in flags);
}

/** `listenClientUrls` becomes `listen-client-urls`. */
function flagName(option: string): string {
  return option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function surroundings({ inMemory }: MemberOptions): Surroundings {
  return {
    env: {},
    readFile: (file) => readFileSync(file, "utf8"),
    hasMember: (dataDir) => inMemory !== true && existsSync(path.join(dataDir, "member")),
  };
}
