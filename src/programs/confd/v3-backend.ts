// The backend `etcdv3`: the keys of a Skein or etcd cluster.

import { byteText, lossyText } from "../../base/text.ts";
import { type ReadPoint, readPoint } from "../../client/concurrency/watch-after.ts";
import { type ClientView, EtcdError } from "../../client/index.ts";
import { changes } from "../../client/recipes/follow.ts";
import { type Backend, BackendError, firstOf, isWithin, type Reading } from "./backend.ts";

/** A compaction can remove the revision between the reads of two paths. */
const READ_ATTEMPTS_MAX = 3;

/** Reads with ranges, and waits with watches. It keeps no keys between two reads. */
export class V3Backend implements Backend {
  readonly #client: ClientView;

  constructor(client: ClientView) {
    this.#client = client;
  }

  async read(paths: readonly string[], signal: AbortSignal): Promise<Reading> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#readOnce(paths, signal);
      } catch (error) {
        const isCompacted = error instanceof EtcdError && error.code === "Compacted";
        if (!isCompacted || attempt === READ_ATTEMPTS_MAX) throw translate(error, paths);
      }
    }
  }

  async #readOnce(paths: readonly string[], signal: AbortSignal): Promise<Reading> {
    const values = new Map<string, string>();
    // 0 asks for the newest revision. The other paths are then read at the same one.
    let revision = 0;
    for (const path of paths) {
      const options = { prefix: true, revision, signal };
      const { header, kvs } = await this.#client.kv.range(lossyText(path), options);
      revision ||= header.revision;
      for (const kv of kvs) {
        const key = byteText(kv.key);
        if (isWithin(key, path)) values.set(key, byteText(kv.value));
      }
    }
    const read = readPoint(this.#client, revision);
    const waits = paths.map((path) => (own: AbortSignal) => this.#watch(path, read, own));
    const changed = (stop: AbortSignal): Promise<void> =>
      firstOf(stop, waits).catch((error: unknown) => Promise.reject(translate(error, paths)));
    return { values, changed };
  }

  /** Also ends if the history after `read` cannot be continued, as after a reconnection. */
  async #watch(path: string, read: ReadPoint, signal: AbortSignal): Promise<void> {
    for await (const events of changes(this.#client, lossyText(path), read, signal)) {
      if (events.some(({ kv }) => isWithin(byteText(kv.key), path))) return;
    }
  }
}

function translate(error: unknown, paths: readonly string[]): unknown {
  if (!(error instanceof EtcdError)) return error;
  if (error.code !== "PermissionDenied") return new BackendError(error.message);
  const prefixes = lossyText(paths.join(", "));
  const remedy = `grant the user read with --prefix, and no slash at the end, on ${prefixes}`;
  return new BackendError(`${error.message}; ${remedy}`, true);
}
