// Tries the bases, and keeps the consistent result that leads furthest.

import { assert } from "../../base/assert.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { isDated } from "../../storage/salvage/bucket-lists.ts";
import { type Commit, pointOf } from "../../storage/salvage/commits.ts";
import { hasMoreRevisionsThanEntries } from "../../storage/salvage/log-point.ts";
import type { Survey } from "../../storage/salvage/survey.ts";
import { type Attempt, attempt, type Workplace } from "./attempt.ts";
import type { Base } from "./base.ts";
import { alignedBase, commitBase, emptyBase, intactCommit, linkedBases, mayLag } from "./bases.ts";
import { remedyForBase } from "./inputs.ts";
import { verdictOf } from "./properties.ts";
import type { Contents } from "./report.ts";
import type { Run } from "./run.ts";
import { salvagedBase } from "./salvaged-base.ts";
import { findFork } from "./second-history.ts";
import { AUTH_BUCKETS } from "./users.ts";

/** A run with this share of the longest one's entries is not just a remnant of the lost seconds. */
const LONG_RUN_SHARE = 0.25;

/** An attempt that has left a database. */
export type Result = Attempt & { readonly contents: Contents };

/** Owns the files of the attempts, in a directory that its caller removes. */
export class BaseSearch {
  consistent: Result | null = null;
  /** The furthest result that lacks a proof, but that nothing contradicts. */
  unproven: Result | null = null;
  /** The pages of `--base`, which may have intact copies of damaged values. */
  readonly givenPages: Survey[] = [];
  /** The reasons for which the first base failed. */
  firstDoubts: readonly string[] = [];
  readonly #place: Workplace;
  readonly #dir: string;
  /** The last entry before a start on damaged files, if a replay has run into one. */
  #replayEnd = Infinity;
  #fork: number | null = null;
  #attempts = 0;

  constructor(place: Workplace, dir: string) {
    this.#place = place;
    this.#dir = dir;
  }

  /** See `findFork`. It reads all leaves if the log has writes of several terms. */
  get fork(): number {
    this.#fork ??= findFork(this.#place.evidence);
    return this.#fork;
  }

  /** Tries the snapshot that the user gave. @throws ToolError unless it is of this history. */
  tryGiven(base: Base): void {
    this.givenPages.push(base.survey);
    if (base.run.length === 0) return;
    const { findings } = this.#attempt({ ...base, isGiven: true });
    if (!findings.isRefuted) return;
    const [reason] = findings.doubts;
    throw new ToolError(
      Exit.error,
      `${base.source} does not fit the history of this directory: ` +
        `${reason}. ${remedyForBase(this.#place.evidence.wasRestored)}`,
    );
  }

  /** Tries what the directory has. `received`: the snapshots that a leader has sent. */
  tryDirectory(received: readonly Base[]): void {
    const { evidence } = this.#place;
    const runs = evidence.log.runs.filter(({ isAuthentic }) => isAuthentic);
    const longest = runs.reduce((max, { length }) => Math.max(max, length), 0);
    const intact = intactCommit(evidence);
    // The bases that compare most with the log come first, since they find a second history.
    let isIntactRefuted = !this.#isPossible(emptyBase(evidence), intact);
    for (const run of runs) {
      const isLong =
        run.length === longest ||
        (evidence.log.runs.length <= 2 && run.length >= longest * LONG_RUN_SHARE);
      if (intact !== null && !isIntactRefuted && (isLong || this.#mayCrossHoles(intact)))
        isIntactRefuted = !this.#tryAligned(run, intact);
      if (isLong) this.#tryLinked(run);
    }
    for (const commit of evidence.commits) {
      if (commit?.isVerified === true)
        this.#try(
          commitBase(evidence, evidence.survey, commit, {
            source: "a commit of the database that matches its checksums",
            trust: "exact",
          }),
        );
    }
    for (const base of received) this.#try(base);
    if (intact === null || isIntactRefuted) return;
    const base = commitBase(evidence, evidence.survey, intact, {
      source: "the last commit of the database",
      trust: "intact",
    });
    // Only the commit itself tells its index. That is believed if the log shows one fault at most.
    const faults = evidence.log.runs.length - 1 + Number(base.run.length === 0);
    const logged = (this.consistent ?? this.unproven)?.contents ?? null;
    if (faults > 1) return;
    this.#try({ ...base, mayLag: mayLag(evidence, logged) });
  }

  /** The result with the best proof, which need not lead furthest. */
  best(): Result {
    if (this.consistent !== null) return this.consistent;
    // Without a proof, a tree of the second history may have been stitched to pages of the first.
    if (this.unproven !== null && this.unproven.contents.index > this.fork) this.unproven = null;
    return this.unproven ?? this.salvaged();
  }

  /** A result with all intact changes of one history. See `salvagedBase`. */
  salvaged(isLastOnly = this.#place.evidence.log.ignoresEntries): Result {
    const found = this.#run(salvagedBase(this.#place.evidence, this.fork, isLastOnly));
    if (found.forkIndex !== null) {
      this.#place.world.disk.unlinkSync(found.path);
      this.#fork = found.forkIndex;
      return this.salvaged(isLastOnly);
    }
    assert(found.contents !== null, "recover: a salvaged base is never given up");
    return { ...found, contents: found.contents };
  }

  /** Makes a result a second time, in a new file, with intact copies of damaged changes. */
  again({ base }: Result, intactCopies: Attempt["intactCopies"]): Result {
    const found = this.#run(base, intactCopies);
    const { contents } = found;
    // The copies may contradict the base, and then only its intact changes are of use.
    if (contents !== null) return { ...found, contents };
    return this.again(this.salvaged(), intactCopies);
  }

  /** An entry in a hole may have changed a bucket whose page is outdated. */
  #mayCrossHoles({ list }: Commit): boolean {
    return (
      this.#place.evidence.log.runs.length <= 2 ||
      [...AUTH_BUCKETS, "lease" as const].every((name) => isDated(list, name))
    );
  }

