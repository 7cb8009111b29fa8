import { isUtf8 } from "node:buffer";
import { byteText, lossyText, toByteString } from "../../../base/text.ts";
import type { KeyValue } from "../../../client/index.ts";
import { shownYaml, yamlText } from "../../../kubernetes/yaml.ts";
import { holdsSecret } from "../../../kubernetes/recognize.ts";
import { word } from "../explore/scan.ts";
import type { Invocation } from "../io.ts";

/** The library fails to escape these characters, and loses the spaces of an all-blank text. */
// Text: it tests decoded values, for what the library takes for a space.
const UNWRITABLE = /[\x7f-\x9f\u2028\u2029\ufffe\uffff]|^(?=\s*$)(?=\s*\n)\s* /;

/** A line such as `key: text`. Bytes that YAML text cannot keep get YAML's tag for base64. */
function entry(name: string, bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString();
  if (isUtf8(bytes) && !UNWRITABLE.test(text)) return yamlText({ [name]: text });
  return `${name}: !!binary ${Buffer.from(bytes).toString("base64")}\n`;
}

function documentOf({ key, value }: KeyValue, showsSecrets: boolean): string {
  const yaml = shownYaml(byteText(value), byteText(key), showsSecrets);
  const isHidden = !showsSecrets && holdsSecret(byteText(value), byteText(key));
  const hint = isHidden ? "# This Secret is hidden. To see it, add --show-secrets.\n" : "";
  if (yaml !== null) return `# ${lossyText(word(byteText(key), false))}\n${hint}${yaml}`;
  return entry("key", key) + entry("value", value);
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
