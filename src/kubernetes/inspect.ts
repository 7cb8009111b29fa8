// Judges whether a stored value is a Kubernetes object, a damaged one, or something else.
//
// Invariant: a value is "damaged" only if it is meant for an API server, and that cannot serve it.
// A rescue may leave such a value out, so every doubt yields "unknown".

import { byteText } from "../base/text.ts";
import { FRAME_MAGIC, unframe } from "./compression.ts";
import { KINDS } from "./gen/schemas.ts";
import { parseKubernetesKey, REGISTRY_PREFIX } from "./keys.ts";
import { isEncrypted, isOpaque } from "./recognize.ts";
import { checkMessage, MessageFields, utf8Text } from "./strict-protobuf.ts";

/** An entry of `metadata.ownerReferences`. */
export interface ObjectOwner {
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
}

/** What identifies an object, and what it depends on. An absent string is empty. */
export interface InspectedObject extends ObjectOwner {
  readonly namespace: string;
  readonly owners: readonly ObjectOwner[];
  /** The newest of its creation, the times of its managed fields, and a Lease's renewal. */
  readonly latestTimeMs: number | null;
}

/** "decoded" does not prove a value intact: a flipped bit inside a string still decodes. */
export type Inspection =
  | { readonly state: "decoded"; readonly object: InspectedObject }
  | { readonly state: "damaged" }
  | { readonly state: "unknown" };

const DAMAGED: Inspection = { state: "damaged" };
const UNKNOWN: Inspection = { state: "unknown" };
const MAGIC = "k8s\0";
/** Enough bytes to tell all encodings apart. */
const HEAD_BYTES = 8;
/** The envelope begins with the API version and the kind, which are shorter than this. */
const TYPE_META_BYTES_MAX = 128;
const VERSION = /^v\d+((alpha|beta)\d+)?$/;
/** A time as an API server writes it. */
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/;
/** No cipher makes this many zeros in a row, and a lost sector has more. */
const LOST_CIPHERTEXT = Buffer.alloc(32);
/** The API server's own records. They look like objects, and have no resource. */
const INTERNAL_FOLDERS = ["masterleases", "peerserverleases", "ranges"];
/** The kinds that are stored as JSON, and have no schema in k8s.io/api. */
const EXTENSION_KINDS = [
  "apiextensions.k8s.io/v1 CustomResourceDefinition",
  "apiregistration.k8s.io/v1 APIService",
];
/** The folders whose name is not the plural of their kind. */
const IRREGULAR_FOLDERS: Readonly<Record<string, string>> = {
  APIService: "apiregistration.k8s.io/apiservices",
  CustomResourceDefinition: "apiextensions.k8s.io/customresourcedefinitions",
  Endpoints: "services/endpoints",
  Ingress: "ingress",
  Node: "minions",
  ReplicationController: "controllers",
  Service: "services/specs",
};

/** The built-in kinds whose objects have no namespace. A mistake here only yields "unknown". */
const CLUSTER_SCOPED_KINDS = new RegExp(
  [
    "^(Cluster|Mutating|Validating)|Class$",
    "^(APIService|CertificateSigningRequest|CSIDriver|CSINode|CustomResourceDefinition)$",
    "^(DeviceTaintRule|FlowSchema|IPAddress|Namespace|Node|PersistentVolume|ResourceSlice)$",
    "^ResourcePoolStatusRequest$",
    "^(PriorityLevelConfiguration|ServiceCIDR|StorageVersion(Migration)?|VolumeAttachment)$",
  ].join("|"),
);

/** A resource that every API server has. Some have moved from one API group to another. */
interface BuiltIn {
  readonly kind: string;
  readonly groups: Set<string>;
}

function groupAndVersion(apiVersion: string): [string, string] {
  const slash = apiVersion.indexOf("/");
  return [apiVersion.slice(0, Math.max(slash, 0)), apiVersion.slice(slash + 1)];
}

function folderOf(kind: string): string {
  const plural = `${kind.toLowerCase().replace(/s$/, "se").replace(/y$/, "ie")}s`;
  return IRREGULAR_FOLDERS[kind] ?? plural;
}

function builtInsByFolder(): ReadonlyMap<string, BuiltIn> {
  const builtIns = new Map<string, BuiltIn>();
  for (const type of [...Object.keys(KINDS), ...EXTENSION_KINDS]) {
    const [apiVersion, kind] = type.split(" ") as [string, string];
    const folder = folderOf(kind);
    if (!builtIns.has(folder)) builtIns.set(folder, { kind, groups: new Set() });
    builtIns.get(folder)!.groups.add(groupAndVersion(apiVersion)[0]);
  }
  return builtIns;
}

const BUILT_INS = builtInsByFolder();

/** The built-in resource of a key below `prefix`, if an API server can have made that key. */
function builtInAt(key: string, prefix?: string): BuiltIn | undefined {
  const parsed = parseKubernetesKey(key, prefix);
  const builtIn = BUILT_INS.get(parsed?.resource ?? "");
  if (parsed === null || builtIn === undefined) return undefined;
  return CLUSTER_SCOPED_KINDS.test(builtIn.kind) === (parsed.namespace === "")
    ? builtIn
    : undefined;
}

