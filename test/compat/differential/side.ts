import { createHash } from "node:crypto";
import type { RunningServer } from "../ctl/servers.ts";
import { parse } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";
import { Gateway } from "./gateway.ts";
import { ROOT_LOGIN } from "./programs/auth.ts";
import { LEASES } from "./programs/values.ts";
import { encode, NOWHERE, print, type Revisions } from "./schema.ts";
import { applyDamage, type CallSpec, CALLS, type Step } from "./steps.ts";
import { CODE_NONE, Wire, type WireAnswer } from "./wire.ts";

/** gRPC's error for bytes that are no message. The rest of its text depends on the library. */
const UNMARSHAL = /^(grpc: error unmarshalling request: |grpc: failed to unmarshal [a-z ]+: ).*$/;
const CODE_UNAVAILABLE = 14;
/** Size of the pieces of a snapshot. */
const SNAPSHOT_PIECE_BYTES = 32 * 1024;
const SHA256_BYTES = 32;
/**
 * A lease with a shorter time to live is revoked as soon as it is granted, so that it does not
 * expire while programs run.
 */
const SHORT_TTL_S = 100n;
/**
 * A linearizable read. A member answers it only when it has everything that was acknowledged
 * before.
 */
const AGREED_READ = encode("Range", { key: Uint8Array.of(0), count_only: true }, NOWHERE);
const LOGIN = encode("User", ROOT_LOGIN, NOWHERE);
/** The tokens of the callers that are not users. */
export const FIXED_TOKENS: ReadonlyMap<string, string> = new Map([
  ["anonymous", ""],
  ["forged", "AAAAAAAAAAAAAAAA.1"],
]);

/** A server's answer to a step. */
export interface Answer extends WireAnswer {
  /** The request as it was sent. */
  readonly request: Uint8Array;
}

/** One member and the connections to it. */
interface Endpoint {
  readonly server: RunningServer;
  readonly wire: Wire;
  /** For calls with several requests. */
  readonly client: RawClient;
  readonly gateway: Gateway;
}

/**
 * One of the two sides that are compared: a single server or a cluster. Keeps the ids that its
 * servers have chosen.
 */
export class Side {
  /** True if its gRPC calls go through `skein grpc-proxy`. */
  readonly isProxied: boolean;
  readonly #endpoints: readonly Endpoint[];
  readonly #names = new Map<bigint, string>();
  /** The last token that a program obtained for each user. */
  readonly #tokens = new Map(FIXED_TOKENS);
  /** Invariant: valid while authentication is enabled, else empty. */
  #rootToken = "";
  #chosen = 0n;
  #elected = 0n;

  private constructor(endpoints: readonly Endpoint[], isProxied: boolean) {
    this.isProxied = isProxied;
    this.#endpoints = endpoints;
  }

  /** Connects to all servers. @throws Error when one of them does not accept connections. */
  static async connect(servers: readonly RunningServer[], proxy?: string): Promise<Side> {
    const endpoints = servers.map(async (server): Promise<Endpoint> => {
      const wire = await Wire.connect(proxy ?? server.endpoint);
      return {
        server,
        wire,
        client: new RawClient(proxy ?? server.endpoint),
        gateway: new Gateway(server.endpoint),
      };
    });
    return new Side(await Promise.all(endpoints), proxy !== undefined);
  }

  /** Number of members. */
  get size(): number {
    return this.#endpoints.length;
  }

  /** The connection to a member. */
  wireOf(member: number): Wire {
    return this.#endpoint(member).wire;
  }

  /** The gateway client of a member. */
  gatewayOf(member: number): Gateway {
    return this.#endpoint(member).gateway;
  }

  /** The token for `Step.caller`; empty when the caller has none. */
  tokenOf(caller: string | undefined): string {
    return caller === undefined ? this.#rootToken : (this.#tokens.get(caller) ?? "");
  }

