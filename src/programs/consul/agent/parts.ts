import type { Client } from "../../../client/index.ts";
import type { ConsulWriter } from "../model/writer.ts";
import type { ConsulMirror } from "../store/mirror.ts";
import type { AgentRecord } from "../store/records.ts";

/** What the background work of an agent uses. */
export interface AgentParts {
  readonly client: Client;
  readonly mirror: ConsulMirror;
  readonly writer: ConsulWriter;
  readonly self: AgentRecord;
  /** See `FollowOptions.bytesMax`. */
  readonly bytesMax: number;
  /** See `FollowOptions.nowMs`. */
  readonly nowMs: () => number;
  /** Logs that `work` has failed, and will be tried again. */
  readonly warn: (work: string, error: unknown) => void;
}
