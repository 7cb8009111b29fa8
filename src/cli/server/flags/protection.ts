// Refuses a setting that restricts access or encrypts, wherever etcd would start without applying
// it. A setting is not refused if another one gives the same protection.

import type { TlsRole } from "../../../platform/tls.ts";
import { isSecure } from "../../../replica/config.ts";
import { nearest } from "../../common/nearest.ts";
import type { FlagSyntax } from "../flag-table/flag-spec.ts";
import { envName, SETTINGS } from "../flag-table/flag-table.ts";
import { unreadVariables } from "./bitnami.ts";
import type { Environment } from "./environment.ts";
import type { YamlFile, YamlValue } from "./go-yaml.ts";
import { Settings } from "./settings.ts";
import { parseValue, type Value } from "./values.ts";

/** The settings of a role that encrypt its connections, and those that restrict who may connect. */
function tlsSettingsOf(role: TlsRole) {
  const prefix = role === "peer" ? "peer-" : "";
  return {
    cert: `${prefix}cert-file`,
    auto: `${prefix}auto-tls`,
    ca: `${prefix}trusted-ca-file`,
    auth: `${prefix}client-cert-auth`,
    crl: `${role}-crl-file`,
    names: [`${role}-cert-allowed-cn`, `${role}-cert-allowed-hostname`],
  };
}

/** Each protection, followed by the settings that can take its place. */
const PROTECTIONS: readonly (readonly [name: string, ...substitutes: string[]])[] = [
  ["encryption-key-file", "encryption-key-command"],
  ["encryption-key-command", "encryption-key-file"],
  ...(["client", "peer"] as const).flatMap((role) => {
    const { cert, auto, ca, auth, crl, names } = tlsSettingsOf(role);
    // A CA file alone makes certificates mandatory.
    const replaceable = [[auth, ca] as const, [auto, cert] as const];
    return [...replaceable, ...[ca, cert, crl, ...names].map((name) => [name] as const)];
  }),
  ["host-whitelist"],
  ["federation-trusted-ca-file"],
  ["witness-trusted-ca-file"],
  ["tls-min-version"],
  ["cipher-suites"],
];

/** These do no harm to a member without TLS. */
const TLS_TUNING = /^(tls-min-version|cipher-suites)$/u;

function hasTls(settings: Settings): boolean {
  const urls = [...settings.urls("listen-client-urls"), ...settings.urls("listen-peer-urls")];
  return urls.some(isSecure);
}

function isBlank(value: unknown): boolean {
  // An empty list flag has one empty item.
  return [value].flat().every((item) => item === null || item === "");
}

/** An empty value turns a setting off, even if its default is not empty. */
function isOn(settings: Settings, name: string): boolean {
  return settings.isChanged(name) && !isBlank(settings.value(name));
}

/** True if `name` is a protection, and `settings` have neither it nor a substitute. */
function lacks(settings: Settings, name: string): boolean {
  if (TLS_TUNING.test(name) && !hasTls(settings)) return false;
  const equivalents = PROTECTIONS.find(([first]) => first === name);
  return equivalents !== undefined && !equivalents.some((each) => isOn(settings, each));
}

/** Why a flag or a variable must not be ignored next to the file of `settings`, or null. */
export function protectionOutsideFile(
  settings: Settings,
  onLine: ReadonlyMap<string, Value>,
  env: Environment,
): string | null {
  for (const flag of SETTINGS.filter(({ name }) => lacks(settings, name))) {
    const { name, fileKey } = flag;
    const text = env[envName(name)] ?? "";
    const parsed = parseValue(flag, text);
    const isInEnv =
      text !== "" && ("error" in parsed || isOn(settings.with(name, parsed.value), name));
    // An empty encryption key comes from an unset variable, and does not mean "off".
    const isOnLine = name.startsWith("encryption")
      ? onLine.has(name)
      : isOn(new Settings(onLine), name);
    if (!isInEnv && !isOnLine) continue;
    return (
      `${isInEnv ? envName(name) : `--${name}`} is ignored when a configuration file is used, so ` +
      `its protection would be missing. Set ${fileKey!.join(".")} in ${settings.file}`
    );
  }
  return null;
}

/** A key counts as a misspelt name if at most this share of its letters differs. */
const MISSPELT_SHARE_MAX = 0.2;
/** Longer than any name. It bounds the time of a comparison. */
const KEY_LENGTH_MAX = 64;

