// The HTTP client of the v2 commands. Arguments and results are byte strings.

import { readFileSync } from "node:fs";
import type { TlsOptions } from "../../../client/index.ts";
import { type HttpAnswer, sendHttp } from "../../../programs/common/http-client.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { areAllPlain, unusedTlsProblem } from "../../../client/transport/endpoint.ts";
import { emptyText } from "../../common/empty-arguments.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { fromByteString, toByteString, trimAscii } from "../../../base/text.ts";
import { discoveredEndpoints } from "../discovery.ts";
import type { Invocation } from "../io.ts";

/** The exit codes of `etcdctl` in v2 mode. */
export const V2Exit = { badArgs: 1, badConnection: 2, serverError: 4, unhealthy: 5 } as const;

const ENDPOINTS = "http://127.0.0.1:2379,http://127.0.0.1:4001";
const NOT_ENABLED = "start the members with --enable-v2, or use the address of `skein v2-proxy`";

/** Declares a flag. `names` is the long name, or `long,short`. */
export function flag(names: string, type: FlagSpec["type"], usage: string, given = ""): FlagSpec {
  const [name, short] = names.split(",");
  const fallback = given || { bool: "false", int: "0" }[type as string] || "";
  return { name: name!, type, usage, fallback, ...(short === undefined ? {} : { short }) };
}

/** The flags of every command. */
export const GLOBAL_FLAGS: readonly FlagSpec[] = [
  flag("endpoints", "string", `comma-separated URLs of the cluster (default ${ENDPOINTS})`),
  flag("endpoint", "string", "older name of --endpoints"),
  flag("peers,C", "string", "older name of --endpoints"),
  flag("no-sync", "bool", "use only the given endpoints, not the client URLs of the members"),
  flag("discovery-srv,D", "string", "domain whose SRV records name the endpoints"),
  flag("discovery-srv-name", "string", "suffix of the service name in the SRV records"),
  flag("insecure-discovery", "bool", "accept SRV records of endpoints without TLS"),
  flag("ca-file", "string", "file with the CA certificates that verify the cluster"),
  flag("cert-file", "string", "file with the client certificate"),
  flag("key-file", "string", "file with the key of --cert-file"),
  flag("username,u", "string", "name[:password]; asks for the password if it is missing"),
  flag("output,o", "string", "output format: simple, extended or json", "simple"),
  flag("timeout", "duration", "time limit for the start of each response", "2s"),
  flag("total-timeout", "duration", "time limit of a request, except a watch", "5s"),
  flag("debug", "bool", "print a curl command for each request"),
];

const FROM_ENVIRONMENT = /^(endpoints?|peers|.*discovery.*|.*-file|username)$/;

/** Parameters that are false, 0, empty or undefined are left out. */
export type Parameters = Readonly<Record<string, string | boolean | bigint | undefined>>;

/** A request; `path` begins with a slash and is not escaped. */
export interface Call {
  readonly method: string;
  readonly path: string;
  readonly query?: Parameters;
  readonly form?: Parameters;
  readonly json?: object;
}

/** A complete response. */
export interface Answer {
  readonly status: number;
  readonly index: string;
  readonly body: string;
}

/** Ends the command with the error line of `etcdctl` in v2 mode, which has two spaces. */
export function failure(exitCode: number, message: string): ToolError {
  return new ToolError(exitCode, ` ${message}`);
}

function escape(bytes: string, unsafe = /[^\w.~-]/g): string {
  return bytes.replace(unsafe, (sign) => `%${sign.charCodeAt(0).toString(16).padStart(2, "0")}`);
}

function encode(parameters: Parameters = {}): string {
  const given = Object.entries(parameters).filter(([, value]) => Boolean(value));
  return given.map(([name, value]) => `${name}=${escape(String(value))}`).join("&");
}

/** The endpoints and credentials of one command. */
export class Api {
  readonly #invocation: Invocation;
  #endpoints: readonly string[] = [];
  #tls: TlsOptions = {};
  #authorization: Record<string, string> = {};

  private constructor(invocation: Invocation) {
    this.#invocation = invocation;
  }

  /** Reads the flags and, unless `--no-sync` is set, the client URLs of the members. */
  static async open(invocation: Invocation, syncs = true): Promise<Api> {
    const { flags, io } = invocation;
    applyEnvironment(flags, io.env);
    const api = new Api(invocation);
    const discovered = await discoveredEndpoints(flags, io);
    const given = flags.text("endpoints") || flags.text("endpoint") || flags.text("peers");
    const endpoints = discovered.length > 0 ? discovered : (given || ENDPOINTS).split(",");
    if (endpoints.includes(""))
      throw new ToolError(Exit.error, emptyText("an element of --endpoints"));
    api.#endpoints = endpoints.map((each) => (each.includes("://") ? each : `http://${each}`));
    api.#tls = tlsOptions(flags);
    const hasFiles = flags.text("ca-file") !== "" || flags.text("cert-file") !== "";
    const problem = hasFiles ? unusedTlsProblem(api.#endpoints, api.#tls) : null;
    if (problem !== null) throw failure(V2Exit.badArgs, problem);
    let login = flags.text("username");
    if (login !== "") {
      if (!login.includes(":")) login += `:${await io.promptSecret("Password: ")}`;
      api.#authorization = { authorization: `Basic ${btoa(login)}` };
    }
    if (syncs && !flags.flag("no-sync")) await api.#sync();
    return api;
  }

  async #sync(): Promise<void> {
    const { status, body } = await this.call({ method: "GET", path: "/v2/members" });
    if (status !== 200) return;
    const { members } = parse<{ members?: { clientURLs: string[] }[] }>(body);
    // The given endpoints come first: one of them has just answered.
    const urls = members?.flatMap((member) => member.clientURLs) ?? [];
    // A user who has named only TLS endpoints does not expect a fallback without TLS.
    const allowsPlain = this.#endpoints.some((url) => areAllPlain([url]));
    const usable = urls.filter((url) => allowsPlain || !areAllPlain([url]));
    this.#endpoints = [...new Set([...this.#endpoints, ...usable])];
  }

