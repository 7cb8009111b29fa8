/**
 * A service registry in the format of etcd's Go package `naming/endpoints`: the key is
 * `PREFIX + SERVICE/ID`, and the value `{"Op":0,"Addr":"host:port","Metadata":…}`.
 */
import { describe, nonEmpty, string } from "../arguments.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { children } from "./children.ts";
import { followChanges, type Keys, keysUnder, type Source, timedRead } from "./follow.ts";
import { type BackgroundOptions, Live, type LiveStart } from "./live.ts";
import { type HealthOptions, Registration } from "./registration.ts";
import { exactJson, type Json, parseExactJson } from "./values.ts";
import {
  limitOptionsOf,
  checkLimitOptions,
  checkOptions,
  type OptionTypes,
} from "../transport/options.ts";

const PREFIX_DEFAULT = "services/";
/** The directory, beside the services, in which unhealthy instances say why their check fails. */
const FAILING = ".failing";

/** One registered instance of a service. `M` is the type of its metadata, and is not checked. */
export interface Instance<M = unknown> {
  readonly id: string;
  readonly address: string;
  /** Null if it has none. An integer too large for a number arrives as a string of its digits. */
  readonly metadata: M | null;
}

export interface RegisterOptions<M = unknown> extends HealthOptions, CallOptions {
  /** Where the instance listens: `host:port` for gRPC, or any text that its clients understand. */
  readonly address: string;
  /** Unique among the service's instances. Default: the address. */
  readonly id?: string;
  /** Any JSON value, such as a version or zone. */
  readonly metadata?: M & Json<M>;
}

const REGISTER_OPTIONS: OptionTypes<Omit<RegisterOptions, keyof CallOptions>> = {
  address: "other",
  id: "other",
  metadata: "other",
  ttl: "other",
  check: "other",
  checkIntervalMs: "other",
  failuresMax: "other",
  onError: "function",
};

/**
 * Registers and finds instances of services. Only healthy instances are listed.
 * @example
 * ```ts
 * const registry = new Registry(client);
 * await registry.register("web", { address: "10.0.0.7:8080" });
 * console.log((await registry.discover("web")).pick().address);
 * ```
 */
export class Registry<M = unknown> {
  readonly client: ClientView;
  readonly #prefix: string;

  /** `prefix` is the directory of the services. Default: `services/`. */
  constructor(client: ClientView, options: { readonly prefix?: string } = {}) {
    checkOptions(options, { prefix: "other" });
    const prefix = string(options.prefix ?? PREFIX_DEFAULT, "prefix");
    this.client = client;
    this.#prefix = prefix === "" || prefix.endsWith("/") ? prefix : `${prefix}/`;
  }

  /**
   * Lists an instance for as long as this process runs and its check passes. Resolves after the
   * first check and, if that passed, once the instance is listed.
   */
  async register(service: string, options: RegisterOptions<M>): Promise<Registration> {
    const address = nonEmpty(options?.address, "address");
    checkLimitOptions(options, REGISTER_OPTIONS);
    const key = this.#directory(service) + nonEmpty(options.id ?? address, "id");
    const metadata = exactJson(options.metadata ?? null, "metadata");
    const value = `{"Op":0,"Addr":${JSON.stringify(address)},"Metadata":${metadata}}`;
    const failureKey = `${this.#prefix}${FAILING}/${key.slice(this.#prefix.length)}`;
    return Registration.open(this.client, { key, value, failureKey, address }, options);
  }

  /** The sorted names of the services that have an instance. */
  async services(options: CallOptions = {}): Promise<string[]> {
    return (await children(this.client, this.#prefix, options)).filter((name) => name !== FAILING);
  }

  /** The instances of a service, sorted by id. */
  async list(service: string, options: CallOptions = {}): Promise<Instance<M>[]> {
    return instancesOf((await this.#source(service).read(options)).state);
  }

  /** Yields the instances now and after each change. Ends when the client is closed. */
  watch(
    service: string,
    options: CallOptions = {},
  ): AsyncGenerator<Instance<M>[], void, undefined> {
    return followChanges(this.client, this.#source(service), instancesOf<M>, options);
  }

  /** A list of the instances that stays up to date in the background. */
  async discover(
    service: string,
    options: BackgroundOptions & CallOptions = {},
  ): Promise<Service<M>> {
    const source = this.#source(service);
    const call = limitOptionsOf(options, { onError: "function" });
    const first = await timedRead(this.client, source, call);
    const start = { source, first, view: instancesOf<M> };
    return new Service(this.client, start, { ...options, name: service });
  }

  #source(service: string): Source<Keys> {
    return keysUnder(this.client, this.#directory(service));
  }

  #directory(service: string): string {
    if (nonEmpty(service, "service").includes("/")) {
      const remedy = "put directories into the registry's prefix option";
      throw new RangeError(`service must not contain "/", but is ${describe(service)}; ${remedy}`);
    }
    return `${this.#prefix}${service}/`;
  }
}

/** The live list of a service's instances; `Registry.discover` makes one. */
export class Service<M = unknown> extends Live<readonly Instance<M>[]> {
  readonly name: string;
  #next: number;

  constructor(
    client: ClientView,
    start: LiveStart<readonly Instance<M>[]>,
    options: BackgroundOptions & { readonly name: string },
  ) {
    super(client, "Service", start, options);
    this.name = options.name;
    // Short-lived processes must not all begin with the same instance.
    this.#next = Math.floor(client.platform.random() * this.value.length);
  }

  /** The next instance, round-robin. @throws Error if there is none. */
  pick(): Instance<M> {
    const instances = this.value;
    if (instances.length === 0)
      throw new Error(`the service "${this.name}" has no healthy instance`);
    this.#next = (this.#next + 1) % instances.length;
    return instances[this.#next]!;
  }
}

function instancesOf<M>(keys: Keys): Instance<M>[] {
  return [...keys.keys()].sort().flatMap((id) => parseInstance<M>(id, keys.get(id)!) ?? []);
}

/** Null for a value of another format, which etcd's Go client skips too. */
function parseInstance<M>(id: string, kv: KeyValue): Instance<M> | null {
  try {
    const stored = parseExactJson(kv.text(), id, (digits) => digits);
    const { Addr: address, Metadata: metadata = null } = stored as { Addr?: unknown; Metadata?: M };
    return typeof address === "string" ? { id, address, metadata } : null;
  } catch {
    return null;
  }
}