/** The setting that the key at `path`, which is in lower case, is or probably stands for. */
function settingMeantBy(path: string): FlagSyntax | undefined {
  const leaf = path.slice(path.lastIndexOf(".") + 1).slice(0, KEY_LENGTH_MAX);
  // etcd 3.3 and older also called the CA file `ca-file`.
  const name = leaf.replaceAll("_", "-").replace(/^etcd-/u, "");
  const key = name.replace(/^(?:(peer-)|client-)?ca-file$/u, "$1trusted-ca-file");
  // The blocks of both roles have the same keys, so the path must decide between them.
  const otherBlock = path.includes("peer") ? /^client(-transport|TLS)/u : /^peer(-transport|TLS)/iu;
  const bySpelling = new Map<string, FlagSyntax>();
  for (const flag of SETTINGS) {
    if (flag.fileKey === null || otherBlock.test(flag.fileKey[0]!)) continue;
    bySpelling.set(flag.name, flag).set(flag.fileKey.at(-1)!.toLowerCase(), flag);
  }
  if (bySpelling.has(key)) return bySpelling.get(key);
  return bySpelling.get(nearest(key, [...bySpelling.keys()], MISSPELT_SHARE_MAX) ?? "");
}

function asksForNothing({ defaultText }: FlagSyntax, value: YamlValue): boolean {
  if (isBlank(value)) return true;
  return typeof value !== "object" && String(value).toLowerCase() === defaultText.toLowerCase();
}

/** Why a variable that is no setting must not stay without effect, or null. */
export function misspeltProtection(settings: Settings, env: Environment): string | null {
  const listens = (role: TlsRole): boolean => settings.urls(`listen-${role}-urls`).some(isSecure);
  for (const [variable, text = ""] of Object.entries(unreadVariables(env))) {
    const flag = variable.startsWith("ETCD_") ? settingMeantBy(variable.toLowerCase()) : undefined;
    if (flag === undefined || envName(flag.name) === variable) continue;
    if (!lacks(settings, flag.name) || asksForNothing(flag, text)) continue;
    // A path, as in ETCD_CLIENT_CERT_PATH, is not meant for a switch.
    if (/[./]/u.test(text) && "error" in parseValue(flag, text)) continue;
    // Without TLS on that port, such a variable is likely to be meant for a client.
    const isPeer = flag.name.startsWith("peer-");
    if (!flag.name.startsWith("encryption") && !listens(isPeer ? "peer" : "client")) continue;
    const remedy = `Set ${envName(flag.name)} instead, or unset it`;
    return `${variable} is unknown, so its protection would be missing. ${remedy}`;
  }
  return null;
}

/** Why a key that is `written` in the file of `settings` must not stay without effect, or null. */
export function misplacedProtection(
  settings: Settings,
  written: YamlFile["written"],
): string | null {
  for (const [path, value] of written) {
    const flag = value instanceof Map ? undefined : settingMeantBy(path);
    if (flag === undefined || !lacks(settings, flag.name)) continue;
    if (asksForNothing(flag, value)) continue;
    const [first, inner] = flag.fileKey!;
    const remedy = inner === undefined ? `${first} at the top level` : `${inner} below ${first}`;
    return (
      `${settings.file}: ${path} is misplaced, misspelt or repeated, so its protection would be ` +
      `missing. Write ${remedy}, once`
    );
  }
  return null;
}

/** Why the TLS settings would protect less than they say, or null. */
export function idleProtection(settings: Settings): string | null {
  return idleTls(settings, "client") ?? idleTls(settings, "peer");
}

function idleTls(settings: Settings, role: TlsRole): string | null {
  const { cert, auto, ca, auth, crl, names } = tlsSettingsOf(role);
  const firstOn = (...all: string[]) => all.find((name) => isOn(settings, name));
  const hasSecureUrl = (flag: string): boolean => settings.urls(flag).some(isSecure);
  const listen = `listen-${role}-urls`;
  if (!hasSecureUrl(listen) && !(role === "client" && hasSecureUrl("listen-client-http-urls"))) {
    // The other settings are used to dial peers, or for the metrics URLs.
    const hasOtherUse = role === "peer" || hasSecureUrl("listen-metrics-urls");
    const idle = hasOtherUse
      ? firstOn(auth, ...names)
      : firstOn(auth, ca, crl, ...names, cert, auto);
    // A member with the default peer URL has no peers to admit.
    if (idle !== undefined && (role === "client" || settings.isChanged(listen))) {
      const remedy = `Use an https URL, or remove --${idle}`;
      return `--${idle} would protect nothing, because no URL in --${listen} has TLS. ${remedy}`;
    }
    if (role === "peer") return null;
  }
  const check = firstOn(auth, ca, crl, ...names);
  if (check === undefined) return null;
  if (isOn(settings, auto) && !isOn(settings, cert)) {
    const remedy = `Replace it with --${cert} and its key, or remove --${check}`;
    return `--${auto} turns off --${check}, so anyone could connect. ${remedy}`;
  }
  if (isOn(settings, ca)) return null;
  const risk = check === auth ? "every CA of the system would be trusted" : "anyone could connect";
  return `--${check} needs --${ca}, or ${risk}. Name the CA that issues ${role} certificates`;
}
