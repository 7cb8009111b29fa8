// The properties from which a verdict follows. docs/design/damage.md#recovery has the proof of
// each.

/** What each property claims about a result. */
export const CLAIMS = {
  tree: "no change of a key is missing, and no deleted key is back",
  position: "the stored changes belong to their place in the log",
  earlierEntries: "the keys agree with the entries before the replay",
  replay: "the replay of the later entries agrees with the stored changes",
  end: "the database has the keys and leases of its last entries",
  values: "each value that a lost write can have damaged is intact",
  leases: "the leases belong to the same entry as the keys",
  users: "the users and roles belong to the same entry as the keys",
  history: "all writes are of one history",
  pages: "the log or checksums show that all pages are of the same moment",
  oldValues: "the log, a second copy or a checksum confirms each long value",
  objects: "no object of Kubernetes is damaged",
} as const;

/** A key of `CLAIMS`. */
export type PropertyName = keyof typeof CLAIMS;

/** "consistent": all evidence agrees that the result is the store's state after one log entry. */
export type Verdict = "consistent" | "partial";

/** What the checks of one result have shown about one claim. */
export interface Property {
  readonly name: PropertyName;
  readonly claim: string;
  /** It is "unknown" unless a check has run to its end, or has found a contradiction. */
  readonly status: "proven" | "unknown" | "refuted";
  readonly evidence: readonly string[];
}

/** Not even a sound directory of etcd proves these, so a consistent result may lack their proof. */
const TOLERATED_UNKNOWNS: readonly PropertyName[] = ["pages", "oldValues", "objects"];
/** These are unknown in an intact database if the log does not reach its changes. */
const NEED_THE_LOG: readonly PropertyName[] = ["values", "end", "earlierEntries"];

/** The properties that keep a result from being consistent. */
export function obstaclesAmong(properties: readonly Property[]): Property[] {
  return properties.filter(
    ({ name, status }) =>
      status === "refuted" || (status === "unknown" && !TOLERATED_UNKNOWNS.includes(name)),
  );
}

/** The only place where a result becomes consistent. */
export function verdictOf(properties: readonly Property[]): Verdict {
  return obstaclesAmong(properties).length === 0 ? "consistent" : "partial";
}

/** True if nothing contradicts a result, and it lacks at most a comparison with the log. */
export function isMerelyUnchecked(properties: readonly Property[]): boolean {
  return obstaclesAmong(properties).every(
    ({ name, status }) => status === "unknown" && NEED_THE_LOG.includes(name),
  );
}
