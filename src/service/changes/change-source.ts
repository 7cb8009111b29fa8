/** Where a change stream gets its messages. */
import type { LogCursor } from "../../consensus/group/committed-log.ts";
import type { Effect } from "../../proto/gen/skeinpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { WireError } from "../../rpc/errors.ts";

/** The content of one message. Both lists may be empty. */
export interface SourceBatch {
  readonly entries: readonly Entry[];
  readonly effects: Effect[];
}

/** Reads a log cursor, and adds what a replay needs besides the entries. */
export interface ChangeSource {
  /** After a batch: true if all applied entries have been returned. */
  readonly isAtEnd: boolean;
  /** Null if the source has to wait; it then wakes the stream. @throws LogGoneError */
  read(): SourceBatch | WireError | null;
}

/** Makes the source of one stream. The stream seeks and closes the cursor. */
export type NewChangeSource = (cursor: LogCursor, wake: () => void) => ChangeSource;

/** The entries without effects. They suffice if the log has all writes. */
export function logSource(cursor: LogCursor): ChangeSource {
  return {
    get isAtEnd() {
      return cursor.isAtEnd;
    },
    read: () => ({ entries: cursor.read(), effects: [] }),
  };
}
