// Decides whether a member may start. `guardStart` gathers the facts, and acts on the verdict
// (docs/design/split-brain.md#starting).
//
// Invariant: a supervisor's restart is not consent. Every refusal on a peer's word leaves a mark,
// and neither silence nor a flag that was already set lifts that mark.

import type { MemberConfig } from "../../replica/config.ts";
import { type FinalStop, finalStopError } from "../../replica/peers/final-stop.ts";
import type { Mark } from "../../storage/marks.ts";
import type { StartError } from "../../replica/start-error.ts";
import * as refusals from "./start-refusals.ts";
import { type Testimony, witnessesText } from "./witnesses.ts";

/**
 * What a start has learnt about the member's files. It asks again whenever it learns more:
 *
 *     without a log               unread → blank → founded | joined
 *     with a log                  unread → restored | used
 *     with a log, when forcing    unread → sole-voter | one-of-several → restored | used
 */
export type Files =
  | "unread"
  | "blank"
  | "sole-voter"
  | "one-of-several"
  // From here on the files are open, and have passed their own checks.
  | "founded"
  | "joined"
  /** A restore has written the files, and no leader has been elected since. */
  | "restored"
  | "used";

/** All that the verdict depends on. */
export interface StartFacts {
  readonly files: Files;
  /** The last term in the log; 0 until the files are open. */
  readonly term: number;
  /** The text of each of the START_MARKS that exists. */
  readonly marks: ReadonlyMap<Mark, string>;
  readonly flags: Pick<MemberConfig, "dataDir" | "forceNewCluster" | "rejoin" | "isRestart">;
  /** Null until the peers were asked about these files. */
  readonly testimony: Testimony | null;
}

/** The marks that a verdict can depend on. */
export const START_MARKS = [
  "removed",
  "rival",
  "other-history",
  "outdated",
  "forced",
  "force-refused",
  "data-missing",
  "restore-refused",
] as const satisfies readonly Mark[];

/** In each timeline, member a passes the verdict. */
export type VerdictName =
  /** Nothing objects so far. For open files, this is the permission to run. */
  | "continue"
  /** The verdict needs a testimony. */
  | "ask-peers"
  /**
   * Ask again soon.
   *
   *     1. a, b and c run. a and b are wiped, and get a new token.
   *     2. c reports another cluster, and may have its only copy. a leaves `data-missing`.
   *     3. c is wiped too, and reports a's new cluster. a continues.
   */
  | "wait"
  /** An earlier run has stopped on a peer's word; see `final-stop.ts`. */
  | FinalStop
  /**
   * The member has no log, but has run before. It leaves `data-missing`.
   *
   *     1. a, b and c run. The volumes of a and b are not mounted after a reboot.
   *     2. c remembers a, so a refuses.
   *     3. c goes down. a still refuses, or it would form an empty cluster with b.
   */
  | "data-missing"
  /**
   * The cluster that the snapshot came from still runs. The member leaves `restore-refused`.
   *
   *     1. a and b are restored, and c is forgotten. c remembers a, so a refuses.
   *     2. c goes down. a still refuses, because c has writes that the snapshot lacks.
   *     3. c is restored too, and no longer remembers a. a continues.
   */
  | "restore-refused"
  /**
   * The other members have or had a quorum. The member leaves `force-refused`.
   *
   *     1. a starts with `--force-new-cluster` by mistake. b and c confirm their quorum.
   *     2. b and c take more writes, and restart. a still refuses, or it would drop those writes.
   */
  | "force-refused"
  /**
   * The flag has acted before.
   *
   *     1. a is forced, and adds b and c. The flag stays in a's unit file.
   *     2. a lags behind, and all three restart. No quorum could object to the flag.
   */
  | "forced-before";

/** A mark to write with this text, or to delete if the text is null. */
export type MarkChange = readonly [mark: Mark, text: string | null];

/** What a start must do next. */
export interface StartVerdict {
  readonly name: VerdictName;
  /** The error with its remedy, if the member must exit. */
  readonly refusal: StartError | null;
  /** To be carried out in this order, before the member continues or exits. */
  readonly changes: readonly MarkChange[];
}