/** The kind that an API server with the default prefix stores at `key`, if that is built in. */
export function builtInKindAt(key: string): string | undefined {
  return builtInAt(key)?.kind;
}

/** The folder of a built-in type below the default prefix, such as `/registry/pods`; or null. */
export function builtInFolderOf(type: Pick<ObjectOwner, "apiVersion" | "kind">): string | null {
  const folder = folderOf(type.kind);
  const builtIn = BUILT_INS.get(folder);
  return builtIn !== undefined && canStore(builtIn, type) ? REGISTRY_PREFIX + folder : null;
}

/** False if no release of Kubernetes, not even a later one, stores this type as that resource. */
function canStore({ kind, groups }: BuiltIn, type: { apiVersion: string; kind: string }): boolean {
  const [group, version] = groupAndVersion(type.apiVersion);
  return type.kind === kind && groups.has(group) && VERSION.test(version);
}

/** The result of `read`, or null if it finds a syntax error. */
function unlessMalformed<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
}

function newest(timesMs: readonly number[]): number | null {
  const valid = timesMs.filter((each) => !Number.isNaN(new Date(each).getTime()));
  return valid.length === 0 ? null : valid.reduce((a, b) => Math.max(a, b));
}

function protobufTimeMs(time: MessageFields): number {
  return (time.integer(1) ?? NaN) * 1000 + Math.floor((time.integer(2) ?? 0) / 1e6);
}

/** The field numbers are those of `ObjectMeta`, `OwnerReference` and `LeaseSpec`. */
function protobufObject(apiVersion: string, kind: string, body: Uint8Array): InspectedObject {
  const fields = new MessageFields([body]);
  const metadata = fields.message(1);
  const times = [metadata.message(8), ...metadata.messages(17).map((each) => each.message(4))];
  if (kind === "Lease") times.push(fields.message(2).message(4));
  return {
    apiVersion,
    kind,
    namespace: metadata.text(3),
    name: metadata.text(1),
    uid: metadata.text(5),
    owners: metadata.messages(13).map((owner) => ({
      apiVersion: owner.text(5),
      kind: owner.text(1),
      name: owner.text(3),
      uid: owner.text(4),
    })),
    latestTimeMs: newest(times.map(protobufTimeMs)),
  };
}

function readEnvelope(value: Uint8Array) {
  const envelope = value.subarray(MAGIC.length);
  checkMessage("Envelope", envelope);
  const fields = new MessageFields([envelope]);
  const type = fields.message(1);
  return { apiVersion: type.text(1), kind: type.text(2), body: fields.bytes(2) };
}

function inspectProtobuf(value: Uint8Array, builtIn: BuiltIn | undefined): Inspection {
  const unreadable = builtIn === undefined ? UNKNOWN : DAMAGED;
  const envelope = unlessMalformed(() => readEnvelope(value));
  if (envelope === null || (builtIn && !canStore(builtIn, envelope))) return unreadable;
  const { apiVersion, kind, body } = envelope;
  const type = KINDS[`${apiVersion} ${kind}`];
  if (type === undefined) return UNKNOWN;
  const object = unlessMalformed(() => {
    checkMessage(type, body);
    return protobufObject(apiVersion, kind, body);
  });
  if (object !== null) return { state: "decoded", object };
  // An alpha version may change the type of a field from one release to the next.
  return apiVersion.includes("alpha") ? UNKNOWN : unreadable;
}

function member(parent: unknown, name: string): unknown {
  return (parent as Record<string, unknown> | null | undefined)?.[name];
}

function textIn(parent: unknown, name: string): string {
  const value = member(parent, name);
  return typeof value === "string" ? value : "";
}

function listIn(parent: unknown, name: string): unknown[] {
  const value = member(parent, name);
  return Array.isArray(value) ? value : [];
}

function jsonObject(tree: unknown): InspectedObject {
  const metadata = member(tree, "metadata");
  const kind = textIn(tree, "kind");
  const times = listIn(metadata, "managedFields").map((each) => textIn(each, "time"));
  times.push(textIn(metadata, "creationTimestamp"));
  if (kind === "Lease") times.push(textIn(member(tree, "spec"), "renewTime"));
  return {
    apiVersion: textIn(tree, "apiVersion"),
    kind,
    namespace: textIn(metadata, "namespace"),
    name: textIn(metadata, "name"),
    uid: textIn(metadata, "uid"),
    owners: listIn(metadata, "ownerReferences").map((owner) => ({
      apiVersion: textIn(owner, "apiVersion"),
      kind: textIn(owner, "kind"),
      name: textIn(owner, "name"),
      uid: textIn(owner, "uid"),
    })),
    latestTimeMs: newest(times.map((each) => Date.parse(each))),
  };
}

