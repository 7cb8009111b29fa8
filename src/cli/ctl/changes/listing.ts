// Prints the changes that `changes` has selected, and counts those that it folds.

import { byteText, toByteString } from "../../../base/text.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { word } from "../explore/scan.ts";
import { SHOW_SECRETS_FLAG, ValuePrinter } from "../explore/values.ts";
import type { Io } from "../io.ts";
import { keyValue, object, quoted } from "../print/json.ts";
import { wantsJson } from "../print/printer.ts";
import type { Change } from "./from-backup.ts";
import { cutLine, cutLines } from "./long-lines.ts";
import { EXPIRY, mayBeExpiry, type Origin, Origins, type Routine } from "./routine.ts";
import { timeFields, timeWord } from "./times.ts";

/** A manager with this many changes that look routine is probably a controller. */
const SUGGESTED_FROM_CHANGES = 10;
/** The most managers that one line of the notes names. */
const NAMES_MAX = 5;

/** The flags that `Listing` reads, apart from the global ones. */
export const LISTING_FLAGS: readonly FlagSpec[] = [
  { name: "keys-only", type: "bool", fallback: "false", usage: "do not show values" },
  {
    name: "all",
    type: "bool",
    fallback: "false",
    usage: "also list Kubernetes' routine changes, and the values that its controllers write",
  },
  {
    name: "controllers",
    type: "strings",
    fallback: "",
    usage: "field managers to treat like Kubernetes' own controllers",
  },
  { name: "full-lines", type: "bool", fallback: "false", usage: "do not cut long lines" },
  SHOW_SECRETS_FLAG,
];

/** A number of changes for each field manager. Null stands for an unknown one. */
type Counts = Map<string | null, number>;

function increment(counts: Counts, manager: string | null): void {
  counts.set(manager, (counts.get(manager) ?? 0) + 1);
}

function sum(counts: Counts): number {
  return [...counts.values()].reduce((total, count) => total + count, 0);
}

/** A name from an object, which may have any characters. */
function shown(name: string): string {
  return word(toByteString(name), false);
}

/** The known managers with at least `least` changes, the busiest first. */
function busiest(counts: Counts, least: number): string[] {
  const ranked = [...counts].sort(([, a], [, b]) => b - a);
  return ranked.flatMap(([name, count]) => (name === null || count < least ? [] : shown(name)));
}

function byline(origin: Origin | null): string {
  if (origin === null) return "";
  if (origin.manager === null) return ` by an unknown manager (${origin.doubt})`;
  return ` by ${shown(origin.manager)}`;
}

/** The output of one command. Changes go to standard output, and notes to standard error. */
export class Listing {
  readonly #io: Pick<Io, "out" | "err">;
  readonly #flags: FlagSet;
  readonly #values: ValuePrinter;
  readonly #origins: Origins;
  readonly #folded = new Map<Routine, Counts>();
  /** The listed changes that `--controllers` would fold. */
  readonly #foldable: Counts = new Map();
  /** The first change of the current revision, or all of them while they look like an expiry. */
  #held: Change[] = [];
  #revision = 0;
  #hasCut = false;
  #hasAbridged = false;

  constructor(io: Pick<Io, "out" | "err">, flags: FlagSet) {
    this.#io = io;
    this.#flags = flags;
    this.#values = new ValuePrinter(flags);
    this.#origins = new Origins(flags.list("controllers"));
  }

