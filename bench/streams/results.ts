/** The recorded figures of watches and leases, and the targets they are checked against. */
import type { ServerName } from "../servers.ts";
import type { Figures } from "./rows.ts";

/** The medians of one row, by server, and when they were measured. */
export interface RecordedRow {
  readonly date: string;
  /** The commit of Skein that was measured. */
  readonly commit: string;
  readonly rounds: number;
  readonly figures: Readonly<Partial<Record<ServerName, Figures>>>;
}

/**
 * The part of `bench/results.json` about watches and leases. Its rows may be measured one by one.
 */
export interface RecordedStreams {
  readonly machine: string;
  /** A remark for the reader, added after the run. The next recording drops it. */
  readonly note?: string;
  readonly versions: Readonly<Record<string, string>>;
  readonly rows: Readonly<Record<string, RecordedRow>>;
}

/** A limit for one of Skein's figures: for its value, or for its ratio to etcd's. */
interface Target {
  readonly figure: string;
  readonly text: string;
  readonly isMet: (ours: Figures, ratio: number) => boolean;
}

const FAN_OUT: Target = {
  figure: "events per CPU second",
  text: "≥ 3 × etcd",
  isMet: (_, ratio) => ratio >= 3,
};
const KEEP_ALIVE: Target = {
  figure: "renewals per CPU second",
  text: "≥ 2 × etcd",
  isMet: (_, ratio) => ratio >= 2,
};
const STALLED = { ratio: "with ÷ without", more: "ms more with" };
const MEMORY = "MiB above base";

const TARGETS: Readonly<Record<string, Target>> = {
  "fan-out 1600": FAN_OUT,
  "fan-out 10000": FAN_OUT,
  "keep-alive 100×10": KEEP_ALIVE,
  "keep-alive 100×1": KEEP_ALIVE,
  expiry: {
    figure: "seconds until all keys are gone",
    text: "≤ etcd ÷ 5",
    isMet: (_, ratio) => ratio <= 1 / 5,
  },
  "stalled watcher": {
    figure: STALLED.ratio,
    text: "≤ 1.2, or 1 ms more",
    isMet: ({ [STALLED.ratio]: ratio = NaN, [STALLED.more]: more = NaN }) =>
      ratio <= 1.2 || more <= 1,
  },
  deletion: { figure: "CPU seconds", text: "≤ etcd", isMet: (_, ratio) => ratio <= 1 },
  "idle-watchers": {
    figure: MEMORY,
    text: "≤ 150 MiB",
    isMet: ({ [MEMORY]: mib = NaN }) => mib <= 150,
  },
  "idle-leases": {
    figure: MEMORY,
    text: "≤ 60 MiB",
    isMet: ({ [MEMORY]: mib = NaN }) => mib <= 60,
  },
};

/**
 * One figure of a row: Skein's, etcd's, their ratio and the target. The last two are empty where
 * there is no target.
 */
export interface Compared {
  readonly figure: string;
  readonly ours: number | undefined;
  readonly theirs: number | undefined;
  readonly target: string;
  readonly verdict: "" | "met" | "NOT MET";
}

/** All figures of a row, in the order in which they were measured. */
export function compareFigures(name: string, { figures }: RecordedRow): readonly Compared[] {
  const ours = figures.skein ?? {};
  const theirs = figures["etcd-3.7"] ?? {};
  const target = TARGETS[name];
  return Object.keys({ ...ours, ...theirs }).map((figure) => {
    const mine = ours[figure];
    const other = theirs[figure];
    const found = { figure, ours: mine, theirs: other, target: "", verdict: "" } as const;
    if (target?.figure !== figure || mine === undefined) return found;
    const isMet = target.isMet(ours, other === undefined ? NaN : mine / other);
    return { ...found, target: target.text, verdict: isMet ? "met" : "NOT MET" };
  });
}