  /** Waits until a member has everything that any member has acknowledged. */
  async catchUp(member: number): Promise<void> {
    if (this.size === 1) return;
    await this.wireOf(member).call(CALLS.Range.path, AGREED_READ, { token: this.#rootToken });
  }

  /** True when all members still answer. */
  async isAlive(): Promise<boolean> {
    const { path } = CALLS.Status;
    const answers = this.#endpoints.map(({ wire }) => wire.call(path, new Uint8Array(0)));
    return (await Promise.all(answers)).every(isAlive);
  }

  async ask(step: Step, position: Revisions): Promise<Answer> {
    const spec: CallSpec = CALLS[step.call];
    const all = { ...position, chosen: this.#chosen, elected: this.#elected };
    const request = applyDamage(encode(spec.request, step.fields, all), step.damage);
    const endpoint = this.#endpoint(step.member ?? 0);
    const answer = await send(endpoint, step, request, this.tokenOf(step.caller));
    if (spec.changesAuth && answer.code === 0) await this.#renewRootToken(endpoint);
    if (/^User(ChangePassword|Delete)$/.test(step.call) && answer.code === 0) {
      this.#dropJwt(textIn(request, 1));
    }
    if (step.call === "Authenticate" && answer.code === 0) {
      this.#tokens.set(textIn(request, 1), textIn(answer.messages[0]!, 2));
      await this.#catchUpAll();
    }
    if (step.call === "LeaseGrant" && answer.code === 0) {
      await this.#granted(endpoint, request, answer);
    }
    if (step.call === "Campaign" && answer.code === 0) {
      this.#elected = numberIn(parse(answer.messages[0]!).get(2)![0] as Uint8Array, 3);
    }
    return { ...answer, request };
  }

  /** Prints an answer as lines, which are equal for both sides when the answers agree. */
  describe({ call }: Step, answer: Answer): string[] {
    const { code, message, http } = answer;
    const text = message.replace(UNMARSHAL, "$1…");
    const suffix = http === undefined ? "" : `, HTTP ${http}`;
    const status = `code ${code}${text === "" ? "" : ` "${text}"`}${suffix}`;
    if (code !== 0 && answer.messages.length === 0) return [status];
    if (call === "Snapshot") return [status, ...describeSnapshot(answer.messages)];
    const spec: CallSpec = CALLS[call];
    if (call === "LeaseLeases") this.#nameSessions(answer.messages[0]!);
    if (spec.isStream) {
      return [...answer.messages.flatMap((each) => this.print(spec.response, each)), status];
    }
    return [status, ...inOneOrder(call, this.print(spec.response, merged(spec, answer)))];
  }

  /** Prints a message that is part of an answer. */
  print(name: string, bytes: Uint8Array): string[] {
    return print(name, bytes, this.#names);
  }

  async stop(): Promise<void> {
    const stopped = this.#endpoints.map(({ server, wire, client, gateway }) => {
      gateway.close();
      client.close();
      wire.close();
      // The members of a cluster are killed, since an orderly stop would first hand over the
      // leadership.
      return this.size === 1 ? server.stop() : server.kill();
    });
    await Promise.all(stopped);
  }

  /**
   * Names the leases that the server made for sessions of its own. A request about an election gets
   * one when a changed byte has taken its lease away.
   */
  #nameSessions(leases: Uint8Array): void {
    for (const lease of (parse(leases).get(2) ?? []) as Uint8Array[]) {
      const id = numberIn(lease, 1);
      if (!LEASES.includes(id) && !this.#names.has(id)) this.#names.set(id, "lease of a session");
    }
  }

  /** Unlike etcd, Skein ends an administrator's JWT with its password. See auth-matrix.ts. */
  #dropJwt(user: string): void {
    const isJwt = this.#tokens.get(user)?.split(".").length === 3;
    if (isJwt) this.#tokens.set(user, FIXED_TOKENS.get("forged")!);
  }

  async #renewRootToken({ wire }: Endpoint): Promise<void> {
    const { code, messages } = await wire.call(CALLS.Authenticate.path, LOGIN);
    this.#rootToken = code === 0 ? textIn(messages[0]!, 2) : "";
    await this.#catchUpAll();
  }

  /** A member checks tokens against its own state, and a lagging etcd may reject a new one. */
  async #catchUpAll(): Promise<void> {
    await Promise.all(this.#endpoints.map((_, member) => this.catchUp(member)));
  }

  #endpoint(member: number): Endpoint {
    return this.#endpoints[member % this.size]!;
  }

  /**
   * Gives a lease id that the server has chosen a name, which is the same on both sides. Also
   * revokes the lease when it would expire soon.
   */
  async #granted({ wire }: Endpoint, request: Uint8Array, { messages }: WireAnswer): Promise<void> {
    const asked = numberIn(request, 2);
    const id = numberIn(messages[0]!, 2);
    if (asked === 0n && id > 0n && !this.#names.has(id)) {
      this.#names.set(id, `chosen lease ${this.#names.size + 1}`);
      this.#chosen = id;
    }
    if (numberIn(messages[0]!, 3) >= SHORT_TTL_S) return;
    await wire.call(CALLS.LeaseRevoke.path, encode("Lease", { id }, NOWHERE), {
      token: this.#rootToken,
    });
  }
}

