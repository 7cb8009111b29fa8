/** Reads `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost`. */
import {
  type AuthTokenConfig,
  DEFAULT_BCRYPT_COST,
  DEFAULT_TOKEN_TTL_MS,
  type MemberConfig,
} from "../../../replica/config.ts";
import { type Parsed, parseFlagDurationMs } from "../../../base/go/go-number.ts";
import type { Note } from "./note.ts";
import type { Settings } from "./settings.ts";

/** The range that the bcrypt format allows. */
const BCRYPT_COST_MIN = 4;
const BCRYPT_COST_MAX = 31;
const JWT_OPTIONS: ReadonlySet<string> = new Set(["sign-method", "priv-key", "pub-key", "ttl"]);
const SIGN_METHOD = /^(?:[HRPE]S(?:256|384|512)|EdDSA)$/u;

/** The auth part of the configuration. */
export type AuthSettings = Pick<MemberConfig, "authToken" | "bcryptCost">;

/** Returns the settings or what is wrong with them, and appends warnings to `notes`. */
export function authSettings(settings: Settings, notes: Note[]): Parsed<AuthSettings> {
  const authToken = tokenConfig(settings, notes);
  if (typeof authToken === "string") {
    return { error: `auth: invalid auth options: --auth-token: ${authToken}` };
  }
  const cost = settings.number("bcrypt-cost");
  const isValid = cost >= BCRYPT_COST_MIN && cost <= BCRYPT_COST_MAX;
  if (!isValid) {
    const message = "use default bcrypt cost instead of the invalid given cost";
    const fields = { "min-cost": BCRYPT_COST_MIN, "max-cost": BCRYPT_COST_MAX, "given-cost": cost };
    notes.push({ level: "warn", message, fields });
  }
  return { value: { authToken, bcryptCost: isValid ? cost : DEFAULT_BCRYPT_COST } };
}

function tokenConfig(settings: Settings, notes: Note[]): AuthTokenConfig | string {
  const [kind, ...pairs] = settings.text("auth-token").split(",");
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const [name, value, ...rest] = pair.split("=");
    if (value === undefined || rest.length > 0) return `write "${pair}" as name=value`;
    if (options.has(name)) return `give ${name} only once`;
    options.set(name, value);
  }
  if (kind === "") return { kind: "none" };
  if (kind === "jwt") return jwtConfig(options, notes);
  if (kind !== "simple") return `use simple or jwt instead of "${kind}"`;
  return { kind, ttlMs: settings.number("auth-token-ttl") * 1000 || DEFAULT_TOKEN_TTL_MS };
}

function jwtConfig(options: ReadonlyMap<string, string>, notes: Note[]): AuthTokenConfig | string {
  const keys = [...options.keys()].filter((name) => !JWT_OPTIONS.has(name));
  if (keys.length > 0)
    notes.push({ level: "warn", message: "unknown JWT options", fields: { keys } });
  const signMethod = options.get("sign-method") ?? "";
  if (!SIGN_METHOD.test(signMethod)) {
    return "set sign-method to EdDSA, or to HS, RS, PS or ES followed by 256, 384 or 512";
  }
  const text = options.get("ttl") ?? "";
  const ttl =
    text === "" ? { value: DEFAULT_TOKEN_TTL_MS } : parseFlagDurationMs(text, `"${text}"`);
  if ("error" in ttl) return `${ttl.error}; write ttl like 5m`;
  return {
    kind: "jwt",
    signMethod,
    privateKeyFile: options.get("priv-key") ?? "",
    publicKeyFile: options.get("pub-key") ?? "",
    ttlMs: ttl.value,
  };
}
