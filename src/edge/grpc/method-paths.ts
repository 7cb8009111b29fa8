import type { MethodKind, RpcMethod } from "../../rpc/methods.ts";
import { headerToText, quoteHeader } from "../../wire/grpc/quote.ts";

/** Finds methods by path, and has grpc-go's error texts for unknown ones. */
export class MethodPaths {
  readonly methods: readonly RpcMethod[];
  /** The kind of each method, by method id. */
  readonly kinds: readonly MethodKind[];
  readonly #byPath = new Map<string, number>();
  readonly #services = new Set<string>();

  constructor(methods: readonly RpcMethod[]) {
    this.methods = methods;
    this.kinds = methods.map((method) => method.kind);
    methods.forEach((method, id) => {
      this.#byPath.set(`/${method.service}/${method.name}`, id);
      this.#services.add(method.service);
    });
  }

  /** The method id for a path, or -1. */
  find(path: string): number {
    return this.#byPath.get(path) ?? -1;
  }

  /** The message of `Unimplemented` for a path that `find` does not know. */
  describeUnknown(path: string): string {
    const cut = path.lastIndexOf("/");
    if (!path.startsWith("/") || cut <= 0) return `malformed method name: ${quoteHeader(path)}`;
    const service = path.slice(1, cut);
    if (!this.#services.has(service)) return `unknown service ${headerToText(service)}`;
    return `unknown method ${headerToText(path.slice(cut + 1))} for service ${service}`;
  }
}
