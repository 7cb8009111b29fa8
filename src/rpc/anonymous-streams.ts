import type { MemoryAccount } from "../platform/sched/memory-budget.ts";
import type { Call, Interceptor } from "./call.ts";
import type { WireError } from "./errors.ts";
import { type CallId, Code } from "./rpc.ts";

/** The least memory of a call. */
const STREAM_BYTES = 1024;

const TOO_MANY: WireError = {
  code: Code.resourceExhausted,
  message: "skein: too many streams without a login; log in, or close some of them",
};

/** While authentication is enabled, confines long-lived calls without a user to a small account. */
export class AnonymousStreams implements Interceptor {
  readonly #memory: MemoryAccount;
  readonly #open = new Set<CallId>();

  constructor(memory: MemoryAccount) {
    this.#memory = memory;
  }

  admit({ id, method, caller }: Call): WireError | null {
    if (!method.isLongLived || caller.user !== null || caller.credential === undefined) return null;
    if (!this.#memory.tryTakeFor(id, STREAM_BYTES)) return TOO_MANY;
    this.#open.add(id);
    return null;
  }

  ended({ id, method }: Call): void {
    if (method.isLongLived && this.#open.delete(id)) this.#memory.releaseFor(id, STREAM_BYTES);
  }
}
