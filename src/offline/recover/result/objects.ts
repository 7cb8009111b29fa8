// Reads the live objects of Kubernetes in a result. They can refute it, and cannot prove it: a
// flipped bit inside a string still decodes.

import { printable } from "../../../base/terminal/escape.ts";
import { type InspectedObject, inspectValue } from "../../../kubernetes/inspect.ts";
import { parseKubernetesKey, REGISTRY_PREFIX } from "../../../kubernetes/keys.ts";
import { hasKubernetesMagic, isOpaque } from "../../../kubernetes/recognize.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { byteText } from "../../../storage/salvage/plain-buckets.ts";
import { storedRange } from "../../snapshot-reader.ts";
import { keyAt } from "../look-back.ts";
import { type DanglingReference, LISTED_MAX } from "../report.ts";
import { isSame } from "../requests.ts";

const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const DEFINITIONS = `${REGISTRY_PREFIX}apiextensions.k8s.io/customresourcedefinitions`;
const DEFINITION_KEYS = {
  key: Buffer.from(`${DEFINITIONS}/`),
  rangeEnd: Buffer.from(`${DEFINITIONS}0`),
};
/** The API server's own resources whose keys begin with a group, as those of custom ones do. */
const BUILT_IN_GROUPS = /^api(extensions|registration)\.k8s\.io\//u;
/** Enough bytes to tell an encrypted value. */
const HEAD_BYTES = 8;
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

/** The bytes of a protobuf value up to the end of its version and kind; empty for other values. */
function typeOf({ value }: KeyValue): string {
  const isProtobuf = value[TYPE_LENGTH_AT - 1] === TYPE_TAG;
  return isProtobuf ? byteText(value.subarray(0, TYPE_LENGTH_AT + 1 + value[TYPE_LENGTH_AT]!)) : "";
}

/** True if two types differ in one bit, unless that makes the next version, as from v2 to v3. */
function isFlipped(type: string, known: string): boolean {
  if (type.length !== known.length) return false;
  const places = Array.from({ length: type.length }, (_, at) => at).filter(
    (at) => type[at] !== known[at],
  );
  if (places.length !== 1) return false;
  const is = type.charCodeAt(places[0]!);
  const was = known.charCodeAt(places[0]!);
  const bits = is ^ was;
  return (bits & (bits - 1)) === 0 && is !== was + 1;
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
  decodedCount = 0;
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
  readonly #misnamed: string[] = [];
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
    for (const name of [...this.#withFlippedType(), ...this.#withUndefinedType(store)])
      this.damaged.set(name, copyOf(keyAt(store, Buffer.from(name, "latin1"))!));
    // No disk damages most values and spares their leaves. Another program has written these.
    if (this.damaged.size > Math.max(this.decodedCount, FEW_DAMAGED)) this.damaged.clear();
  }

  /** The object in a value; null if it is damaged or unknown. */
  decode({ key, value }: Pick<KeyValue, "key" | "value">): InspectedObject | null {
    const damaged = this.damaged.get(byteText(key));
    if (damaged !== undefined && isSame(damaged.value, value)) return null;
    const inspection = inspectValue(key, value, this.#defined);
    return inspection.state === "decoded" ? inspection.object : null;
  }

  /**
   * The `byteText` of the keys whose value may be damaged, although that is not proven: it has
   * another name than its key, or is unknown while other objects of its resource decode.
   */
  suspects(): string[] {
    const odd = this.#unknown.filter(({ resource }) => this.#types.has(resource));
    return [...this.#misnamed, ...odd.map(({ name }) => name)];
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
      const key = Buffer.from(`${DEFINITIONS}/${definitionOf(resource)}`, "latin1");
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

  #read(kv: KeyValue): void {
    const inspection = inspectValue(kv.key, kv.value, this.#defined);
    const object = inspection.state === "decoded" ? inspection.object : null;
    if (inspection.state === "damaged") this.damaged.set(byteText(kv.key), copyOf(kv));
    this.#hasApiServer ||= hasKubernetesMagic(byteText(kv.value.subarray(0, HEAD_BYTES)));
    if (object !== null) {
      this.decodedCount += 1;
      this.time.note(object, kv.modRevision);
      this.#existing.add(`owner ${object.uid}`);
    }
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
    // Only an API server writes protobuf. It names each object, and fails on one without a name.
    if (object?.name === "" && typeOf(kv) !== "") this.damaged.set(byteText(kv.key), copyOf(kv));
    const isMisnamed = object !== null && object.name !== "" && printable(object.name) !== name;
    if (isMisnamed) this.#misnamed.push(byteText(kv.key));
    // Another program's key may look like that of an object.
    if (object === null && !isOpaque(byteText(kv.value.subarray(0, HEAD_BYTES)))) {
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
