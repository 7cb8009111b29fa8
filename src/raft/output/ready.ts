import type { Message } from "../message.ts";
import type { Entry, HardState, Snapshot, SoftState } from "../types.ts";

/**
 * A confirmed read: the request with `context` can be answered once the state is applied up to
 * `index`.
 */
export interface ReadState {
  readonly index: number;
  readonly context: Uint8Array;
}

/** The work that the application must do next. Each item is handed out once. */
export interface Ready {
  /** Null when it has not changed since the last Ready. */
  readonly softState: SoftState | null;
  /** To be persisted. Null when it has not changed since the last Ready. */
  readonly hardState: HardState | null;
  readonly readStates: readonly ReadState[];
  /** To be persisted. All stored entries from the index of the first one on are replaced. */
  readonly entries: readonly Entry[];
  /** To be persisted and synced before `entries`. It replaces the whole log, and the state. */
  readonly snapshot: Snapshot | null;
  /** To be applied in order. */
  readonly committedEntries: readonly Entry[];
  /** To be sent. In synchronous mode the messages that need durability are the last ones. */
  readonly messages: readonly Message[];
  /** True when entries, or a new term or vote, must be synced. A snapshot always must. */
  readonly mustSync: boolean;
}
