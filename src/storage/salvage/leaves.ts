// The contents of the leaves of a damaged file. etcd keeps no checksums of pages, so these checks
// look for everything that none of its writers would have written.

import { crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { newSpan } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import {
  createKeyValue,
  decodeKeyValue,
  type KeyValue,
  sizeKeyValue,
} from "../../proto/gen/mvccpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { ChangeId } from "../backend/backend.ts";
import { SECTOR_BYTES } from "../bolt/checksums/page-checksum.ts";
import {
  ElementFlag,
  elementAt,
  leafKeyBytes,
  leafKeyStart,
  leafValueBytes,
  pageCount,
  readU32,
} from "../bolt/pages/format.ts";
import { readRevisionKey } from "../bolt/pages/revision-key.ts";
import { isZero } from "../encryption/header.ts";
import { isPageAt } from "./damaged-pages.ts";

/** The limit of `Backend`. */
const SUB_END = 2 ** 31;
/** A run of zeros that begins this far before a sector is not due to the loss of that sector. */
const LEADING_ZEROS = 4;
/** Each protobuf object of Kubernetes ends with this tag and a zero, for an empty last field. */
const KUBERNETES_LAST_TAG = 0x22;
/** The first bytes of a value that Kubernetes has compressed; see `kubernetes/compression.ts`. */
const KUBERNETES_DEFLATE_FRAME = "\0k8s\x01";
/** The CRC-32C of all other bytes of such a value follows them. */
const FRAME_HEADER_BYTES = 9;
/** A DEFLATE stream often ends in zeros: the code that ends a block, and its padding. */
const DEFLATE_END_BYTES = 3;

/** A well-formed leaf. It begins at byte `start` of page `id`: 0, unless it is inline. */
export interface Leaf {
  readonly id: number;
  readonly page: Uint8Array;
  readonly start: number;
}

/** An element of a leaf. In their page, `value` follows `key`. */
export interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly isBucket: boolean;
}

/** A pair of the `key` bucket. */
export interface SalvagedChange extends ChangeId, Pair {
  /** The decoded value. Its key is empty if the change only marks a revision. */
  readonly kv: KeyValue;
}

/** The position of a change in the `key` bucket. */
export type Revision = Pick<ChangeId, "main" | "sub">;

/** Orders revisions. */
export function byRevision(a: Revision, b: Revision): number {
  return a.main - b.main || a.sub - b.sub;
}

/** The elements of a leaf, as views of its page. */
export function pairsOf({ page, start }: Leaf): Pair[] {
  return Array.from({ length: pageCount(page, start) }, (_, index) => {
    const element = elementAt(start, index);
    const keyStart = leafKeyStart(page, element);
    const valueStart = keyStart + leafKeyBytes(page, element);
    return {
      key: page.subarray(keyStart, valueStart),
      value: page.subarray(valueStart, valueStart + leafValueBytes(page, element)),
      isBucket: readU32(page, element) === ElementFlag.bucket,
    };
  });
}

/**
 * The changes in a leaf; null if it is damaged, or is not of the `key` bucket. One bad change
 * rejects the leaf, because the same damage may have reached into the value before it.
 */
export function changesOf(leaf: Leaf): SalvagedChange[] | null {
  const changes: SalvagedChange[] = [];
  for (const pair of pairsOf(leaf)) {
    const change = changeOf(pair);
    if (change === null) return null;
    changes.push(change);
  }
  return changes;
}

/** True if a part of a leaf that decodes looks lost or overwritten. A value may look like that. */
export function looksDamaged(leaf: Leaf, last: SalvagedChange, pageBytes: number): boolean {
  const usedBytes = last.value.byteOffset + last.value.length;
  const unused = leaf.page.subarray(usedBytes, Math.ceil(usedBytes / pageBytes) * pageBytes);
  if (leaf.start === 0 && !isZero(unused)) return true;
  // The change of `--bump-revision` has no value, and its key ends in zeros.
  let valuesEnd = last.value.length === 0 ? last.key.byteOffset : usedBytes;
  if (isIntactFrame(last.kv.value)) valuesEnd -= DEFLATE_END_BYTES;
  return hasLostSector(leaf, valuesEnd) || isOverwritten(leaf, usedBytes, pageBytes);
}

function isIntactFrame(value: Uint8Array): boolean {
  const checksumAt = KUBERNETES_DEFLATE_FRAME.length;
  if (value.length < FRAME_HEADER_BYTES) return false;
  if (byteText(value.subarray(0, checksumAt)) !== KUBERNETES_DEFLATE_FRAME) return false;
  const ofStart = crc32c(value, 0, checksumAt);
  return (
    readU32(value, checksumAt) === crc32cUpdate(ofStart, value, FRAME_HEADER_BYTES, value.length)
  );
}

function changeOf({ key, value, isBucket }: Pair): SalvagedChange | null {
  const id = isBucket ? null : readRevisionKey(newSpan(key));
  if (id === null || id.main === 0 || id.sub >= SUB_END) return null;
  const { main, sub, isTombstone } = id;
  const kv = keyValueOf(id, value);
  return kv && { main, sub, isTombstone, key, value, isBucket, kv };
}

/** Null unless `stored` is what a server stores for this change. */
function keyValueOf({ main, isTombstone }: ChangeId, stored: Uint8Array): KeyValue | null {
  // `--bump-revision` and sharded clusters mark a revision by a change without a key.
  const isMark = isTombstone ? stored.length === 2 && stored[1] === 0 : stored.length === 0;
  if (isMark) return stored.length === 0 || stored[0] === 0x0a ? createKeyValue() : null;
  try {
    const kv = decodeKeyValue(stored, 0, stored.length);
    const isPossible = isTombstone
      ? kv.version === 0 && kv.value.length === 0
      : kv.modRevision === main &&
        kv.createRevision > 0 &&
        kv.createRevision <= main &&
        kv.version > 0 &&
        Number.isSafeInteger(kv.version);
    if (!isPossible || kv.key.length === 0) return null;
    return sizeKeyValue(kv) === stored.length ? kv : null;
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
    return null;
  }
}

/**
 * Disks and file systems give zeros for what they have lost. Values may have zeros too, but those
 * seldom begin exactly with a sector.
 */
function hasLostSector({ page, start }: Leaf, usedBytes: number): boolean {
  const first = (Math.floor(start / SECTOR_BYTES) + 1) * SECTOR_BYTES;
  for (let at = first; at < usedBytes; at += SECTOR_BYTES) {
    if (at === usedBytes - 1 && page[at - 1] === KUBERNETES_LAST_TAG) continue;
    const isLost =
      isZero(page.subarray(at, at + SECTOR_BYTES)) &&
      !isZero(page.subarray(at - LEADING_ZEROS, at));
    if (isLost) return true;
  }
  return false;
}

/** The first page of a freed leaf may remain while a later one is used again. */
function isOverwritten({ id, page }: Leaf, usedBytes: number, pageBytes: number): boolean {
  for (let at = pageBytes; at < usedBytes; at += pageBytes) {
    if (isPageAt(page, at, id + at / pageBytes)) return true;
  }
  return false;
}