  /**
   * Tries the endpoints in turn. A write goes to the next one only if it was not sent.
   * @throws ToolError if none answers.
   */
  async call(call: Call): Promise<Answer> {
    const errors: string[] = [];
    for (const endpoint of this.#endpoints) {
      const progress = { isConnected: false };
      try {
        const answer = await this.callAt(endpoint, call, progress);
        if (answer.body.startsWith("404 page not found")) {
          errors.push(`${endpoint} does not serve the v2 API: ${NOT_ENABLED}`);
          continue;
        }
        this.#endpoints = [...new Set([endpoint, ...this.#endpoints])];
        return answer;
      } catch (error) {
        errors.push(`${endpoint}: ${toByteString((error as Error).message)}`);
        if (progress.isConnected && call.method !== "GET") {
          throw failure(V2Exit.serverError, `${errors.at(-1)}; the change may have been made`);
        }
      }
    }
    const details = errors.map((text, at) => `\nerror #${at}: ${text}`).join("");
    const message = `client: etcd cluster is unavailable or misconfigured${details}`;
    throw failure(V2Exit.badConnection, message);
  }

  /** One attempt. A watch that is cut off resolves with an empty body. Rejects with any Error. */
  async callAt(endpoint: string, call: Call, progress = { isConnected: false }): Promise<Answer> {
    const { flags, io } = this.#invocation;
    const query = encode(call.query);
    const path = escape(call.path, /[^\w.~/-]/g) + (query === "" ? "" : `?${query}`);
    const url = endpoint.replace(/\/$/, "") + path;
    const body = call.json === undefined ? encode(call.form) : JSON.stringify(call.json);
    const type = call.json === undefined ? "x-www-form-urlencoded" : "json";
    const headers = { ...this.#authorization, "content-type": `application/${type}` };
    if (flags.flag("debug")) {
      io.err(`cURL Command: curl -X ${call.method} '${url}'${body && ` -d '${body}'`}\n`);
    }
    const isWatch = call.query?.["wait"] === true;
    const abort = new AbortController();
    const limit = (name: string): NodeJS.Timeout | undefined => {
      const expire = (): void => abort.abort(new Error(`no response within --${name}`));
      const limitMs = flags.durationMs(name);
      return limitMs > 0 ? setTimeout(expire, limitMs).unref() : undefined;
    };
    const headTimer = limit("timeout");
    if (!isWatch) limit("total-timeout");
    let head: HttpAnswer | undefined;
    const answer = await sendHttp(new URL(url), {
      method: call.method,
      headers,
      body,
      tls: this.#tls,
      signal: abort.signal,
      onConnect: () => (progress.isConnected = true),
      onHead: (received) => {
        clearTimeout(headTimer);
        head = received;
      },
    }).catch((error: unknown) => {
      if (isWatch && head !== undefined) return head;
      throw abort.signal.reason ?? error;
    });
    const index = String(answer.headers["x-etcd-index"] ?? "0");
    return { status: answer.status, index, body: String(answer.body) };
  }
}

/** Parses the body of a response. Its strings become byte strings. @throws ToolError */
export function parse<T>(body: string): T {
  try {
    const toBytes = (_: string, value: unknown): unknown =>
      typeof value === "string" ? toByteString(value) : value;
    return JSON.parse(body, toBytes) as T;
  } catch {
    const shown = toByteString(trimAscii(body).split("\n")[0]!);
    throw failure(V2Exit.serverError, `client: response is invalid json: ${shown}`);
  }
}

function applyEnvironment(flags: FlagSet, env: Invocation["io"]["env"]): void {
  for (const { name, type } of GLOBAL_FLAGS) {
    const value = env[`ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`];
    if (!value || flags.changed(name) || !FROM_ENVIRONMENT.test(name)) continue;
    // For etcdctl any value means true, even "false".
    const problem = flags.set(name, type === "bool" ? String(!/^(0|false)$/iu.test(value)) : value);
    if (problem !== null) throw failure(V2Exit.badArgs, problem);
  }
}

function tlsOptions(flags: FlagSet): TlsOptions {
  const read = (name: string, option: "ca" | "cert" | "key"): TlsOptions => {
    try {
      const path = fromByteString(flags.text(name));
      return path === "" ? {} : { [option]: readFileSync(path, "utf8") };
    } catch (error) {
      throw failure(V2Exit.badArgs, toByteString(`--${name}: ${(error as Error).message}`));
    }
  };
  // DNS is not trusted, so a discovered server must have a certificate for the domain itself.
  const domain = flags.flag("insecure-discovery") ? "" : flags.text("discovery-srv");
  const files = {
    ...read("ca-file", "ca"),
    ...read("cert-file", "cert"),
    ...read("key-file", "key"),
  };
  return domain === "" ? files : { ...files, serverName: domain };
}
