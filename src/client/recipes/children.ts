/** A directory view of the flat key space, with `/` as the separator. */
import { string } from "../arguments.ts";
import { prefixEnd, toBytes } from "../keys.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { EtcdError } from "../errors.ts";
import { followChanges, type Source } from "./follow.ts";
import { checkCallOptions } from "../transport/options.ts";

const SLASH = 0x2f;

/**
 * The sorted names of the direct children of `path`, at one revision. `a/b/c` makes `b` a child of
 * `a`, even if there is no key `a/b`. The path `""` lists the top level.
 */
export async function children(
  client: ClientView,
  path: string,
  options: CallOptions = {},
): Promise<string[]> {
  return sorted((await childrenOf(client, path).read(options)).state);
}

/**
 * Yields the children of `path` now, and again whenever one appears or disappears. A short-lived
 * state may be skipped, but never the latest. Ends when the client is closed.
 */
export function watchChildren(
  client: ClientView,
  path: string,
  options: CallOptions = {},
): AsyncGenerator<string[], void, undefined> {
  return followChanges(client, childrenOf(client, path), sorted, options);
}

function sorted(names: ReadonlySet<string>): string[] {
  return [...names].filter((name) => name !== "").sort();
}

function childrenOf(client: ClientView, path: string): Source<Set<string>> {
  const prefix = string(path, "path") === "" || path.endsWith("/") ? path : `${path}/`;
  const prefixLength = toBytes(prefix).length;
  return {
    prefix,
    async read(options) {
      checkCallOptions(options);
      for (;;) {
        const state = new Set<string>();
        const scan = client.kv.scan(prefix, { ...options, prefix: true, keysOnly: true });
        try {
          for await (const kv of scan) {
            state.add(childName(kv, prefix));
            const slash = kv.key.indexOf(SLASH, prefixLength);
            // Skip the rest of this child's subtree.
            if (slash >= 0) scan.skipTo(prefixEnd(kv.key.subarray(0, slash + 1)));
          }
          return { state, revision: scan.revision };
        } catch (error) {
          // The revision of the first page is gone.
          if (!(error instanceof EtcdError && error.code === "Compacted")) throw error;
        }
      }
    },
    apply(names, { type, kv }) {
      if (type === "put") names.add(childName(kv, prefix));
      // After a deletion, only a read can tell whether the child has other keys.
      return type === "put";
    },
  };
}

function childName(kv: KeyValue, prefix: string): string {
  return kv.keyText().slice(prefix.length).split("/", 1)[0]!;
}
