// Load this module with `import()`: it brings the schemas and the YAML library.

import { stringify } from "yaml";
import { decodeObject, type Tree } from "./kubernetes-decode.ts";
import { isSecret, type KubernetesObject } from "./kubernetes.ts";

/** Not valid base64, so the API server refuses a Secret that is applied with hidden data. */
const HIDDEN = "(hidden)";
/** The fields of a Secret that hold no secret. */
const PUBLIC_FIELDS = ["apiVersion", "kind", "metadata", "type", "immutable"];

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

/**
 * The object as `kubectl get -o yaml` shows it, and so without `metadata.managedFields`. Null if
 * the object is damaged.
 */
export function kubernetesYaml(object: KubernetesObject, showsSecrets: boolean): string | null {
  try {
    const tree = decodeObject(object);
    const metadata = isTree(tree["metadata"]) ? tree["metadata"] : {};
    delete metadata["managedFields"];
    if (isSecret(object) && !showsSecrets) {
      for (const name of Object.keys(tree)) if (!PUBLIC_FIELDS.includes(name)) hide(tree, name);
      // `kubectl apply` and other tools copy the data into an annotation.
      hide(metadata, "annotations");
    }
    return yamlText(tree);
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return null;
    throw error;
  }
}
