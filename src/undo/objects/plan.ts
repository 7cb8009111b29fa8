// Decides what becomes of each Kubernetes object of an undo. `planUndo` sends every object here.
//
// Invariant: without --force, an object is written only if `findingsOf` has no obstacle, at the
// preview and again just before its transaction.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { REGISTRY_PREFIX } from "../../kubernetes/keys.ts";
import { isStoredObject } from "../../kubernetes/recognize.ts";
import {
  type ByteString,
  isOneKey,
  type Kv,
  type Scan,
  type Store,
} from "../../remote-store/store.ts";
import { type Change, UndoError, type UndoNotes, type UndoOptions } from "../undo-types.ts";
import { Cluster, type Origin } from "./cluster.ts";
import { guardedStore } from "./guard.ts";
import { isDefaultAccount, isManaged } from "./managed.ts";
import {
  DEFINITIONS,
  fieldsOf,
  isActive,
  isSameObject,
  objectOf,
  ownersOf,
  type Step,
  type StoredObject,
  subjectOf,
} from "./object.ts";
import { inWriteOrder, ownerLookup } from "./order.ts";
import { bestOwner } from "./owners.ts";
import { ObjectReader } from "./reader.ts";
import { findingsOf } from "./rules.ts";

/** Objects depend on each other, so all are held. Decoded, they take a few times as much. */
export const HELD_BYTES_MAX = 256 * 2 ** 20;

const DISCARDS_CHANGES =
  "some objects have changed since the undo, perhaps only by their controllers. " +
  "The take-back discards those changes too.";

/** @throws UndoError if an undo holds more than `HELD_BYTES_MAX`. */
export function checkHeld(bytes: number): void {
  if (bytes <= HELD_BYTES_MAX) return;
  throw new UndoError(
    `the Kubernetes objects of this undo have more than ${HELD_BYTES_MAX / 2 ** 20} MiB. ` +
      "Undo one resource at a time, with --prefix, and begin with the owners",
  );
}

/** A compaction after the preview must not stop the undo. The checks then do without the past. */
function unlessCompacted(scan: Scan): Scan {
  return async function* (keys) {
    try {
      yield* scan(keys);
    } catch (error) {
      if (!isErrorNamed(error, "Compacted")) throw error;
    }
  };
}

function count(counts: Map<ByteString, number>, { resource }: StoredObject): void {
  counts.set(resource, (counts.get(resource) ?? 0) + 1);
}

function changeOf(step: Step, joinsPrevious: boolean): Change {
  const { past, current } = step;
  const put = current === undefined ? "create" : "update";
  const kind = past === undefined ? "delete" : put;
  const { key } = subjectOf(step).kv;
  const isDependent = kind === "create" && ownersOf(past!).length > 0;
  return { kind, key, past: past?.kv, current: current?.kv, joinsPrevious, isDependent };
}

/** Groups of steps, each for one transaction. Deletions come first, and free their addresses. */
function inStepOrder(steps: readonly Step[]): Step[][] {
  const stepOf = new Map(steps.map((step) => [subjectOf(step), step]));
  const written = steps.flatMap(({ past }) => past ?? []);
  const deleted = steps.flatMap(({ past, current }) => (past ? [] : current!));
  const isContainer = ({ resource }: StoredObject) =>
    [DEFINITIONS, "namespaces"].includes(resource);
  const groups = [
    ...inWriteOrder(deleted.filter((each) => !isContainer(each))),
    ...deleted.filter(isContainer).map((each) => [each]),
    ...inWriteOrder(written),
  ];
  return groups.map((group) => group.map((object) => stepOf.get(object)!));
}

/** Collects the objects of one undo, and then plans their writes. */
export class ObjectPlanner {
  readonly #options: UndoOptions;
  readonly #notes: UndoNotes;
  readonly #now: ObjectReader;
  readonly #origin: Origin;
  readonly #steps: Step[] = [];
  #heldBytes = 0;
  #isOwnPrefixInUse: boolean | undefined;

  /** `revision` is the one that the preview reads. */
  constructor(options: UndoOptions, revision: number, notes: UndoNotes) {
    const { store, surroundings = () => [], registryPrefix = REGISTRY_PREFIX } = options;
    this.#options = options;
    this.#notes = notes;
    this.#now = new ObjectReader((keys) => store.scan(keys, revision), registryPrefix);
    const past = new ObjectReader(unlessCompacted(surroundings), registryPrefix);
    this.#origin = { past, isForeign: options.isForeign ?? false, homes: new Map() };
  }

  /** True if an API server reads this key. Another program may use the same prefix. */
  async isObject(past: Kv | undefined, current: Kv | undefined): Promise<boolean> {
    const { prefix } = this.#now;
    const stored = [past, current].find((kv) => kv !== undefined && isStoredObject(kv.value));
    if (stored !== undefined) return objectOf(stored, prefix) !== null;
    try {
      this.#isOwnPrefixInUse ??= await this.#now.isCluster(prefix);
    } catch (error) {
      if (!isErrorNamed(error, "PermissionDenied")) throw error;
      this.#isOwnPrefixInUse = false;
    }
    return this.#isOwnPrefixInUse;
  }

