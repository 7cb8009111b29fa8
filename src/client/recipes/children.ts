/** A directory view of the flat key space, with `/` as the separator. */
import { string } from "../arguments.ts";
import { prefixEnd, toBytes } from "../keys.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { EtcdError } from "../errors.ts";
import { followChanges, type Snapshot, type Source } from "./follow.ts";
import { checkCallOptions } from "../transport/options.ts";

/** Keys per read: few calls for a flat directory, and little waste before a subtree is skipped. */
const PAGE_KEYS = 1000;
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
  return {
    prefix,
    async read(options) {
      checkCallOptions(options);
      for (;;) {
        try {
          return await readNames(client, prefix, options);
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

async function readNames(
  { kv }: ClientView,
  prefix: string,
  options: CallOptions,
): Promise<Snapshot<Set<string>>> {
  const state = new Set<string>();
  const prefixBytes = toBytes(prefix);
  const paging = { ...options, rangeEnd: prefixEnd(prefix), keysOnly: true, limit: PAGE_KEYS };
  let from = prefix === "" ? Uint8Array.of(0) : prefixBytes;
  for (let revision = 0; ;) {
    const { header, kvs, more } = await kv.range(from, { ...paging, revision });
    revision ||= header.revision;
    for (const each of kvs) state.add(childName(each, prefix));
    if (!more) return { state, revision };
    const { key } = kvs.at(-1)!;
    const slash = key.indexOf(SLASH, prefixBytes.length);
    // Skip the rest of the last child's subtree.
    from = slash < 0 ? Uint8Array.from([...key, 0]) : prefixEnd(key.subarray(0, slash + 1));
  }
}
