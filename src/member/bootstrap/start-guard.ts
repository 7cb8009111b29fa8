// Gathers the facts for `judgeStart`, and carries out its verdicts. It decides nothing itself.

import { assert } from "../../base/assert.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { type Mark, Marks } from "../../storage/marks.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { type Files, judgeStart, type MarkChange, START_MARKS } from "./start-verdict.ts";
import { type PeerUrls, readWitnesses, type Testimony } from "./witnesses.ts";

/** The pause before the peers are asked again. */
const ASK_AGAIN_MS = 1000;
/** A silence is long after this time. A restart of a witness is shorter. */
const LONG_SILENCE_MS = 15_000;

/** Asks the peers once. `earlier` are the witnesses against an earlier start. */
export type Hearing = (earlier: readonly PeerUrls[]) => Steps<Testimony>;

/** The member that starts, and the routine of its start. */
export interface GuardContext {
  readonly platform: Pick<Platform, "disk" | "clock" | "logger">;
  readonly config: MemberConfig;
  readonly routine: Routine;
}

/** What a start has found. `hear` is needed if a verdict on such files can depend on the peers. */
export interface Finding {
  readonly files: Files;
  readonly term?: number;
  readonly hear?: Hearing;
}

/** Returns when the member may continue to start. @throws StartError if it may not; DiskError. */
export function* guardStart(context: GuardContext, finding: Finding): Steps<void> {
  const { platform, config: flags, routine } = context;
  const { files, term = 0, hear } = finding;
  const store = new Marks(platform.disk, flags.dataDir);
  let testimony: Testimony | null = null;
  let silentSinceMs: number | null = null;
  for (;;) {
    const verdict = judgeStart({ files, term, marks: readMarks(store), flags, testimony });
    for (const change of verdict.changes) carryOut(store, change);
    if (verdict.refusal !== null) throw verdict.refusal;
    if (verdict.name === "continue") return;
    assert(hear !== undefined, "member: a verdict needs the peers, but nobody can ask them");
    if (testimony?.kind !== "silence") silentSinceMs = null;
    else if (silentSinceMs === null) {
      silentSinceMs = platform.clock.monotonicMs();
      const fields = { "peer-urls": testimony.witnesses.flat() };
      platform.logger.log("warn", "waiting for the peers that objected to this start", fields);
    }
    if (verdict.name === "wait") yield* routine.sleep(ASK_AGAIN_MS);
    const mark = files === "blank" ? "data-missing" : "restore-refused";
    const heard: Testimony = yield* hear(readWitnesses(readMarks(store).get(mark) ?? ""));
    const silentMs = silentSinceMs === null ? 0 : platform.clock.monotonicMs() - silentSinceMs;
    const isLong = heard.kind === "silence" && silentMs >= LONG_SILENCE_MS;
    testimony = isLong ? { ...heard, kind: "long-silence" } : heard;
  }
}

function readMarks(store: Marks): ReadonlyMap<Mark, string> {
  const present = START_MARKS.filter((mark) => store.has(mark));
  return new Map(present.map((mark) => [mark, store.read(mark)]));
}

function carryOut(store: Marks, [mark, text]: MarkChange): void {
  if (text === null) store.clear(mark);
  else if (!store.has(mark) || store.read(mark) !== text) store.set(mark, text);
}
