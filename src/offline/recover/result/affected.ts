// Collects the keys that a result may not have as the store last had them.

import { byteBuffer } from "../../../base/text.ts";
import { printable } from "../../../base/terminal/escape.ts";
import { parseKubernetesKey } from "../../../kubernetes/keys.ts";
import { type AffectedKey, type Effect, LISTED_MAX } from "../report.ts";

/** An older version of one of these brings back credentials or rights. */
const SENSITIVE = /^(secrets|serviceaccounts|(cluster)?role(binding)?s)$/u;
/** Other objects depend on these, so the report begins with them, in this order. */
export const FOUNDATIONS = [
  "namespaces",
  "apiextensions.k8s.io/customresourcedefinitions",
  "secrets",
];
/** The effects that need the least from the operator, in the order in which a report ends. */
const MINOR: readonly Effect[] = ["fromWal", "dropped", "doubtful", "repaired", "unchecked"];
const OF_LATER_WRITES: readonly Effect[] = ["missing", "revived", "outdated"];
/** A later write that the files lack, or one of another history, makes each of these untrue. */
const UNDONE_BY_WRITES: readonly Effect[] = [...OF_LATER_WRITES, "fromWal", "dropped"];
const GOES_BACK: readonly Effect[] = ["olderVersion", "outdated", "revived"];
/** If a key has several effects, the report has the first one of this list. */
const PRECEDENCE: readonly Effect[] = [
  "leftOut",
  "olderVersion",
  "undecodable",
  ...OF_LATER_WRITES,
  ...MINOR,
];

/** The text of a key, from its `byteText`. */
export function keyText(name: string): string {
  return printable(byteBuffer(name));
}

/** Lower for the keys that an operator must see first. */
function urgencyOf({ effect, resource }: AffectedKey): number {
  if (MINOR.includes(effect)) return MINOR.indexOf(effect) + 2;
  if (FOUNDATIONS.includes(resource)) return FOUNDATIONS.indexOf(resource) - FOUNDATIONS.length;
  return SENSITIVE.test(resource) && GOES_BACK.includes(effect) ? 0 : 1;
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

  /** Call it if the files may lack a write that has changed one of these keys again. */
  doubtLaterWrites(): void {
    for (const [name, key] of this.#byName) {
      if (UNDONE_BY_WRITES.includes(key.effect))
        this.#byName.set(name, { ...key, isCertain: false });
    }
  }

  /** The most urgent ones first, and then the most recent ones. */
  list(): AffectedKey[] {
    return [...this.#byName.values()].sort(
      (a, b) =>
        urgencyOf(a) - urgencyOf(b) ||
        Number(b.isCertain) - Number(a.isCertain) ||
        PRECEDENCE.indexOf(a.effect) - PRECEDENCE.indexOf(b.effect) ||
        b.revision - a.revision,
    );
  }
}
