import type {
  AlarmResult,
  DeleteResult,
  HashKvResult,
  MemberListResult,
  PutResult,
  RangeResult,
  StatusResult,
  ResponseHeader,
  TxnResult,
  WatchEvent,
} from "../../../client/index.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { FlagSet } from "../../common/flags.ts";

/** The result of `endpoint health` for one endpoint. */
export interface EndpointHealth {
  readonly endpoint: string;
  readonly health: boolean;
  /** A duration as Go prints it. */
  readonly took: string;
  readonly error: string;
}

/** The status of one endpoint. */
export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: StatusResult;
}

/** The hash of one endpoint's history. */
export interface EndpointHash {
  readonly endpoint: string;
  readonly hashKv: HashKvResult;
}

/** A response of a watch, or its end. */
export interface WatchAnswer {
  /** Undefined when the watch was refused at once. */
  readonly header: ResponseHeader | undefined;
  readonly events: readonly WatchEvent[];
  readonly canceled: boolean;
  /** The compaction revision if a compaction cancelled the watch; otherwise 0. */
  readonly compactRevision: number;
}

/**
 * Prints answers in one format. @throws ToolError (exit code 4) for answers that the format does
 * not support.
 */
export interface Printer {
  get(result: RangeResult): void;
  put(result: PutResult): void;
  del(result: DeleteResult): void;
  txn(result: TxnResult): void;
  watch(answer: WatchAnswer): void;
  alarm(result: AlarmResult): void;
  memberList(result: MemberListResult): void;
  endpointHealth(list: readonly EndpointHealth[]): void;
  endpointStatus(list: readonly EndpointStatus[]): void;
  endpointHashKv(list: readonly EndpointHash[]): void;
}

/** How responses are shown. */
export interface PrintOptions {
  readonly hex: boolean;
  /** The flag `get --print-value-only`. */
  readonly valueOnly: boolean;
}

/** For commands that print only `simple` and `json`. @throws ToolError for another format. */
export function wantsJson(flags: FlagSet): boolean {
  const format = flags.text("write-out");
  if (format !== "simple" && format !== "json") unsupported(format);
  return format === "json";
}

/** @throws ToolError, as the format does not support this response. */
export function unsupported(format: string): never {
  throw new ToolError(Exit.badFeature, `${format} not supported as output format`);
}