  /** Returns what `#isPossible` does. */
  #tryAligned(run: Run, commit: Commit): boolean {
    const { evidence } = this.#place;
    const first = alignedBase(evidence, run, commit, "first");
    if (this.#isPossible(first, commit)) return true;
    // A long replay can fail by a wrong assumption. A short one would not find a second history,
    // which needs a restart.
    if (
      this.consistent?.base.run === run ||
      (this.unproven?.base.run !== run && run.termAt(first!.index + 1) !== run.termAt(run.last))
    )
      return false;
    return this.#isPossible(alignedBase(evidence, run, commit, "last"), commit);
  }

  #tryLinked(run: Run): void {
    if (this.consistent?.base.run === run) return;
    for (const base of linkedBases(this.#place.evidence, run)) {
      const found = this.#try(base);
      if (found === null || this.#isSound(found)) return;
    }
  }

  /**
   * Tries a base. Returns false if its replay shows that the commit is not as intact as it looks.
   */
  #isPossible(base: Base | null, commit: Commit | null): boolean {
    const found = base && this.#try(base);
    if (found === null || commit === null) return true;
    if (found.contents === null) return found.base.trust === "exact";
    return (
      !found.findings.hasChangedValues &&
      commit.revision >= found.contents.revision &&
      !hasMoreRevisionsThanEntries(pointOf(commit), found.contents)
    );
  }

  /** Returns null if the base cannot lead further than the result so far. */
  #try(base: Base): Attempt | null {
    const end = Math.min(base.end, this.#replayEnd);
    if (base.index > end || end <= (this.consistent?.contents.index ?? -1)) return null;
    // Starts that took no writes add entries, but nothing to the state.
    const best = this.consistent;
    if (
      best?.base.run === base.run &&
      best.contents.index >= base.run.lastWrite &&
      best.contents.revision >= base.revision
    )
      return null;
    return this.#attempt({ ...base, end });
  }

  /** True if a result is consistent, or is partial only because the user has ignored entries. */
  #isSound({ findings }: Attempt): boolean {
    const { ignoresEntries } = this.#place.evidence.log;
    const properties = findings.properties.filter(
      ({ name }) => !ignoresEntries || name !== "history",
    );
    return verdictOf(properties) === "consistent" && !findings.isRefuted;
  }

  #run(base: Base, intactCopies: Attempt["intactCopies"] = new Map()): Attempt {
    const path = `${this.#dir}/${this.#attempts++}.db`;
    return attempt(this.#place, { base, path, intactCopies });
  }

  #attempt(base: Base): Attempt {
    const { disk } = this.#place.world;
    const found = this.#run(base);
    const { contents, findings, forkIndex } = found;
    if (this.firstDoubts.length === 0) this.firstDoubts = findings.doubts;
    const kind = this.#isSound(found) ? "consistent" : "unproven";
    const isBetter = contents !== null && contents.index > (this[kind]?.contents.index ?? -1);
    const dropped = isBetter ? this[kind] : found;
    if (dropped !== null) disk.unlinkSync(dropped.path);
    if (isBetter) this[kind] = { ...found, contents };
    if (forkIndex === null) return found;
    this.#replayEnd = forkIndex;
    return this.#attempt({ ...base, end: forkIndex });
  }
}
