// The client's options from etcdctl's variables.

import { type Parsed, parseBool, parseFlagDurationMs } from "../base/go/go-number.ts";
import { readPasswordFile } from "../base/node/text-file.ts";
import { toByteString, undecodedProblem } from "../base/text.ts";
import { ADDRESS_OPTIONS } from "./address-options.ts";
import type { ClientOptions } from "./client-options.ts";
import { folderSettings } from "./node-folder.ts";

/** Environment variables by name. */
export type Environment = Readonly<Record<string, string | undefined>>;

/** See `Client.fromEnv`. */
export function optionsFromEnv(own: ClientOptions, env: Environment = process.env): ClientOptions {
  const variables = new Variables(withFolder(env));
  const hasAddress = "url" in own || "endpoints" in own || "clusters" in own;
  const hasLogin = (own.auth ?? own.token) !== undefined || String(own.url).includes("@");
  const connectTimeoutMs = variables.parsed("DIAL_TIMEOUT", parseFlagDurationMs);
  const timeoutMs = variables.parsed("COMMAND_TIMEOUT", parseFlagDurationMs);
  return {
    ...(hasAddress ? {} : addressOf(variables)),
    ...(hasLogin ? {} : loginOf(variables)),
    ...(connectTimeoutMs ? { connectTimeoutMs } : {}),
    ...(timeoutMs ? { timeoutMs } : {}),
    ...definedOf(own),
    ...tlsOf(variables, own.tls),
  };
}

/** Adds the variables that `ETCDCTL_FOLDER` stands for. */
function withFolder(env: Environment): Environment {
  const given = new Variables(env);
  const dir = given.text("FOLDER");
  if (dir === "") return env;
  const settings = folderSettings(dir, (flag) => given.text(flag.toUpperCase()) !== "");
  return {
    ...env,
    ETCDCTL_ENDPOINTS: env["ETCDCTL_ENDPOINTS"] ?? settings.endpoints,
    ETCDCTL_CACERT: settings.cacert,
    ETCDCTL_CERT: settings.cert,
    ETCDCTL_KEY: settings.key,
  };
}

/** An undefined address stays, because it is an error. */
function definedOf<T extends object>(options: T): T {
  const given = Object.entries(options).filter(
    ([name, value]) => value !== undefined || ADDRESS_OPTIONS.some((each) => each === name),
  );
  return Object.fromEntries(given) as T;
}

/** The variables `ETCDCTL_NAME`. As in etcdctl, an empty one counts as unset. */
class Variables {
  readonly env: Environment;

  constructor(env: Environment) {
    this.env = env;
  }

  text(name: string): string {
    const text = this.env[`ETCDCTL_${name}`] ?? "";
    const problem = undecodedProblem(`ETCDCTL_${name}`, text);
    if (problem !== null) throw new RangeError(problem);
    return text;
  }

  parsed<T>(name: string, parse: (bytes: string, quoted: string) => Parsed<T>): T | undefined {
    const text = this.text(name);
    if (text === "") return undefined;
    const parsed = parse(toByteString(text), JSON.stringify(text));
    if ("error" in parsed) throw new RangeError(`ETCDCTL_${name}: ${parsed.error}`);
    return parsed.value;
  }
}

function addressOf(variables: Variables): ClientOptions {
  if (variables.text("DISCOVERY_SRV") !== "") {
    throw new RangeError("the client cannot use ETCDCTL_DISCOVERY_SRV; use ETCDCTL_ENDPOINTS");
  }
  if (variables.env["ETCDCTL_ENDPOINTS"] === undefined) return {};
  const endpoints = variables.text("ENDPOINTS");
  if (endpoints === "") throw new RangeError("ETCDCTL_ENDPOINTS is empty; set it, or remove it");
  return { endpoints };
}

function loginOf(variables: Variables): ClientOptions {
  const token = variables.text("AUTH_JWT_TOKEN");
  if (token !== "") return { token };
  const user = variables.text("USER");
  if (user === "") return {};
  const file = variables.text("PASSWORD_FILE");
  const password = file === "" ? variables.text("PASSWORD") : readPasswordFile(file);
  if (password !== "") return { auth: { username: user, password } };
  const login = /^([^:]*):(.+)$/s.exec(user);
  if (login !== null) return { auth: { username: login[1]!, password: login[2]! } };
  throw new RangeError("ETCDCTL_USER needs ETCDCTL_PASSWORD or ETCDCTL_PASSWORD_FILE");
}

function tlsOf(variables: Variables, own: ClientOptions["tls"]): ClientOptions {
  const hasCa = (own?.ca ?? own?.caFile) !== undefined;
  const caFile = hasCa ? "" : variables.text("CACERT");
  const certFile = own?.cert === undefined ? variables.text("CERT") : "";
  const keyFile = own?.key === undefined ? variables.text("KEY") : "";
  const skips = variables.parsed("INSECURE_SKIP_TLS_VERIFY", parseBool) === true;
  const tls = {
    ...(caFile === "" ? {} : { caFile }),
    ...(certFile === "" ? {} : { certFile }),
    ...(keyFile === "" ? {} : { keyFile }),
    ...(skips && !hasCa ? { insecureSkipVerify: true } : {}),
    ...definedOf(own ?? {}),
  };
  const isPlainAllowed = variables.parsed("INSECURE_TRANSPORT", parseBool) ?? true;
  return Object.keys(tls).length === 0 && isPlainAllowed ? {} : { tls };
}
