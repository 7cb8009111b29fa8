import { findFlag } from "../flag-table/flag-table.ts";
import type { Note } from "./note.ts";
import type { Settings } from "./settings.ts";
import { DEFAULT_FEATURE_GATES, isSecure } from "../../../replica/config.ts";
import { isLoopback } from "../../../base/address.ts";

const GATES_WITHOUT_EFFECT = [
  ["NonBlockingDefrag", "Skein keeps serving while it defragments."],
  ["StopGRPCServiceOnDefrag", "Skein keeps serving while it defragments."],
  ["TxnModeWriteWithSharedBuffer", "Skein never copies a read buffer for a transaction."],
] as const;

/** The warning that the flag `name` has no effect. */
export function ignoredNote(name: string, reason: string): Note {
  const message = "flag has no effect in Skein";
  return { level: "warn", message, fields: { flag: `--${name}`, reason } };
}

/** Warnings for flags that are set and have no effect, and for deprecated ones. */
export function ignoredNotes(settings: Settings): readonly Note[] {
  const notes: Note[] = [];
  for (const name of settings.names()) {
    const flag = findFlag(name)!;
    if (flag.deprecation !== null) {
      notes.push({ level: "warn", message: flag.deprecation, fields: {} });
    }
    if (flag.status !== "ignored" || !settings.isChanged(name)) continue;
    notes.push(ignoredNote(name, flag.doc));
  }
  const gates = settings.gates();
  for (const [gate, reason] of GATES_WITHOUT_EFFECT) {
    if (gates[gate] === DEFAULT_FEATURE_GATES[gate]) continue;
    const message = "feature gate has no effect in Skein";
    notes.push({ level: "warn", message, fields: { gate, reason } });
  }
  return notes;
}

/** What other machines can do through the URLs of each flag, if these have no TLS. */
const EXPOSURES = [
  [
    "listen-client-urls",
    "anyone who reaches it can use all keys, unless authentication is enabled",
  ],
  ["listen-peer-urls", "anyone who reaches a peer port can use all keys, even with authentication"],
] as const;

/** Warnings for ports that other machines can reach without TLS. */
export function exposureNotes(settings: Settings): readonly Note[] {
  return EXPOSURES.flatMap(([flag, risk]): Note[] => {
    const open = settings.urls(flag).filter((url) => !isLoopback(url) && !isSecure(url));
    if (open.length === 0) return [];
    const message = `listening beyond this machine without TLS: ${risk}`;
    return [{ level: "warn", message, fields: { urls: open.map((url) => url.text) } }];
  });
}
