import { emptyText } from "../../common/empty-arguments.ts";
import { undecodedProblem } from "../../../base/text.ts";
import type { LogRotation } from "../../../platform/log-file.ts";
import type { MemberConfig } from "../../../replica/config.ts";
import { authVariableOf, BITNAMI_DATA_DIR, bitnamiRefusal } from "./bitnami.ts";
import {
  advertiseClientUrls,
  bootstrapError,
  buildConfig,
  dataDirOf,
  initialCluster,
} from "./build-config.ts";
import { readConfigFile } from "./config-file.ts";
import { withDefaultHost } from "./default-host.ts";
import type { Environment } from "./environment.ts";
import { envName } from "../flag-table/flag-table.ts";
import { readEnvironment } from "./environment.ts";
import { parseCommandLine } from "./go-flags.ts";
import { logOutputs } from "./log-outputs.ts";
import { combineWithFile } from "./member-folder.ts";
import { exposureNotes, ignoredNotes } from "./unsupported.ts";
import type { Note } from "./note.ts";
import { obsoleteNote, translateOldFlags } from "./old-flags.ts";
import {
  idleProtection,
  misplacedProtection,
  misspeltProtection,
  protectionOutsideFile,
} from "./protection.ts";
import { logRotation } from "./rotation.ts";
import { Settings } from "./settings.ts";
import { validate } from "./validate.ts";
import type { Value } from "./values.ts";
import { authSettings } from "./auth-settings.ts";

/** What is needed to read the configuration, besides the command line. */
export interface Surroundings {
  readonly env: Environment;
  /** Reads a file. @throws Error with Go's text. */
  readFile(path: string): string;
  /** True when the data directory already has a member. */
  hasMember(dataDir: string): boolean;
  /** This machine's address on the default route, or null. */
  defaultRouteHost?(): string | null;
}

/** How the program logs. */
export interface LogSettings {
  readonly outputs: readonly string[];
  readonly level: string;
  /** True if no flag chooses the level or the outputs. A terminal then shows only warnings. */
  readonly isDefault?: boolean;
  /** `auto` when not configured: console format under `npm start` on a terminal, otherwise JSON. */
  readonly format: "json" | "console" | "auto";
  /** Null without --enable-log-rotation. */
  readonly rotation?: LogRotation | null;
}

/** What the program has to do after reading its flags. */
export type Interpretation =
  | { readonly kind: "help" }
  | { readonly kind: "version" }
  /** Write a line to standard error, then the usage; exit with 2. */
  | { readonly kind: "usage"; readonly message: string; readonly hint: string | null }
  /** Write a line to standard error, without the logger; exit with 1. */
  | { readonly kind: "plain"; readonly message: string }
  /** A variable conflicts with a flag: write one log line of level fatal; exit with 1. */
  | { readonly kind: "conflict"; readonly variable: string }
  /** The configuration is invalid or not supported: log the reason; exit with 1. */
  | { readonly kind: "invalid"; readonly message: string; readonly notes: readonly Note[] }
  | {
      readonly kind: "run";
      readonly config: MemberConfig;
      readonly enableV2: boolean;
      readonly authRequiredBy: string | undefined;
      /** The name or address that this machine must have, since the member has no data yet. */
      readonly expectedHost?: string;
      /** Null if the flag is not given. The member then has no threads, and may advise them. */
      readonly ioThreads: number | "auto" | null;
      readonly log: LogSettings;
      readonly notes: readonly Note[];
    };

/** Reads the whole configuration of the server, with etcd's order of precedence and of errors. */
export function interpret(argv: readonly string[], around: Surroundings): Interpretation {
  const line = parseCommandLine(argv);
  if (line.kind === "help") return { kind: "help" };
  if (line.kind === "error") return { kind: "usage", message: line.message, hint: line.hint };
  const [word] = line.leftover;
  if (word !== undefined) return invalid(`${JSON.stringify(word)} is not a valid flag`, []);
  if (line.values.get("version") === true) return { kind: "version" };
  const file = (line.values.get("config-file") as string) || around.env["ETCD_CONFIG_FILE"] || "";
  if (file !== "") return fromFile(file, line.values, around);
  return (
    refuseEmpty(line.values) ?? fromFlags(line.values, line.obsolete.map(obsoleteNote), around)
  );
}

function invalid(message: string, notes: readonly Note[]): Interpretation {
  return { kind: "invalid", message, notes };
}

/**
 * The files, keys and addresses that etcd has no flag for. With an empty key file, a new member
 * would store plain text. etcd takes its own flags as unset if they are empty, which pods rely on.
 */
const NEVER_EMPTY =
  /^(encryption-key-.*|audit-log|standby-of|(federation|witness)-.*(file|urls))$/u;

const KEY_SETTINGS = ["encryption-key-file", "encryption-key-command"] as const;

function refuseEmpty(values: ReadonlyMap<string, Value>): Interpretation | null {
  const [name] =
    [...values].find(([each, value]) => NEVER_EMPTY.test(each) && isEmpty(value)) ?? [];
  return name === undefined ? null : invalid(emptyText(`--${name}`), []);
}

