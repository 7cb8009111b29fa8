/** Compares the objects of a result with the true history. It uses no code of `src/kubernetes`. */
import { latin1Text } from "../../../../src/base/testing/bytes.ts";
import { type Change, type History, liveAt } from "../history.ts";

const PROTOBUF_MAGIC = "k8s\0";
const ENCRYPTED_MAGIC = "k8s:enc:";
const COMPRESSED_MAGIC = "\0k8s";
/** Field numbers in an envelope, and that of the metadata in an object. */
const TYPE_FIELD = 1;
const BODY_FIELD = 2;
const METADATA_FIELD = 1;
/** The field number of the name in the metadata. */
const NAME_FIELD = 1;
/** Field numbers in a Lease, and in its spec. */
const SPEC_FIELD = 2;
const RENEW_TIME_FIELD = 4;
const NODE_LEASES = "/registry/leases/kube-node-lease/";
/** The bytes of the two wire types that have a fixed size. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/**
 * How an object is wrong. `outdated` and `revived` have an earlier true value. `corrupt` has bytes
 * that the key never had. `later` was written by a server that ran on the damaged files.
 */
export type Wrong = "missing" | "outdated" | "revived" | "corrupt" | "later";

/** The revisions whose states are all good results, both included. */
export interface Window {
  readonly from: number;
  readonly to: number;
}

/** The live value of each key, as Latin-1 text. */
export function valuesAt(changes: readonly Change[], revision = Infinity): Map<string, string> {
  const live = [...liveAt(changes, revision)];
  return new Map(live.map(([key, { kv }]) => [key, latin1Text(kv!.value)]));
}

/**
 * The keys that are in a state which they had at no revision of the window.
 * @param isLater Whether a server wrote this value after the damage.
 */
export function wrongObjects(
  history: Pick<History, "changes">,
  window: Window,
  found: ReadonlyMap<string, string>,
  isLater: (value: string) => boolean,
): Map<string, Wrong> {
  const changesOf = Map.groupBy(history.changes, ({ key }) => key);
  const valueOf = (change: Change | undefined) =>
    change?.kv ? latin1Text(change.kv.value) : undefined;
  const wrong = new Map<string, Wrong>();
  for (const key of new Set([...changesOf.keys(), ...found.keys()])) {
    const changes = (changesOf.get(key) ?? []).filter(({ revision }) => revision <= window.to);
    const first = valueOf(changes.findLast(({ revision }) => revision <= window.from));
    const others = changes.filter(({ revision }) => revision > window.from).map(valueOf);
    const value = found.get(key);
    if (value === first || others.includes(value)) continue;
    if (value === undefined) wrong.set(key, "missing");
    else if (!changes.map(valueOf).includes(value))
      wrong.set(key, isLater(value) ? "later" : "corrupt");
    else wrong.set(key, first === undefined ? "revived" : "outdated");
  }
  return wrong;
}

/** A value that the key has had; empty if a flipped bit has made the key itself. */
export function soundValueOf({ changes }: Pick<History, "changes">, key: string): string {
  const kv = changes.findLast((change) => change.key === key && change.kv !== null)?.kv;
  return kv ? latin1Text(kv.value) : "";
}

/** The time of a revision in seconds, by the last Lease that a node had renewed; NaN before any. */
export function secondsAt({ changes }: Pick<History, "changes">, revision: number): number {
  const renewals = changes.filter(({ key }) => key.startsWith(NODE_LEASES));
  const { kv } = renewals.findLast((change) => change.revision <= revision) ?? {};
  if (!kv) return NaN;
  const body = envelopeOf(latin1Text(kv.value)).get(BODY_FIELD)!;
  const time = fieldsOf(fieldsOf(body).get(SPEC_FIELD)!).get(RENEW_TIME_FIELD) ?? "";
  // The seconds are the first field. Until the year 3058, their varint has five bytes.
  const digits = [...Buffer.from(time, "latin1").subarray(1, 6)];
  return time === "" ? NaN : digits.reduceRight((sum, digit) => sum * 128 + (digit % 128), 0);
}

/** True if only the holder of the key can tell whether the value is damaged. */
export function isEncrypted(value: string): boolean {
  return value.startsWith(ENCRYPTED_MAGIC);
}

/**
 * True if no API server can decode this corrupt value. It looks only at the outer layers, so only
 * an API server can tell that another value decodes. An encrypted value is never judged.
 * @param sound A true value of the same key.
 */
export function isSurelyUndecodable(value: string, sound: string): boolean {
  if (isEncrypted(sound)) return false;
  // A checksum covers all bytes of a compressed value.
  if (sound.startsWith(COMPRESSED_MAGIC)) return true;
  try {
    if (!value.startsWith(PROTOBUF_MAGIC)) return typeof JSON.parse(value) !== "object";
    const body = envelopeOf(value).get(BODY_FIELD) ?? "";
    const metadata = fieldsOf(fieldsOf(body).get(METADATA_FIELD) ?? "");
    // The API server cannot fill its cache with an object that has lost its name.
    if (!metadata.has(NAME_FIELD)) return true;
    // The API server knows which type it expects, and uses that if the envelope has none.
    const expected = typeOf(sound);
    return [...typeOf(value)].some(([number, name]) => name !== (expected.get(number) ?? name));
  } catch (error) {
    if (error instanceof SyntaxError) return true;
    throw error;
  }
}

function envelopeOf(value: string): Map<number, string> {
  return fieldsOf(value.slice(PROTOBUF_MAGIC.length));
}

/** The API version and the kind, by their field numbers. */
function typeOf(value: string): Map<number, string> {
  return fieldsOf(envelopeOf(value).get(TYPE_FIELD) ?? "");
}

/** The length-delimited fields of a protobuf message. @throws SyntaxError if it is malformed. */
function fieldsOf(message: string): Map<number, string> {
  const fields = new Map<number, string>();
  let at = 0;
  const varint = (): number => {
    for (let value = 0, factor = 1; at < message.length; factor *= 128) {
      const byte = message.charCodeAt(at++);
      value += (byte % 128) * factor;
      if (byte < 128) return value;
    }
    throw new SyntaxError("a varint has no end");
  };
  while (at < message.length) {
    const tag = varint();
    const wireType = tag % 8;
    if (tag < 8) throw new SyntaxError("a field has the number 0");
    // Go skips the fields of an unknown group, which this reader cannot follow.
    if (wireType === 3) return fields;
    if (wireType === 0) {
      varint();
      continue;
    }
    const bytes = wireType === 2 ? varint() : (FIXED_BYTES[wireType] ?? Infinity);
    if (at + bytes > message.length) throw new SyntaxError("a field is malformed");
    if (wireType === 2) fields.set(Math.floor(tag / 8), message.slice(at, at + bytes));
    at += bytes;
  }
  return fields;
}