function send(
  { wire, client, gateway }: Endpoint,
  step: Step,
  request: Uint8Array,
  token: string,
): Promise<WireAnswer> {
  const { path, isStream }: CallSpec = CALLS[step.call];
  const messages = isStream ? ((parse(request).get(1) ?? []) as Uint8Array[]) : [request];
  if (step.viaGateway) return gateway.call(path, messages, { token });
  if (!isStream) return wire.call(path, request, { token });
  const body = Buffer.concat(messages.map((message) => frame(message)));
  return client.call({ path, body, headers: token === "" ? {} : { token } });
}

function textIn(message: Uint8Array, field: number): string {
  return new TextDecoder().decode(parse(message).get(field)?.[0] as Uint8Array | undefined);
}

/** False when the server no longer answers. */
export function isAlive({ code }: WireAnswer): boolean {
  return code !== CODE_NONE && code !== CODE_UNAVAILABLE;
}

/** True when two answers are equal byte by byte. */
export function isSame(a: Answer, b: Answer): boolean {
  return (
    a.code === b.code &&
    a.http === b.http &&
    a.message === b.message &&
    a.messages.length === b.messages.length &&
    a.messages.every((message, at) => Buffer.compare(message, b.messages[at]!) === 0)
  );
}

/** The store's revision in the header of an answer; undefined when there is none. */
export function revisionOf({ call }: Step, answer: Answer): bigint | undefined {
  const header = parse(merged(CALLS[call], answer)).get(1)?.[0];
  return header instanceof Uint8Array ? (parse(header).get(3)?.[0] as bigint) : undefined;
}

/** The number in a field of a message; 0 when it is missing or the bytes are no message. */
export function numberIn(message: Uint8Array, field: number): bigint {
  try {
    const value = parse(message).get(field)?.at(-1);
    return typeof value === "bigint" ? BigInt.asIntN(64, value) : 0n;
  } catch {
    return 0n;
  }
}

/**
 * Joins the pieces of a RangeStream to one RangeResponse: protobuf merges messages that are
 * concatenated.
 */
function merged({ path }: CallSpec, answer: WireAnswer): Uint8Array {
  if (!path.endsWith("RangeStream")) return answer.messages[0] ?? new Uint8Array(0);
  return Buffer.concat(
    answer.messages.flatMap((piece) => (parse(piece).get(1) ?? []) as Uint8Array[]),
  );
}

/** Sorts what etcd returns in no fixed order: alarms, leases and the keys of a lease. */
function inOneOrder(call: string, lines: string[]): string[] {
  // In a status, alarms are texts that contain one or two blanks.
  if (call === "Status") return lines.map((line) => line.replace(/  (?=alarm)/, " ")).sort();
  if (call === "LeaseTimeToLive") return lines.sort();
  if (call !== "Alarm" && call !== "LeaseLeases") return lines;
  const [header = "", ...others] = lines.join("\n").split(/\n(?=\S)/);
  return [header, ...others.sort()].join("\n").split("\n");
}

/**
 * The databases differ byte by byte, so this only describes whether the snapshot is complete and
 * correct in itself.
 */
function describeSnapshot(pieces: readonly Uint8Array[]): string[] {
  const blobs = pieces.map((piece) => (parse(piece).get(3)?.[0] as Uint8Array) ?? Buffer.alloc(0));
  const versions = new Set(
    pieces.map((piece) => Buffer.from((parse(piece).get(4)?.[0] as Uint8Array) ?? "").toString()),
  );
  const digest = createHash("sha256");
  let left = blobs.reduce((sum, { length }) => sum + length, -SHA256_BYTES);
  const isWhole = pieces.every((piece, at) => {
    const blob = blobs[at]!;
    if (at === pieces.length - 1) return Buffer.compare(digest.digest(), blob) === 0;
    digest.update(blob);
    left -= blob.length;
    return blob.length <= SNAPSHOT_PIECE_BYTES && numberIn(piece, 2) === BigInt(left);
  });
  return [`whole: ${isWhole}`, `header: ${parse(pieces[0]!).has(1)}`, ...versions];
}
