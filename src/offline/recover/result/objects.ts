// Reads the live objects of Kubernetes in a result. They can refute it, and cannot prove it: a
// flipped bit inside a string still decodes.

import { printable } from "../../../base/terminal/escape.ts";
import { byteBuffer, byteText } from "../../../base/text.ts";
import { builtInKindAt, type InspectedObject, inspectValue } from "../../../kubernetes/inspect.ts";
import { parseKubernetesKey, REGISTRY_PREFIX } from "../../../kubernetes/keys.ts";
import { hasKubernetesMagic, isEncrypted, isOpaque } from "../../../kubernetes/recognize.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { storedRange } from "../../snapshot-reader.ts";
import { keyAt } from "../look-back.ts";
import { type DanglingReference, LISTED_MAX } from "../report.ts";
import { isSame } from "../requests.ts";
import { Folders, onlyDifference } from "./misplaced.ts";

const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const DEFINITIONS = `${REGISTRY_PREFIX}apiextensions.k8s.io/customresourcedefinitions`;
const DEFINITION_KEYS = {
  key: Buffer.from(`${DEFINITIONS}/`),
  rangeEnd: Buffer.from(`${DEFINITIONS}0`),
};
/** The API server's own resources whose keys begin with a group, as those of custom ones do. */
const BUILT_IN_GROUPS = /^api(extensions|registration)\.k8s\.io\//u;
/** Enough bytes for the header of an encrypted value. */
const HEAD_BYTES = 96;
/** An encrypted value begins with its provider, a version, and the name of its key. */
const ENCRYPTION_HEADER = /^k8s:enc:\w+:v\d:[ -9;-~]+:/u;
/** So many values may be damaged even in a store that has hardly any others. */
const FEW_DAMAGED = 10;
/** In a protobuf value, the magic is followed by the tag and the length of its type. */
const TYPE_TAG = 0x0a;
const TYPE_LENGTH_AT = 5;

/** The latest time in some objects. Leases are renewed every few seconds, so they tell it best. */
export class LatestTime {
  /** Null if no object has a time. */
  ofAnyMs: number | null = null;
  /** That of the Lease with the highest revision, so that one node's wrong clock does not stick. */
  ofLeaseMs: number | null = null;
  /** The lowest time of any Lease. It shows a clock that has gone back. */
  earliestLeaseMs = Infinity;
  #leaseRevision = -1;

  /** Objects of the same `revision` count in the order of the calls. */
  note({ kind, latestTimeMs }: InspectedObject, revision: number): void {
    if (latestTimeMs === null) return;
    this.ofAnyMs = Math.max(this.ofAnyMs ?? latestTimeMs, latestTimeMs);
    if (kind !== "Lease") return;
    this.earliestLeaseMs = Math.min(this.earliestLeaseMs, latestTimeMs);
    if (revision < this.#leaseRevision) return;
    this.#leaseRevision = revision;
    this.ofLeaseMs = latestTimeMs;
  }
}

function headOf({ value }: KeyValue): string {
  return byteText(value.subarray(0, HEAD_BYTES));
}

/** The bytes of a protobuf value up to the end of its version and kind; empty for other values. */
function typeOf({ value }: KeyValue): string {
  const isProtobuf = value[TYPE_LENGTH_AT - 1] === TYPE_TAG;
  return isProtobuf ? byteText(value.subarray(0, TYPE_LENGTH_AT + 1 + value[TYPE_LENGTH_AT]!)) : "";
}

/** True if two types differ in one bit, unless that makes the next version, as from v2 to v3. */
function isFlipped(type: string, known: string): boolean {
  const at = onlyDifference(type, known);
  if (at < 0) return false;
  const is = type.charCodeAt(at);
  const was = known.charCodeAt(at);
  const bits = is ^ was;
  return (bits & (bits - 1)) === 0 && is !== was + 1;
}

/** True if the version of a definition or an APIService is one bit from those that exist. */
function hasFlippedVersion({ apiVersion }: InspectedObject): boolean {
  const version = apiVersion.slice(apiVersion.indexOf("/") + 1);
  return ["v1", "v1beta1"].some((each) => isFlipped(version, each));
}

/** The name of the definition of a custom resource, such as `widgets.example.com`. */
function definitionOf(resource: string): string {
  return resource.split("/").reverse().join(".");
}

/** What the live values of a store show. */
export class LiveObjects {
  /** Copies of the values that do not decode, by `byteText` of their keys. */
  readonly damaged = new Map<string, KeyValue>();
  readonly time = new LatestTime();
  /** By `byteText` of a key whose folder is damaged, the key that its object should have. */
  readonly homes = new Map<string, string>();
  decodedCount = 0;
  /** The number of values that the API server has encrypted. */
  encryptedCount = 0;
  /** The custom resources that have a definition, such as `example.com/widgets`. */
  readonly #defined = new Set<string>();
  /** What exists, and the references to each thing, both by an id that begins with its sort. */
  readonly #existing = new Set<string>();
  readonly #references = new Map<string, DanglingReference & { dependents: string[] }>();
  /** The names of the objects that are not decoded. Any of them may be an owner. */
  readonly #unreadNames = new Set<string>();
  /** The result of `typeOf` for the decoded objects of each resource. */
  readonly #types = new Map<string, Set<string>>();
  /** The values that are neither decoded, damaged nor encrypted. */
  readonly #unknown: { name: string; resource: string; type: string }[] = [];
  readonly #folders = new Folders();
  /** By header of undecoded values, the `byteText` of its only key; null if several have it. */
  readonly #headers = new Map<string, string | null>();
  /** By custom resource and type, the `byteText` of its only key; null if several have the type. */
  readonly #customTypes = new Map<string, Map<string, string | null>>();
  /** True if some value shows that an API server has written to the store. */
  #hasApiServer = false;

