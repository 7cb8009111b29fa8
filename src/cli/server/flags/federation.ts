/** Reads `--standby-of`, and the flags that begin with `--federation` or `--witness`. */
import { existsSync } from "node:fs";
import { readPasswordFile } from "../../../base/node/text-file.ts";
import { loginProblem } from "../../../base/secrets.ts";
import type { MemberConfig } from "../../../replica/config.ts";
import type { Settings } from "./settings.ts";

const CLIENT_URL = /^(?:https?:\/\/[^/\t-\r ]+\/?|unixs?:.+)$/u;
const FILES = ["password-file", "cert-file", "key-file", "trusted-ca-file"] as const;
/** Each of these is useless without the other. */
const PAIRS = [
  ["user", "password-file"],
  ["cert-file", "key-file"],
] as const;

/** What is wrong with these flags, or null. */
export function checkFederation(settings: Settings): string | null {
  for (const flag of ["standby-of", "federation-advertise-urls"]) {
    const login = loginProblem(`--${flag}`, settings.list(flag).join());
    if (login !== null) return `${login}; use --federation-user`;
    const bad = settings.list(flag).find((url) => !CLIENT_URL.test(url));
    if (bad !== undefined) return `--${flag}: "${bad}" is not a URL such as https://host:2379`;
  }
  for (const prefix of ["federation", "witness"]) {
    const text = (name: string): string => settings.text(`${prefix}-${name}`);
    const half = PAIRS.find(([a, b]) => (text(a) === "") !== (text(b) === ""));
    if (half !== undefined) return `give both --${prefix}-${half[0]} and --${prefix}-${half[1]}`;
    const missing = FILES.find((name) => text(name) !== "" && !existsSync(text(name)));
    if (missing !== undefined) return `--${prefix}-${missing}: ${text(missing)} does not exist`;
  }
  const primary = settings.list("standby-of");
  const hasTls = ["cert-file", "trusted-ca-file"].some((name) =>
    settings.text(`federation-${name}`),
  );
  if (hasTls && primary.length > 0 && primary.every((url) => url.startsWith("http://")))
    return "the federation's certificates do not apply to --standby-of; use https, or remove them";
  // Only the federation's password shows that a witness's URL comes from an operator.
  if (settings.text("witness-user") !== "" && settings.text("federation-user") === "") {
    return (
      "--witness-user needs --federation-user, or any client of a wiped cluster could obtain the " +
      "witness's password; give both, or use --witness-cert-file instead"
    );
  }
  return null;
}

/** The federation's part of the configuration. Files are read when they are needed. */
export function federationConfig(settings: Settings): MemberConfig["federation"] {
  const credentials = (prefix: string) => ({
    user: settings.text(`${prefix}-user`),
    ...passwordOf(settings.text(`${prefix}-password-file`)),
    certFile: settings.text(`${prefix}-cert-file`),
    keyFile: settings.text(`${prefix}-key-file`),
    trustedCaFile: settings.text(`${prefix}-trusted-ca-file`),
  });
  return {
    standbyOf: settings.list("standby-of"),
    name: settings.text("federation-name"),
    advertiseUrls: settings.list("federation-advertise-urls"),
    credentials: credentials("federation"),
    witnessCredentials: credentials("witness"),
  };
}

function passwordOf(file: string): { readPassword?: () => string } {
  return file === "" ? {} : { readPassword: () => readPasswordFile(file) };
}
