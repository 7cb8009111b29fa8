import { isUtf8 } from "node:buffer";
import { fromByteString, toByteString } from "../../../base/go/go-text.ts";
import type { KeyValue } from "../../../client/index.ts";
import { kubernetesYaml, yamlText } from "../../../programs/keyspace/kubernetes-yaml.ts";
import { isSecret, kubernetesObject } from "../../../programs/keyspace/kubernetes.ts";
import { word } from "../explore/scan.ts";
import type { Invocation } from "../io.ts";
import { byteText } from "./simple.ts";

/** A line such as `key: text`. Bytes that are not UTF-8 get YAML's tag for base64. */
function entry(name: string, bytes: Uint8Array): string {
  if (isUtf8(bytes)) return yamlText({ [name]: Buffer.from(bytes).toString() });
  return `${name}: !!binary ${Buffer.from(bytes).toString("base64")}\n`;
}

function documentOf({ key, value }: KeyValue, showsSecrets: boolean): string {
  const object = kubernetesObject(byteText(value));
  const yaml = object && kubernetesYaml(object, showsSecrets);
  const isHidden = isSecret(object) && !showsSecrets;
  const hint = isHidden ? "# This Secret is hidden. To see it, add --show-secrets.\n" : "";
  if (yaml !== null) return `# ${fromByteString(word(byteText(key), false))}\n${hint}${yaml}`;
  return entry("key", key) + (isHidden ? hint : entry("value", value));
}

/** Prints one YAML document for each key: its Kubernetes object, or else `key` and `value`. */
export function printYaml(kvs: readonly KeyValue[], { flags, io }: Invocation): void {
  for (const [at, kv] of kvs.entries()) {
    const text = flags.flag("keys-only")
      ? entry("key", kv.key)
      : documentOf(kv, flags.flag("show-secrets"));
    io.out(toByteString(at === 0 ? text : `---\n${text}`));
  }
}