  constructor(store: KvStore) {
    for (const { key } of storedRange(store, DEFINITION_KEYS, store.currentRevision)) {
      const [plural, ...group] = byteText(key.subarray(DEFINITION_KEYS.key.length)).split(".");
      this.#defined.add(`${group.join(".")}/${plural}`);
    }
    for (const kv of storedRange(store, ALL_KEYS, store.currentRevision)) this.#read(kv);
    // Another program may name its folders as Kubernetes does.
    if (!this.#hasApiServer) this.damaged.clear();
    const odd = [...this.#withFlippedType(), ...this.#withUndefinedType(store)];
    for (const [name, home] of this.#hasApiServer ? this.#folders.misplaced(store) : []) {
      odd.push(name);
      if (home !== null) this.homes.set(name, home);
    }
    for (const name of odd) this.damaged.set(name, copyOf(keyAt(store, byteBuffer(name))!));
    // No disk damages most values and spares their leaves. Another program has written these.
    const soundCount = this.decodedCount + this.encryptedCount;
    if (this.damaged.size > Math.max(soundCount, FEW_DAMAGED)) this.damaged.clear();
  }

  /** The object in a value; null if it is damaged or unknown. */
  decode({ key, value }: Pick<KeyValue, "key" | "value">): InspectedObject | null {
    const damaged = this.damaged.get(byteText(key));
    if (damaged !== undefined && isSame(damaged.value, value)) return null;
    const inspection = inspectValue(key, value, this.#defined);
    return inspection.state === "decoded" ? inspection.object : null;
  }

  /** True if a value decodes, or is encrypted and shows no damage. It may replace a damaged one. */
  looksIntact(kv: KeyValue): boolean {
    if (!isEncrypted(headOf(kv))) return this.decode(kv) !== null;
    return inspectValue(kv.key, kv.value).state !== "damaged";
  }

  /**
   * The `byteText` of the keys whose value may be damaged, although that is not proven: it is
   * unknown while other objects of its resource decode, or its header of encryption is unique and
   * one byte from a common one.
   */
  suspects(): string[] {
    const odd = this.#unknown.filter(({ resource }) => this.#types.has(resource));
    const names = odd.map(({ name }) => name);
    const common = [...this.#headers.keys()].filter((each) => this.#headers.get(each) === null);
    for (const [header, name] of this.#headers) {
      const isNear = (each: string) => onlyDifference(header.slice(0, each.length), each) >= 0;
      if (name !== null && common.some(isNear)) names.push(name);
    }
    return names;
  }

  /** The namespaces, definitions and owners that objects name, and that the store lacks. */
  dangling(): DanglingReference[] {
    const mayExist = ({ missing, namespace, name }: DanglingReference): boolean =>
      missing === "owner" &&
      [namespace, ""].some((each) => this.#unreadNames.has(`${each}/${name}`));
    return [...this.#references]
      .filter(([id, reference]) => !this.#existing.has(id) && !mayExist(reference))
      .map(([, reference]) => reference)
      .sort((a, b) => b.dependents.length - a.dependents.length)
      .slice(0, LISTED_MAX);
  }

  /** The unknown values whose type no other has, and is one bit from that of a decoded sibling. */
  #withFlippedType(): string[] {
    const groups = Map.groupBy(this.#unknown, ({ resource, type }) => `${resource} ${type}`);
    return [...groups.values()]
      .flatMap((group) => (group.length === 1 ? group : []))
      .filter(({ resource, type }) =>
        [...(this.#types.get(resource) ?? [])].some((known) => isFlipped(type, known)),
      )
      .map(({ name }) => name);
  }

  /** The custom objects whose type is unique, undefined, and one bit from a sibling's. */
  *#withUndefinedType(store: KvStore): Generator<string> {
    for (const [resource, types] of this.#customTypes) {
      const key = byteBuffer(`${DEFINITIONS}/${definitionOf(resource)}`);
      const definition = byteText(keyAt(store, key)?.value ?? new Uint8Array());
      // A definition lists its kind and its versions. Its name has the group.
      const isDefined = (type: string): boolean => {
        const [group, ...names] = type.split("/");
        return (
          resource.startsWith(`${group}/`) &&
          names.every((each) => definition.includes(`"${each}"`))
        );
      };
      const defined = [...types.keys()].filter(isDefined);
      for (const [type, name] of types) {
        if (name !== null && !isDefined(type) && defined.some((each) => isFlipped(type, each)))
          yield name;
      }
    }
  }

  #noteObject(kv: KeyValue, object: InspectedObject): void {
    this.decodedCount += 1;
    this.time.note(object, kv.modRevision);
    this.#existing.add(`owner ${object.uid}`);
    const key = byteText(kv.key);
    const { resource = "", namespace, name } = parseKubernetesKey(printable(kv.key)) ?? {};
    // Only an API server writes its magic. A manifest that a user has stored has no UID.
    const hasMagic = hasKubernetesMagic(headOf(kv));
    const isStored = hasMagic || object.uid !== "" || BUILT_IN_GROUPS.test(resource);
    const isAtHome =
      this.#defined.has(resource) || (isStored && builtInKindAt(key) === object.kind);
    if (isStored) this.#folders.note(key, object, isAtHome, hasMagic);
    if (isAtHome && BUILT_IN_GROUPS.test(resource) && hasFlippedVersion(object))
      this.damaged.set(key, copyOf(kv));
    // An API server makes the key from these names. It fails on an object that lacks one of them.
    if (isAtHome && (printable(object.name) !== name || printable(object.namespace) !== namespace))
      this.damaged.set(key, copyOf(kv));
  }

  #noteHeader(kv: KeyValue, head: string): void {
    if (isEncrypted(head)) this.encryptedCount += 1;
    if (!head.startsWith("k8s") || this.#headers.size >= LISTED_MAX) return;
    const header = ENCRYPTION_HEADER.exec(head)?.[0];
    const isCommon = header !== undefined && this.#headers.has(header);
    this.#headers.set(header ?? head, isCommon ? null : byteText(kv.key));
  }

  #read(kv: KeyValue): void {
    const inspection = inspectValue(kv.key, kv.value, this.#defined);
    const object = inspection.state === "decoded" ? inspection.object : null;
    if (inspection.state === "damaged") this.damaged.set(byteText(kv.key), copyOf(kv));
    const head = headOf(kv);
    this.#hasApiServer ||= hasKubernetesMagic(head);
    if (object !== null) this.#noteObject(kv, object);
    else if (inspection.state === "unknown") this.#noteHeader(kv, head);
    const key = printable(kv.key);
    const parsed = parseKubernetesKey(key);
    if (parsed === null) return;
    const { resource, namespace, name } = parsed;
    this.#hasApiServer ||= object !== null && object.uid !== "";
    if (resource === "namespaces") this.#existing.add(`namespace ${name}`);
    if (object === null) this.#unreadNames.add(`${namespace}/${name}`);
    else
      this.#types.set(resource, (this.#types.get(resource) ?? new Set<string>()).add(typeOf(kv)));
    if (object !== null && this.#defined.has(resource)) {
      const types = this.#customTypes.get(resource) ?? new Map<string, string | null>();
      const type = `${object.apiVersion}/${object.kind}`;
      this.#customTypes.set(resource, types.set(type, types.has(type) ? null : byteText(kv.key)));
    }
    // Another program's key may look like that of an object.
    if (object === null && !isOpaque(head)) {
      if (inspection.state === "unknown")
        this.#unknown.push({ name: byteText(kv.key), resource, type: typeOf(kv) });
      return;
    }
    const refer = (id: string, target: Omit<DanglingReference, "dependents">): void => {
      const name = `${target.missing} ${id}`;
      if (this.#existing.has(name)) return;
      if (!this.#references.has(name)) this.#references.set(name, { ...target, dependents: [] });
      this.#references.get(name)!.dependents.push(key);
    };
    if (namespace !== "")
      refer(namespace, { missing: "namespace", kind: "Namespace", namespace: "", name: namespace });
    if (resource.includes(".") && !BUILT_IN_GROUPS.test(resource) && !this.#defined.has(resource)) {
      const kind = "CustomResourceDefinition";
      const definition = definitionOf(resource);
      refer(resource, { missing: "definition", kind, namespace: "", name: definition });
    }
    for (const owner of object?.owners ?? []) {
      const kind = printable(owner.kind);
      refer(owner.uid, { missing: "owner", kind, namespace, name: printable(owner.name) });
    }
  }
}

/** A copy that stays valid after the next read. */
export function copyOf(kv: KeyValue): KeyValue {
  return { ...kv, key: new Uint8Array(kv.key), value: new Uint8Array(kv.value) };
}