/** True if Go cannot parse a time in the metadata or in the conditions of a built-in object. */
function hasMalformedTime(tree: unknown): boolean {
  const metadata = member(tree, "metadata");
  const conditions = listIn(member(tree, "status"), "conditions");
  return [
    textIn(metadata, "creationTimestamp"),
    textIn(metadata, "deletionTimestamp"),
    ...listIn(metadata, "managedFields").map((each) => textIn(each, "time")),
    ...conditions.map((each) => textIn(each, "lastTransitionTime")),
  ].some((time) => time !== "" && (!TIME.test(time) || Number.isNaN(Date.parse(time))));
}

/** Go's parser has the grammar of `JSON.parse`, and accepts invalid UTF-8 inside a string. */
function inspectJson(text: string, builtIn: BuiltIn | undefined, isObject: boolean): Inspection {
  const tree = unlessMalformed((): unknown => JSON.parse(text));
  if (tree === null) return isObject ? DAMAGED : UNKNOWN;
  const object = jsonObject(tree);
  if (object.apiVersion === "" || object.kind === "") {
    return isObject && object.uid !== "" ? DAMAGED : UNKNOWN;
  }
  // An API server drops malformed metadata of a custom resource, and serves the rest.
  if (builtIn && (!canStore(builtIn, object) || hasMalformedTime(tree))) return DAMAGED;
  // A manifest that a user has stored has no UID.
  return object.uid === "" && !isObject ? UNKNOWN : { state: "decoded", object };
}

/** The built-in resource that `key` names, if some part of it is the API server's prefix. */
function builtInBelowAnyPrefix(key: string): BuiltIn | undefined {
  for (let slash = key.indexOf("/"); slash >= 0; slash = key.indexOf("/", slash + 1)) {
    const builtIn = builtInAt(key, key.slice(0, slash + 1));
    if (builtIn !== undefined) return builtIn;
  }
  return undefined;
}

/** Below another prefix, the key alone proves nothing. It must agree with the type in the value. */
function inspectProtobufElsewhere(key: string, value: Uint8Array): Inspection {
  const inspection = inspectProtobuf(value, undefined);
  if (inspection.state === "decoded") return inspection;
  const builtIn = builtInBelowAnyPrefix(key);
  const typeMeta = utf8Text(value.subarray(0, TYPE_META_BYTES_MAX));
  return builtIn && typeMeta.includes(`${builtIn.kind}\x12`)
    ? inspectProtobuf(value, builtIn)
    : UNKNOWN;
}

/** True for text that is not meant to be a JSON object, such as YAML or another program's note. */
function isOtherText(text: string): boolean {
  // YAML begins with the name of a field, and may quote any text, also JSON.
  if (/^\w+:[ \n]/u.test(text) && !text.includes("\0")) return true;
  return !/[^\P{Cc}\t\n\r]|\ufffd|"apiVersion":|^[\t-\r ]*\{/u.test(text);
}

function headOf(value: Uint8Array): string {
  return byteText(value.subarray(0, HEAD_BYTES));
}

function inspectUncompressed(
  path: string,
  value: Uint8Array,
  definedResources?: ReadonlySet<string>,
): Inspection {
  const resource = parseKubernetesKey(path)?.resource ?? "";
  const builtIn = builtInAt(path);
  const head = headOf(value);
  if (isEncrypted(head) && Buffer.from(value).includes(LOST_CIPHERTEXT)) return DAMAGED;
  if (INTERNAL_FOLDERS.includes(resource) || isOpaque(head)) return UNKNOWN;
  if (head.startsWith(MAGIC)) {
    if (!path.startsWith(REGISTRY_PREFIX)) return inspectProtobufElsewhere(path, value);
    return inspectProtobuf(value, builtIn);
  }
  // A later release may add an encoding. If the rest is an object, only the magic has changed.
  if (head.startsWith("k8s") && inspectProtobuf(value, undefined).state !== "decoded") {
    return UNKNOWN;
  }
  if (resource === "" && !head.startsWith("{")) return UNKNOWN;
  const text = utf8Text(value);
  if (isOtherText(text)) return UNKNOWN;
  const group = resource.includes(".") ? resource.split("/")[0] : undefined;
  const isObject =
    builtIn !== undefined ||
    definedResources?.has(resource) === true ||
    (group !== undefined && text.includes(`"apiVersion":"${group}/`));
  return inspectJson(text, builtIn, isObject);
}

/**
 * Decodes the value of `key` as an API server would. It never throws. It takes the store for that
 * of an API server: in any other store, "damaged" says nothing.
 *
 * @param definedResources The custom resources that have a definition, such as
 *   `example.com/widgets`. Without it, one that has lost its `apiVersion` is "unknown".
 */
export function inspectValue(
  key: Uint8Array,
  value: Uint8Array,
  definedResources?: ReadonlySet<string>,
): Inspection {
  const path = utf8Text(key);
  const content = headOf(value).startsWith(FRAME_MAGIC) ? unframe(value) : value;
  if (content === "unreadable") return UNKNOWN;
  if (content !== "damaged") return inspectUncompressed(path, content, definedResources);
  const isCustom = parseKubernetesKey(path)?.resource.includes(".") === true;
  return isCustom || builtInBelowAnyPrefix(path) !== undefined ? DAMAGED : UNKNOWN;
}
