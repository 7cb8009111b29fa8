/** A name resolver for `@grpc/grpc-js`. The caller passes that module in; we never import it. */
import { GrpcCode } from "../errors.ts";
import { parseEndpoint } from "../transport/endpoint.ts";
import { pause } from "../transport/pause.ts";
import type { Instance, Registry } from "./registry.ts";
import { checkOptions } from "../transport/options.ts";

/** Pause before the registry is read again after a failure, in ms. */
const RETRY_MS = 1000;
const ROUND_ROBIN = { loadBalancingConfig: [{ round_robin: {} }], methodConfig: [] } as const;

/** The part of `@grpc/grpc-js` (1.14 or newer) that the resolver uses. */
export interface GrpcModule {
  readonly Metadata: new () => unknown;
  readonly experimental: { registerResolver(scheme: string, resolver: never): void };
}

interface GrpcTarget {
  readonly path: string;
}

type Outcome = { ok: true; value: unknown } | { ok: false; error: unknown };
type Listener = (
  endpoints: Outcome,
  attributes: object,
  config: Outcome | null,
  note: string,
) => void;

/**
 * Lets grpc-js clients dial `skein:///SERVICE`. Calls go round-robin over the service's instances,
 * unless the channel has a `grpc.service_config`. While the cluster cannot be reached, a channel
 * keeps the instances that it knows.
 *
 * Addresses must be `host:port` or `unix:path`. A call to a service without instances fails with
 * `UNAVAILABLE`. With TLS, the certificate must name the service, unless the channel sets
 * `grpc.ssl_target_name_override`.
 *
 * @throws TypeError if `grpc` is not grpc-js 1.14 or newer.
 */
export function registerGrpcResolver(
  grpc: GrpcModule,
  registry: Registry,
  options: { readonly scheme?: string } = {},
): void {
  checkOptions(options, { scheme: "string" });
  // This export arrived with the form of the listener that is used here.
  if (!("statusOrFromValue" in (grpc?.experimental ?? {}))) {
    throw new TypeError("grpc must be the module @grpc/grpc-js, version 1.14 or newer");
  }
  grpc.experimental.registerResolver(
    options.scheme ?? "skein",
    resolverClass(grpc, registry) as never,
  );
}

/** grpc-js constructs one resolver for each channel. */
function resolverClass(grpc: GrpcModule, registry: Registry): unknown {
  return class Resolver {
    readonly #service: string;
    readonly #listener: Listener;
    readonly #config: Outcome | null;
    #running: AbortController | null = null;

    constructor(target: GrpcTarget, listener: Listener, channel: Record<string, unknown>) {
      this.#service = Resolver.getDefaultAuthority(target);
      this.#listener = listener;
      const hasConfig = channel["grpc.service_config"] !== undefined;
      this.#config = hasConfig ? null : { ok: true, value: ROUND_ROBIN };
    }

    static getDefaultAuthority(target: GrpcTarget): string {
      return target.path.replace(/^\//, "");
    }

    updateResolution(): void {
      if (this.#running !== null) return;
      this.#running = new AbortController();
      void this.#run(this.#running.signal);
    }

    /** grpc-js also calls this when a channel goes idle, and `updateResolution` when it wakes. */
    destroy(): void {
      this.#running?.abort();
      this.#running = null;
    }

    /** Fails the channel's calls, unless it still knows instances. */
    #fail(reason: string): void {
      const details = `cannot resolve the service "${this.#service}": ${reason}`;
      const error = { code: GrpcCode.unavailable, details, metadata: new grpc.Metadata() };
      this.#listener({ ok: false, error }, {}, this.#config, "");
    }

    async #run(signal: AbortSignal): Promise<void> {
      const { platform, closed } = registry.client;
      // grpc-js forbids calling the listener from within `updateResolution`.
      await Promise.resolve();
      while (!signal.aborted) {
        let reason = "the client is closed";
        try {
          for await (const instances of registry.watch(this.#service, { signal })) {
            if (signal.aborted) return;
            const value = instances.flatMap(endpointsOf);
            this.#listener({ ok: true, value }, {}, this.#config, "");
            // After an empty list alone, round_robin of grpc-js 1.14 queues calls for ever.
            if (value.length === 0) this.#fail("it has no healthy instance");
          }
        } catch (error) {
          reason = (error as Error).message;
        }
        if (signal.aborted) return;
        this.#fail(reason);
        if (closed.aborted) return;
        await pause(platform, RETRY_MS, signal);
      }
    }
  };
}

/** Empty for an address that cannot be dialled, so that it does not affect the other instances. */
function endpointsOf({ address }: Instance): { addresses: object[] }[] {
  try {
    const { target } = parseEndpoint(address, false);
    if (target.kind === "unix") return [{ addresses: [{ path: target.path }] }];
    return /:\d+\/?$/.test(address)
      ? [{ addresses: [{ host: target.host, port: target.port }] }]
      : [];
  } catch {
    return [];
  }
}
