// How skeinctl's own commands show a value to a person. All texts are byte strings.

import { structuredPatch } from "diff";
import { toByteString } from "../../../base/text.ts";
import { printableYaml } from "../../../base/terminal/escape.ts";
import { shownYaml } from "../../../kubernetes/yaml.ts";
import {
  holdsSecret,
  isEncrypted,
  kubernetesObject,
  undisguisedObject,
} from "../../../kubernetes/recognize.ts";
import type { Kv } from "../../../remote-store/store.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { word } from "./scan.ts";

/** The unchanged lines around a change, as in diff(1). */
const CONTEXT_LINES = 3;
/** A comparison takes quadratic time. With more changed lines, both objects are shown whole. */
const CHANGED_LINES_MAX = 1000;

/** Every command that makes a `ValuePrinter` has this flag. */
export const SHOW_SECRETS_FLAG: FlagSpec = {
  name: "show-secrets",
  type: "bool",
  fallback: "false",
  usage: "show the data of Kubernetes Secrets",
};

type Stored = Pick<Kv, "key" | "value">;

function indented(lines: readonly string[]): string {
  return toByteString(lines.map((line) => `  ${printableYaml(line)}\n`).join(""));
}

function signed(sign: string, yaml: string | null): string[] {
  return (yaml ?? "")
    .split("\n")
    .slice(0, -1)
    .map((line) => `${sign} ${line}`);
}

/** Shows Kubernetes objects as YAML. Without `--show-secrets`, it returns no Secret's data. */
export class ValuePrinter {
  readonly isHex: boolean;
  readonly #showsSecrets: boolean;

  constructor(flags: Pick<FlagSet, "flag">) {
    this.isHex = flags.flag("hex");
    this.#showsSecrets = flags.flag("show-secrets");
  }

  /** What stands for a value whose bytes are not shown, such as `(Pod shop/web)`; else null. */
  label({ key, value }: Stored): string | null {
    const isHidden = !this.#showsSecrets && holdsSecret(value, key);
    if (this.isHex && !isHidden) return null;
    if (isEncrypted(value)) return `(encrypted by Kubernetes, ${value.length} bytes)`;
    const object = isHidden ? undisguisedObject(value, key) : kubernetesObject(value);
    if (object === null && !isHidden) return null;
    const parts = object === null ? ["Secret"] : [object.kind, object.name].filter(Boolean);
    const name = parts.map((part) => word(toByteString(part), false)).join(" ");
    return isHidden ? `(${name}, hidden without --show-secrets)` : `(${name})`;
  }

  /** The value as a part of a line: its label, or else its bytes. */
  inline(kv: Stored): string {
    return this.label(kv) ?? word(kv.value, this.isHex);
  }

  /** The indented YAML of a Kubernetes object; empty for any other value. */
  block(kv: Stored | undefined): string {
    return indented(signed(" ", this.#yaml(kv)));
  }

  /** The lines in which two Kubernetes objects differ. If only one is an object, its `block`. */
  changes(before: Stored | undefined, after: Stored | undefined): string {
    const from = this.#yaml(before);
    const to = this.#yaml(after);
    if (from === null || to === null) return indented(signed(" ", from ?? to));
    if (before!.value === after!.value) return "";
    if (from === to) return indented(["  # Only hidden data or managedFields differ."]);
    const limits = { context: CONTEXT_LINES, maxEditLength: CHANGED_LINES_MAX };
    const patch = structuredPatch("", "", from, to, "", "", limits);
    if (patch === undefined) return indented([...signed("-", from), ...signed("+", to)]);
    const lines = patch.hunks.flatMap((hunk) => [" ...", ...hunk.lines]).slice(1);
    return indented(lines.map((line) => `${line[0]} ${line.slice(1)}`));
  }

  #yaml(kv: Stored | undefined): string | null {
    if (kv === undefined || this.isHex || kubernetesObject(kv.value) === null) return null;
    const yaml = shownYaml(kv.value, kv.key, this.#showsSecrets);
    return yaml ?? "# This object is damaged. To see its bytes, add --hex.\n";
  }
}