  /**
   * Takes the next change. Its origin depends on the rest of its revision: etcd deletes all keys of
   * an expired lease together, while an API server changes one key at a time.
   */
  add(change: Change): void {
    const [first] = this.#held;
    if (change.kv.modRevision !== this.#revision) {
      this.#endRevision();
      this.#revision = change.kv.modRevision;
      this.#held.push(change);
    } else if (first !== undefined && expireTogether(first, change)) this.#held.push(change);
    else {
      for (const each of [...this.#held, change]) this.#take(each, this.#origins.of(each, false));
      this.#held = [];
    }
  }

  /** True if there was no change, not even a folded one. */
  get isEmpty(): boolean {
    return this.#revision === 0;
  }

  #endRevision(): void {
    const held = this.#held;
    this.#held = [];
    for (const change of held) {
      this.#take(change, held.length > 1 ? EXPIRY : this.#origins.of(change, true));
    }
  }

  /** Prints the last revision. Then it says what the output has left out, and how to see it. */
  finish(): void {
    this.#endRevision();
    const note = (text: string): void => this.#io.err(`${text}\n`);
    const total = [...this.#folded.values()].reduce((count, counts) => count + sum(counts), 0);
    if (total > 0) {
      note(`Folded ${total} routine ${total === 1 ? "change" : "changes"}. To see all, add --all.`);
    }
    for (const [routine, counts] of this.#folded) {
      const names = busiest(counts, 1);
      if (names.length > NAMES_MAX) names.splice(NAMES_MAX, Infinity, "and others");
      const by = names.length === 0 ? "" : ` (${names.join(", ")})`;
      note(`  ${routine}: ${sum(counts)}${by}`);
    }
    if (this.#hasAbridged) note("The values that controllers wrote are shown only with --all.");
    const suggested = busiest(this.#foldable, SUGGESTED_FROM_CHANGES).slice(0, NAMES_MAX);
    if (suggested.length > 0) {
      note(`If these are controllers, fold their updates with --controllers ${suggested.join()}`);
    }
    if (this.#hasCut) note("Long lines were cut. To see them whole, add --full-lines.");
  }

  #take(change: Change, origin: Origin | null): void {
    if (origin !== null && !this.#flags.flag("all")) {
      const { routine, manager } = origin;
      if (routine !== null) {
        if (!this.#folded.has(routine)) this.#folded.set(routine, new Map());
        return increment(this.#folded.get(routine)!, manager);
      }
      if (origin.looksRoutine) increment(this.#foldable, manager);
    }
    this.#io.out(wantsJson(this.#flags) ? this.#json(change, origin) : this.#text(change, origin));
  }

  #json({ type, kv, prevKv, time }: Change, origin: Origin | null): string {
    const hasValues = !this.#flags.flag("keys-only");
    const { manager = null, routine = null } = origin ?? {};
    return `${object([
      ["type", `"${type.toUpperCase()}"`],
      ["kv", keyValue(kv, hasValues)],
      ["prev_kv", prevKv && hasValues ? keyValue(prevKv) : null],
      ...timeFields(time),
      ["manager", manager === null ? null : quoted(manager)],
      ["manager_unknown", origin?.doubt ? quoted(origin.doubt) : null],
      ["routine", routine === null ? null : quoted(routine)],
    ])}\n`;
  }

  #text({ type, kv, prevKv, time }: Change, origin: Origin | null): string {
    const values = this.#values;
    const key = word(byteText(kv.key), values.isHex);
    const when = `${time ? `${timeWord(time)} ` : ""}${kv.modRevision}`;
    const start = `${when} ${type.toUpperCase()} ${key}`;
    if (this.#flags.flag("keys-only") || type === "delete") return `${start}${byline(origin)}\n`;
    const after = { key: byteText(kv.key), value: byteText(kv.value) };
    const label = values.label(after) ?? this.#cut(values.inline(after), cutLine);
    const heading = `${start} ${label}${byline(origin)}`;
    if (origin?.isController === true && !this.#flags.flag("all")) {
      this.#hasAbridged = true;
      const fields = kv.version === 1 ? "created" : origin.fields.map(shown).join(", ");
      return `${heading}: ${this.#cut(fields || "metadata.managedFields", cutLine)}\n`;
    }
    const before = prevKv && { key: after.key, value: byteText(prevKv.value) };
    return `${heading}\n${this.#cut(values.changes(before, after), cutLines)}`;
  }

  #cut(text: string, cut: (text: string) => string): string {
    const shorter = this.#flags.flag("full-lines") ? text : cut(text);
    this.#hasCut ||= shorter !== text;
    return shorter;
  }
}

function expireTogether(first: Change, next: Change): boolean {
  return first.prevKv?.lease === next.prevKv?.lease && mayBeExpiry(first) && mayBeExpiry(next);
}
