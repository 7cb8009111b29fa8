import type { Sliced } from "../../base/sliced.ts";
import { type ByteSpan, compareSpans, copyOf, newSpan } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { PrefixSize, SizesResponse } from "../../proto/gen/skeinpb.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import { ITEMS_MAX, KEY_BYTES_MAX } from "./traffic-sampler.ts";

/** Keys per step: about 0.1 ms. */
const KEYS_PER_STEP = 1024;
const SLASH = 0x2f;

/** The totals of a prefix, and its largest children. */
export type Sizes = Omit<SizesResponse, "header">;

/**
 * Adds up the keys below `prefix` at the view's revision, from the index alone. Keys come in order,
 * so the keys of one child are adjacent, and only the largest children need to be remembered.
 * Returns null if the revision is compacted meanwhile.
 */
export function* measurePrefix(
  { store, clock }: { readonly store: KvStore; readonly clock: Clock },
  view: ReadView,
  prefix: Uint8Array,
): Sliced<Sizes | null> {
  const cursor = store.newCursor();
  const allFrom = newSpan(prefix.length === 0 ? new Uint8Array(1) : prefix);
  cursor.open({ key: allFrom, end: newSpan(new Uint8Array(1)) }, view.revision);
  const sizes: Sizes = { keys: 0, bytes: 0, children: [] };
  const key = newSpan();
  const wanted = newSpan(prefix);
  let child: PrefixSize | null = null;
  for (let steps = 0; ; steps++) {
    if (steps % KEYS_PER_STEP === 0 || cursor.isPaused) {
      yield;
      view.touch(clock.monotonicMs());
      cursor.skipsLeft = KEYS_PER_STEP;
    }
    if (!cursor.next()) {
      if (cursor.isCompacted) return null;
      if (cursor.isPaused) continue;
      break;
    }
    cursor.readKey(key);
    if (!startsWith(key, wanted)) break;
    if (child === null || !isIn(child, key, prefix.length)) {
      if (child !== null) keepIfLarge(sizes.children, child);
      child = { prefix: copyOf(key.bytes, key.start, childEnd(key, prefix)), keys: 0, bytes: 0 };
    }
    for (const total of [sizes, child]) {
      total.keys += 1;
      total.bytes += cursor.sizeBytes;
    }
  }
  if (child !== null) keepIfLarge(sizes.children, child);
  return sizes;
}

function startsWith(key: ByteSpan, prefix: ByteSpan): boolean {
  const end = key.start + prefix.end - prefix.start;
  return end <= key.end && compareSpans({ bytes: key.bytes, start: key.start, end }, prefix) === 0;
}

/** A child that is a single key does not contain longer keys that begin with it. */
function isIn({ prefix }: PrefixSize, key: ByteSpan, parentBytes: number): boolean {
  const isPrefix = prefix.length > Math.max(parentBytes, 1) && prefix.at(-1) === SLASH;
  return isPrefix && startsWith(key, newSpan(prefix));
}

/** The end of the key's next segment. A slash at the very start of a key does not end one. */
function childEnd({ bytes, start, end }: ByteSpan, parent: Uint8Array): number {
  for (let at = start + Math.max(parent.length, 1); at < end; at++) {
    if (bytes[at] === SLASH) return at + 1;
  }
  return end;
}

function keepIfLarge(largest: PrefixSize[], child: PrefixSize): void {
  if (largest.length === ITEMS_MAX && child.bytes <= largest.at(-1)!.bytes) return;
  largest.push({ ...child, prefix: child.prefix.slice(0, KEY_BYTES_MAX) });
  largest.sort((a, b) => b.bytes - a.bytes).splice(ITEMS_MAX);
}
