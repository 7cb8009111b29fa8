// Can today's API server read a value? One value that it cannot read makes each list of its
// resource fail, and can keep a restarted API server from getting ready.
//
// The API server's configuration is not in the store. So the evidence is the live values of the
// same resource, which it must be able to read, and the definitions of custom resources.

import { isEncrypted, isOpaque, kubernetesObject, wireFields } from "../../kubernetes/recognize.ts";
import { firstOf } from "../../remote-store/scan.ts";
import { type ByteString, folderRange, type Kv, oneKey } from "../../remote-store/store.ts";
import { whyNotServing } from "./backends.ts";
import { caution, type Cluster, type Findings, obstacle } from "./cluster.ts";
import {
  API_SERVICES,
  definedFolder,
  DEFINITIONS,
  isActive,
  isCustom,
  keyOf,
  resourceFolder,
  SERVICES,
  type StoredObject,
} from "./object.ts";

/** An encrypted value begins with `k8s:enc:PROVIDER:VERSION:NAME:`. */
const ENVELOPE = /^k8s:enc:([^:]*):([^:]*):([^:]*):/;
/** The field of a KMS v2 `EncryptedObject` that names the key in the KMS. */
const KMS_KEY_ID_FIELD = 2;
const NO_KEY = "identity";
/** Each comparison with the past is a request. One unchanged value is enough, and most are. */
const COMPARED_VALUES_MAX = 100;