  /** Takes a key for which `isObject` is true. @throws UndoError if there are too many. */
  add(pastKv: Kv | undefined, currentKv: Kv | undefined): void {
    const { prefix } = this.#now;
    const place = ((pastKv && objectOf(pastKv, prefix)) ?? objectOf(currentKv!, prefix))!;
    const placed = (kv: Kv | undefined): StoredObject | undefined =>
      kv && (kv === place.kv ? place : { ...place, kv, fields: fieldsOf(kv.value) });
    const step = { past: placed(pastKv), current: placed(currentKv) };
    if (this.#isKept(step)) return count(this.#notes.existing, place);
    this.#steps.push(step);
    checkHeld((this.#heldBytes += (pastKv?.value.length ?? 0) + (currentKv?.value.length ?? 0)));
  }

  /** Returns the changes in the order of writing, and the store that checks them again. */
  async finish(): Promise<{ changes: Change[]; store: Store }> {
    const ordered = inStepOrder(this.#steps).flat();
    const cluster = new Cluster(this.#now, this.#origin, ordered);
    if (this.#options.goal === "takeBack") await this.#leaveLaterObjects(cluster);
    else await this.#leaveManaged(cluster);
    // An object that is left out can take others with it, in any order: a volume, an owner.
    let cautions: string[] | null = null;
    while (cautions === null) cautions = await this.#judgeAll(cluster);
    for (const text of cautions) this.#notes.cautions.add(text);
    const groups = inStepOrder([...cluster.steps.values()]);
    const changes = groups.flatMap((group) => group.map((step, at) => changeOf(step, at > 0)));
    const { store, isForced } = this.#options;
    if (isForced) return { changes, store };
    return { changes, store: await guardedStore(this.#options, cluster, groups.flat()) };
  }

  /** True if the object exists, and the undo is only about deleted ones. */
  #isKept({ past, current }: Step): boolean {
    const { goal, onlyCreates } = this.#options;
    if ((goal !== "undelete" && !onlyCreates) || !past || !isActive(current)) return false;
    if (isSameObject(past, current)) return true;
    // A namespace that was made again has these two, and they are as good as the old ones.
    if (isDefaultAccount(past)) return !past.fields?.imagePullSecrets?.length;
    return past.resource === "namespaces" && onlyCreates === true;
  }

  /** An undo of deletions never replaces another object, and `onlyCreates` changes none. */
  #isForced({ past, current }: Step): boolean {
    const { goal, isForced = false, onlyCreates } = this.#options;
    if (!isForced || current === undefined) return isForced;
    return !onlyCreates && (goal !== "undelete" || isSameObject(past!, current));
  }

  /**
   * A take-back deletes a restored namespace with what controllers have made in it. But an object
   * that someone else has made there stays, and so does the namespace. Controllers update restored
   * objects at once, so a later change does not keep an object.
   */
  async #leaveLaterObjects(cluster: Cluster): Promise<void> {
    const { laterWriteOf, isForced } = this.#options;
    const untouched = new Cluster(this.#now, this.#origin, []);
    const created: Step[] = [];
    const theirs: StoredObject[] = [];
    for (const [key, step] of cluster.steps) {
      const object = subjectOf(step);
      const laterWrite = laterWriteOf?.(key, step.current?.kv);
      if (laterWrite === "changed") this.#notes.cautions.add(DISCARDS_CHANGES);
      if (laterWrite !== "created") continue;
      created.push(step);
      const isDerived = ownersOf(object).length > 0 || isDefaultAccount(object);
      if (!isDerived && !(await isManaged(step, untouched))) theirs.push(object);
    }
    if (theirs.length === 0 || isForced) return;
    for (const step of created) cluster.steps.delete(subjectOf(step).kv.key);
    const reason = "it was made after the undo. To delete it too, add --force";
    for (const { kv } of theirs) this.#notes.leftOut.push({ kv, reason });
  }

  async #leaveManaged(cluster: Cluster): Promise<void> {
    const { keys, isForced, signal } = this.#options;
    if (isForced && isOneKey(keys)) return;
    const selected = new Map(cluster.steps);
    const selectedOwnersOf = ownerLookup(Array.from(selected.values(), subjectOf));
    const managed = new Set<StoredObject>();
    for (const [key, step] of selected) {
      signal.throwIfAborted();
      const object = subjectOf(step);
      const owners = selectedOwnersOf(object);
      // What belongs to a Pod, such as an ephemeral volume's claim, comes with the next Pod.
      const followsPod = owners.some((each) => each.resource === "pods" && managed.has(each));
      if (!followsPod && !(await isManaged(step, cluster))) continue;
      // Nothing makes it again if its controller was deleted, and is not a part of this undo.
      const owner = step.current || owners.length > 0 ? null : await bestOwner(object, cluster);
      if (owner?.state === "gone" && owner.key !== undefined) continue;
      managed.add(object);
      cluster.steps.delete(key);
      count(this.#notes.managed, object);
    }
  }

  /** Returns the cautions, or null if it has left out a step, so that others may be affected. */
  async #judgeAll(cluster: Cluster): Promise<string[] | null> {
    const { goal, signal } = this.#options;
    const cautions: string[] = [];
    const before = cluster.steps.size;
    for (const [key, step] of cluster.steps) {
      signal.throwIfAborted();
      for await (const { isObstacle, text } of findingsOf(step, cluster, goal === "takeBack")) {
        if (!isObstacle) cautions.push(text);
        else if (this.#isForced(step))
          cautions.push(`${key} is forced, although ${text.split(". ")[0]}.`);
        else {
          cluster.steps.delete(key);
          this.#notes.leftOut.push({ kv: subjectOf(step).kv, reason: text });
          break;
        }
      }
    }
    return cluster.steps.size === before ? cautions : null;
  }
}