function isEmpty(value: Value): boolean {
  return value === "" || (Array.isArray(value) && value.length === 0);
}

function fromFile(
  file: string,
  onLine: ReadonlyMap<string, Value>,
  around: Surroundings,
): Interpretation {
  const undecoded = undecodedProblem("--config-file", file);
  if (undecoded !== null) return invalid(undecoded, []);
  let text: string;
  try {
    text = around.readFile(file);
  } catch (error) {
    return invalid(error instanceof Error ? error.message : String(error), []);
  }
  const read = readConfigFile(text, file);
  if ("error" in read) {
    return read.plain ? { kind: "plain", message: read.error } : invalid(read.error, []);
  }
  const combined = combineWithFile(file, read.values, onLine, around.env);
  if ("error" in combined) return invalid(combined.error, []);
  const settings = new Settings(combined.value, file);
  const others = settings.bool("member-folder")
    ? "environment variables"
    : "other configuration command line flags and environment variables";
  const message = `loaded server configuration, ${others} will be ignored if provided`;
  const note: Note = { level: "info", message, fields: { path: file } };
  const lost =
    protectionOutsideFile(settings, onLine, around.env) ??
    misplacedProtection(settings, read.written);
  if (lost !== null) return invalid(lost, []);
  return refuseEmpty(combined.value) ?? fromSettings(settings, [note, ...read.notes], around);
}

function fromFlags(
  onLine: ReadonlyMap<string, Value>,
  notes: readonly Note[],
  around: Surroundings,
): Interpretation {
  const read = readEnvironment(around.env, new Set(onLine.keys()));
  if ("conflict" in read) return { kind: "conflict", variable: read.conflict };
  if ("error" in read) return invalid(read.error, read.notes);
  const settings = new Settings(new Map([...read.values, ...onLine]));
  // An empty variable is otherwise unset, as in etcd. Here that would mean no encryption.
  const emptyKey = KEY_SETTINGS.map(envName).find((variable) => around.env[variable] === "");
  if (emptyKey !== undefined && !KEY_SETTINGS.some((name) => settings.isSet(name)))
    return invalid(emptyText(emptyKey), read.notes);
  const lost = misspeltProtection(settings, around.env);
  if (lost !== null) return invalid(lost, read.notes);
  return fromSettings(settings, [...notes, ...read.notes], around);
}

function fromSettings(
  written: Settings,
  readingNotes: readonly Note[],
  around: Surroundings,
): Interpretation {
  const early = [...readingNotes];
  const translated = translateOldFlags(written, early);
  if ("error" in translated) return invalid(translated.error, early);
  const given = translated.value;
  const wrong = validate(given) ?? idleProtection(given);
  if (wrong !== null) return invalid(wrong, early);
  const notes = [...early];
  const settings = withDefaultHost(given, () => around.defaultRouteHost?.() ?? null, notes);
  const advertised = advertiseClientUrls(settings);
  if ("error" in advertised) return invalid(advertised.error, early);
  const cluster = initialCluster(settings);
  if ("error" in cluster) return invalid(cluster.error, early);
  const isNew = !around.hasMember(dataDirOf(settings));
  const mismatch = isNew ? bootstrapError(settings, cluster.value) : null;
  if (mismatch !== null) return invalid(mismatch, early);
  const refusal = bitnamiRefusal(around.env, {
    isNewCluster: isNew && settings.text("initial-cluster-state") !== "existing",
    missesBitnamiData:
      isNew && settings.text("data-dir") === "" && around.hasMember(BITNAMI_DATA_DIR),
  });
  if (refusal !== null) return invalid(refusal, early);
  const auth = authSettings(settings, notes);
  if ("error" in auth) return invalid(auth.error, early);
  const chosen = settings.text("log-format") === "console" ? "console" : "json";
  const format = settings.isSet("log-format") ? chosen : "auto";
  const outputs = logOutputs(settings);
  if ("error" in outputs) return invalid(outputs.error, early);
  const rotation = logRotation(settings);
  if ("error" in rotation) return invalid(rotation.error, early);
  const expectedHost = isNew ? settings.text("expected-host") : "";
  return {
    kind: "run",
    ...(expectedHost === "" ? {} : { expectedHost }),
    config: buildConfig(settings, cluster.value, advertised.value, auth.value),
    enableV2: settings.bool("enable-v2"),
    authRequiredBy: authVariableOf(around.env),
    ioThreads: ioThreadsOf(settings),
    log: {
      outputs: outputs.value,
      level: settings.text("log-level").toLowerCase().replace("warning", "warn") || "info",
      isDefault: !settings.isSet("log-level") && !settings.isSet("log-outputs"),
      format,
      rotation: rotation.value,
    },
    notes: [...notes, ...ignoredNotes(settings), ...exposureNotes(settings)],
  };
}

function ioThreadsOf(settings: Settings): number | "auto" | null {
  if (!settings.isSet("io-threads")) return null;
  const text = settings.text("io-threads");
  return text === "auto" ? text : Number(text);
}