function kmsKeyId(message: ByteString): string {
  try {
    for (const [number, id] of wireFields(message)) if (number === KMS_KEY_ID_FIELD) return `${id}`;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  return "unknown";
}

/** The provider and key that a value needs, such as `aescbc key1`. They are in the clear. */
function encryptionOf(value: ByteString): string {
  if (!isEncrypted(value)) return NO_KEY;
  const [header = "", provider = "unknown", version, name = ""] = ENVELOPE.exec(value) ?? [];
  if (provider !== "kms") return `${provider} ${name}`;
  const plugin = `kms ${version} ${name}`;
  return version === "v2" ? `${plugin}, key id ${kmsKeyId(value.slice(header.length))}` : plugin;
}

/** What the live values of a resource say about a key. `sameName` may be another key. */
type KeyEvidence = "noValues" | "otherKeys" | "sameName" | "sameKey";

/** A value that was there at the same time as `kv`, with the same key name, has the same key. */
async function hasCoexisted(live: Kv, kv: Kv, { origin }: Cluster): Promise<boolean> {
  if (!origin.isForeign && live.modRevision <= kv.modRevision) return true;
  return (await firstOf(origin.past.scan(oneKey(live.key))))?.value === live.value;
}

function keyEvidence(folder: ByteString, kv: Kv, cluster: Cluster): Promise<KeyEvidence> {
  const wanted = encryptionOf(kv.value);
  return cluster.once(`key ${folder} ${wanted}`, async () => {
    let evidence: KeyEvidence = "noValues";
    let compared = 0;
    for await (const live of cluster.now.scan(folderRange(folder))) {
      if (encryptionOf(live.value) === wanted) {
        if (wanted === NO_KEY || (await hasCoexisted(live, kv, cluster))) return "sameKey";
        evidence = "sameName";
        if (++compared === COMPARED_VALUES_MAX) break;
      } else if (evidence === "noValues") evidence = "otherKeys";
    }
    return evidence;
  });
}

async function* encryptionFindings(object: StoredObject, cluster: Cluster): Findings {
  const { kv, prefix, resource } = object;
  const key = encryptionOf(kv.value);
  let evidence = await keyEvidence(resourceFolder(object), kv, cluster);
  if (key === NO_KEY) {
    // Namespaces are encrypted only by a wildcard, which covers this resource too.
    if (evidence === "noValues") evidence = await keyEvidence(`${prefix}namespaces/`, kv, cluster);
    if (evidence !== "otherKeys") return;
    yield obstacle(
      "it is not encrypted, but all live values are. " +
        "If the API server still has the provider identity, add --force",
    );
  } else if (evidence === "noValues" || evidence === "otherKeys") {
    yield obstacle(
      `it is encrypted with the key "${key}", which no live value of ${resource} uses. ` +
        "Give the API server that key again, and then add --force",
    );
  } else if (evidence === "sameName" && cluster.origin.isForeign) {
    yield obstacle(
      `it is encrypted with the key "${key}" of another cluster or history. ` +
        "If this API server has the same secret under that name, add --force",
    );
  } else if (evidence === "sameName") {
    // That is what a rotation leaves behind, also one that gives a new secret the old name.
    yield obstacle(
      `it is encrypted with the key "${key}", and all live ${resource} with that name were ` +
        "written later. If the API server still has the same secret under that name, add --force",
    );
  }
}

function isStable(apiVersion: string): boolean {
  return /(^|\/)v\d+$/.test(apiVersion);
}

/** Kubernetes removes alpha and beta versions, but no stable one. */
async function* builtInFindings(object: StoredObject, cluster: Cluster): Findings {
  const { resource, fields } = object;
  const wanted = fields?.apiVersion;
  if (wanted === undefined) return;
  const folder = resourceFolder(object);
  const stored = await cluster.once(`version ${folder} ${wanted}`, async () => {
    let other: string | undefined;
    for await (const { value } of cluster.now.scan(folderRange(folder))) {
      const live = kubernetesObject(value)?.apiVersion;
      if (live === wanted || (live && isStable(live) && isStable(wanted))) return wanted;
      other ??= live;
    }
    return other;
  });
  // Every release stores these two resources in their beta version, or can read it.
  if (stored === wanted || resource === DEFINITIONS || resource === API_SERVICES) return;
  if (stored !== undefined) {
    yield obstacle(
      `it is stored as ${wanted}, but the live ${resource} as ${stored}. ` +
        "If the API server can still read that version, add --force",
    );
  } else if (!isStable(wanted)) {
    yield obstacle(
      `it is stored as ${wanted}, and no live value shows that this version still exists. ` +
        "If kubectl api-versions lists it, add --force",
    );
  }
}

/** The versions in which a custom resource may be stored. An encrypted one does not tell. */
function versionsOf({ fields }: StoredObject, itsDefinition: StoredObject | undefined) {
  const version = fields?.apiVersion?.split("/").at(-1);
  return version === undefined ? (itsDefinition?.fields?.status?.storedVersions ?? []) : [version];
}

/** Why the API server cannot read `object` with `definition`, as what follows its name; or null. */
async function misfit(
  object: StoredObject,
  versions: readonly string[],
  definition: StoredObject,
  cluster: Cluster,
): Promise<string | null> {
  const { scope, names, conversion, versions: defined } = definition.fields?.spec ?? {};
  const missing = versions.find((each) => defined?.every(({ name }) => name !== each));
  if (missing !== undefined) return `has no version ${missing}`;
  if (scope !== undefined && (scope === "Cluster") !== (object.namespace === "")) {
    return `has the scope ${scope}`;
  }
  const kind = object.fields?.kind;
  if (kind !== undefined && names?.kind !== undefined && kind !== names.kind) {
    return `has the kind ${names.kind}, not ${kind}`;
  }
  const service = (conversion?.webhook?.clientConfig ?? conversion?.webhookClientConfig)?.service;
  // The API server converts every object of another version before it can list any.
  const storage = defined?.find((each) => each.storage === true)?.name;
  const isConverted = storage !== undefined && versions.some((each) => each !== storage);
  if (service === undefined) {
    if (!isConverted || conversion?.strategy !== "Webhook") return null;
    return "converts versions at a URL, which the undo cannot check. If that answers, add --force";
  }
  if (defined?.length === 1) return null;
  const converts = `converts versions with the Service ${service.namespace}/${service.name}`;
  if (isConverted) {
    const problem = await whyNotServing(definition.prefix, service, cluster);
    return problem && `${converts}, which ${problem}`;
  }
  const key = keyOf(definition.prefix, SERVICES, service.namespace, service.name);
  return isActive(await cluster.get(key)) ? null : `${converts}, which is gone`;
}

/** True if an aggregated API server serves the group, so that its resources need no definition. */
function isAggregated(prefix: ByteString, group: ByteString, cluster: Cluster): Promise<boolean> {
  return cluster.once(`aggregated ${prefix} ${group}`, async () => {
    for await (const { name, fields } of cluster.now.list(`${prefix}${API_SERVICES}/`)) {
      if (name.slice(name.indexOf(".") + 1) === group && fields?.spec?.service) return true;
    }
    return false;
  });
}

async function* customFindings(object: StoredObject, cluster: Cluster): Findings {
  const { prefix, resource } = object;
  const [group, plural] = resource.split("/") as [string, string];
  const name = `${plural}.${group}`;
  const key = keyOf(prefix, DEFINITIONS, "", name);
  const definition = await cluster.get(key);
  if (!isActive(definition)) {
    if (await isAggregated(prefix, group, cluster)) return yield* builtInFindings(object, cluster);
    return yield obstacle(
      `its definition is ${definition ? "being deleted" : "gone"}. ` +
        `First install it, or bring it back with skeinctl undo ${key}`,
    );
  }
  const before = await cluster.once(`past ${key}`, () => cluster.origin.past.get(key));
  const versions = versionsOf(object, before);
  const problem = await misfit(object, versions, definition, cluster);
  if (problem !== null) yield obstacle(`its definition ${name} now ${problem}`);
  if (definition.fields === null || versions.length === 0) {
    yield caution(`the stored version of the ${resource} could not be compared with ${name}.`);
  }
  const recorded = definition.fields?.status?.storedVersions;
  const unrecorded = versions.find((each) => recorded?.includes(each) === false);
  if (unrecorded !== undefined) {
    yield caution(
      `${name} does not list ${unrecorded} among its stored versions. ` +
        `Write the restored ${plural} again with kubectl before that version is removed.`,
    );
  }
}

/** An old definition must fit the objects that have been stored since then. */
async function* definitionFindings(definition: StoredObject, cluster: Cluster): Findings {
  const current = await cluster.now.get(definition.kv.key);
  for await (const object of cluster.now.list(definedFolder(definition))) {
    if (cluster.steps.has(object.kv.key)) continue;
    const problem = await misfit(object, versionsOf(object, current), definition, cluster);
    if (problem === null) continue;
    return yield obstacle(
      `it ${problem.split(". ")[0]}, so ${object.kv.key} could not be read any more`,
    );
  }
}

/** The evidence that the API server cannot read `object`, or others because of it. */
export async function* readingFindings(object: StoredObject, cluster: Cluster): Findings {
  const { kv, prefix, resource, fields } = object;
  if (fields === null && !isOpaque(kv.value)) {
    yield obstacle("its value is not an object that the API server can decode");
  }
  yield* encryptionFindings(object, cluster);
  const isDefined = isCustom(object) && (await cluster.homeOf(object)) === prefix;
  yield* isDefined ? customFindings(object, cluster) : builtInFindings(object, cluster);
  if (resource === DEFINITIONS) yield* definitionFindings(object, cluster);
  if (fields === null) {
    yield caution(
      `the ${resource} are ${isEncrypted(kv.value) ? "encrypted" : "not decoded"}, so the undo ` +
        "cannot see their versions, owners, addresses or volumes, or that a deletion had begun.",
    );
  }
}