const CONTINUE: StartVerdict = { name: "continue", refusal: null, changes: [] };
const ASK_PEERS: StartVerdict = { name: "ask-peers", refusal: null, changes: [] };

/** The verdict on a start. The first rule that applies decides. */
export function judgeStart(facts: StartFacts): StartVerdict {
  const { files, marks, flags } = facts;
  const stop = standingStop(facts);
  if (stop !== undefined) return refuse(stop, finalStopError(flags, stop, marks.get(stop)!));
  if (flags.forceNewCluster && marks.has("force-refused")) {
    return refuse("force-refused", refusals.forceRefused(flags, null));
  }
  switch (files) {
    case "unread":
      return CONTINUE;
    case "blank":
      // A rejoin never founds a cluster, and needs the consent of a majority.
      return flags.rejoin ? CONTINUE : judgeTestimony(facts, "data-missing", CONTINUE);
    case "sole-voter":
    case "one-of-several":
      return judgeForce(facts);
    case "restored":
      if (flags.forceNewCluster) return run(facts);
      return judgeTestimony(facts, "restore-refused", run(facts));
    case "founded":
    case "joined":
    case "used":
      return run(facts);
  }
}

function standingStop({ files, marks, flags }: StartFacts): FinalStop | undefined {
  // `forced` shows that the flag was set at the stop. Without data, the flag forces nothing.
  const hasData = files !== "blank" && files !== "founded" && files !== "joined";
  const isNewForce = flags.forceNewCluster && !marks.has("forced") && hasData;
  const stops: readonly FinalStop[] = isNewForce
    ? ["removed", "rival"]
    : ["removed", "rival", "other-history", "outdated"];
  return stops.find((stop) => marks.has(stop));
}

function judgeForce({ files, marks, flags, testimony }: StartFacts): StartVerdict {
  // Even a single other voter may have been forced since, and have writes that this member lacks.
  if (marks.has("forced") && files === "one-of-several") {
    return refuse("forced-before", refusals.forcedBefore(flags));
  }
  if (testimony === null) return ASK_PEERS;
  if (testimony.kind !== "objection") return CONTINUE;
  return refuse("force-refused", refusals.forceRefused(flags, testimony), ["force-refused", ""]);
}

/** For files that have never run. `mark` holds the witnesses against an earlier start. */
function judgeTestimony(
  { marks, flags, testimony }: StartFacts,
  mark: "data-missing" | "restore-refused",
  permission: StartVerdict,
): StartVerdict {
  if (testimony === null) return ASK_PEERS;
  const errorOf = mark === "data-missing" ? refusals.dataMissing : refusals.restoreRefused;
  const change: MarkChange = [mark, witnessesText(testimony.witnesses)];
  switch (testimony.kind) {
    case "objection":
      return refuse(mark, errorOf(flags, testimony), change);
    case "other-cluster":
      return { name: "wait", refusal: null, changes: [change] };
    case "silence":
      return marks.has(mark) ? { name: "wait", refusal: null, changes: [] } : permission;
    case "long-silence":
      return marks.has(mark) ? refuse(mark, errorOf(flags, testimony)) : permission;
    case "consent":
      return permission;
  }
}

/** The permission to run, which records what this start means for later ones. */
function run({ files, term, flags }: StartFacts): StartVerdict {
  const changes: MarkChange[] = [];
  const isNew = files === "founded" || files === "joined";
  if (files === "founded") {
    // These were about files that are gone, and must not spare what takes their place.
    changes.push(["new-cluster", null], ["former-members", null], ["restored-from", null]);
  } else if (files === "restored" || (flags.forceNewCluster && !isNew)) {
    changes.push(["new-cluster", String(term)], ["other-history", null], ["outdated", null]);
  }
  // A new member has nothing to force, but the flag must not act at its next start either.
  if (flags.forceNewCluster && isNew) changes.push(["forced", ""]);
  // After a restart within the process, the flag may still be on its command line.
  if (!flags.forceNewCluster && flags.isRestart !== true) changes.push(["forced", null]);
  changes.push(["force-refused", null], ["data-missing", null], ["restore-refused", null]);
  return { name: "continue", refusal: null, changes };
}

function refuse(name: VerdictName, refusal: StartError, ...changes: MarkChange[]): StartVerdict {
  return { name, refusal, changes };
}
