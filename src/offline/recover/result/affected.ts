// Collects the keys that a result may not have as the store last had them.

import { byteBuffer } from "../../../base/text.ts";
import { printable } from "../../../base/terminal/escape.ts";
import { parseKubernetesKey } from "../../../kubernetes/keys.ts";
import { type AffectedKey, type Effect, LISTED_MAX } from "../report.ts";

/** An older version of one of these brings back credentials or rights. */
const SENSITIVE = /^(secrets|serviceaccounts|(cluster)?role(binding)?s)$/u;
const GOES_BACK: readonly Effect[] = ["olderVersion", "outdated", "revived"];
/** If a key has several effects, the report has the first one of this list. */
const PRECEDENCE: readonly Effect[] = [
  "leftOut",
  "olderVersion",
  "undecodable",
  "missing",
  "revived",
  "outdated",
  "fromWal",
  "doubtful",
  "repaired",
  "unchecked",
];

/** The text of a key, from its `byteText`. */
export function keyText(name: string): string {
  return printable(byteBuffer(name));
}

/** Lower for the keys that an operator must see first. */
function urgencyOf({ effect, isCertain, resource }: AffectedKey): number {
  if (SENSITIVE.test(resource) && GOES_BACK.includes(effect)) return isCertain ? 0 : 1;
  // These two need nothing from the operator.
  if (effect === "repaired" || effect === "unchecked") return effect === "repaired" ? 4 : 5;
  return isCertain ? 2 : 3;
}

/** The affected keys of one result. */
export class AffectedKeys {
  /** True if a key was not listed, because there were too many. */
  isCut = false;
  readonly #byName = new Map<string, AffectedKey>();

  /** `name` is the `byteText` of the key. `revision` is that of the change in question, or 0. */
  add(name: string, effect: Effect, isCertain: boolean, revision = 0): void {
    const known = this.#byName.get(name);
    if (known === undefined && this.#byName.size >= LISTED_MAX) {
      this.isCut = true;
      return;
    }
    if (known !== undefined) {
      const order = PRECEDENCE.indexOf(effect) - PRECEDENCE.indexOf(known.effect);
      if (order > 0 || (order === 0 && !isCertain)) return;
    }
    const key = keyText(name);
    const { resource = "", namespace = "", name: objectName = "" } = parseKubernetesKey(key) ?? {};
    const found = { key, effect, isCertain, revision, resource, namespace, name: objectName };
    this.#byName.set(name, found);
  }

  /** The most urgent ones first, and then the most recent ones. */
  list(): AffectedKey[] {
    return [...this.#byName.values()].sort(
      (a, b) =>
        urgencyOf(a) - urgencyOf(b) ||
        PRECEDENCE.indexOf(a.effect) - PRECEDENCE.indexOf(b.effect) ||
        b.revision - a.revision,
    );
  }
}
