// The log entry that announces the revision bump of a forced start. The bump itself is in no entry,
// so a replay across this one gives wrong revisions (docs/design/split-brain.md#the-revision-bump).

import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type Entry, EntryType } from "../../raft/types.ts";

/** The context of such a removal. etcd ignores it, and its own forced removals have none. */
export function bumpContext(): Uint8Array {
  return new TextEncoder().encode("bump");
}

/** True for a removal by a forced start that bumps the revision once it has applied its log. */
export function isBumpingRemoval({ type, data }: Pick<Entry, "type" | "data">): boolean {
  if (type !== EntryType.confChange) return false;
  const change = decodeV1(data);
  return change.id === 0n && change.type === ConfChangeType.removeNode && change.context.length > 0;
}
