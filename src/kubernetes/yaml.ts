// Load this module with `import()`: it brings the schemas and the YAML library.

import { stringify } from "yaml";
import { decodeObject, type Tree } from "./decode.ts";
import {
  hasSecretManifest,
  holdsSecret,
  type KubernetesObject,
  kubernetesObject,
  undisguisedObject,
} from "./recognize.ts";
import type { ByteString } from "../remote-store/store.ts";

/** Not valid base64, so the API server refuses a Secret that is applied with hidden data. */
const HIDDEN = "(hidden)";
/** The fields of a Secret that hold no secret. */
const PUBLIC_FIELDS = ["apiVersion", "kind", "metadata", "type", "immutable"];
/** The tags and lengths of protobuf have such characters, and the public fields have none. */
const CONTROL = /\p{Cc}/u;

/** YAML in kubectl's style. Strings such as `yes` and `1e3` are quoted for YAML 1.1 and 1.2. */
export function yamlText(value: unknown): string {
  const style = { sortMapEntries: true, indentSeq: false, lineWidth: 0 };
  return stringify(value, { ...style, compat: "yaml-1.1" });
}

function isTree(value: unknown): value is Tree {
  return typeof value === "object" && value !== null;
}

function hide(parent: Tree, name: string): void {
  const value = parent[name];
  if (isTree(value)) for (const key of Object.keys(value)) value[key] = HIDDEN;
  else if (value !== undefined) parent[name] = HIDDEN;
}

/** Hides the texts that have bytes of protobuf. A damaged length or tag can put the data there. */
function hideSwallowed(tree: Tree): void {
  for (const [name, value] of Object.entries(tree)) {
    if (CONTROL.test(name)) delete tree[name];
    else if (name.startsWith("field ") || (typeof value === "string" && CONTROL.test(value)))
      tree[name] = HIDDEN;
    else if (isTree(value)) hideSwallowed(value);
  }
}

/** Hides the data of each Secret in `tree`. A nested one without data is only a reference. */
function hideSecrets(tree: Tree, isWhole: boolean): void {
  if (tree["kind"] === "Secret" && (isWhole || "data" in tree || "stringData" in tree)) {
    for (const name of Object.keys(tree)) if (!PUBLIC_FIELDS.includes(name)) hide(tree, name);
    // `kubectl apply` and other tools copy the data into an annotation.
    const metadata = isTree(tree["metadata"]) ? tree["metadata"] : {};
    hide(metadata, "annotations");
    // With a damaged tag, an entry of the data is read as the fields `name` and `generateName`.
    if (!String(metadata["name"]).startsWith(String(metadata["generateName"])))
      hide(metadata, "generateName");
    hideSwallowed(tree);
  }
  for (const [name, value] of Object.entries(tree)) {
    if (isTree(value)) hideSecrets(value, false);
    else if (typeof value === "string" && hasSecretManifest(value)) tree[name] = HIDDEN;
  }
}

/**
 * What skeinctl and the console show instead of a value's bytes. Null if they may show the bytes.
 *
 * Invariant: unless `showsSecrets` is set, a value that holds a Secret never gives null.
 */
export function shownYaml(
  value: ByteString,
  key: ByteString,
  showsSecrets: boolean,
): string | null {
  const object = showsSecrets ? kubernetesObject(value) : undisguisedObject(value, key);
  const yaml = object && kubernetesYaml(object, showsSecrets);
  return yaml ?? (!showsSecrets && holdsSecret(value, key) ? `value: ${HIDDEN}\n` : null);
}

/**
 * The object as `kubectl get -o yaml` shows it, and so without `metadata.managedFields`. Null if
 * the object is damaged.
 */
export function kubernetesYaml(object: KubernetesObject, showsSecrets: boolean): string | null {
  try {
    const tree = decodeObject(object);
    const metadata = isTree(tree["metadata"]) ? tree["metadata"] : {};
    delete metadata["managedFields"];
    if (!showsSecrets) hideSecrets(tree, true);
    return yamlText(tree);
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return null;
    throw error;
  }
}
