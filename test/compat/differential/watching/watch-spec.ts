import { parse } from "../../errors/proto-writer.ts";
import { numberIn } from "../side.ts";
import type { Change } from "./watch-reply.ts";

/** The parts of a create request that decide which events the watcher receives. */
export interface WatchSpec {
  readonly from: bigint;
  readonly wants: (change: Change) => boolean;
}

/** Numbers of the filters, which leave out puts or deletions. */
const NO_PUT = 0;
const NO_DELETE = 1;

/** Decodes a WatchCreateRequest. */
export function readWatchSpec(create: Uint8Array): WatchSpec {
  const fields = parse(create);
  const text = (at: number): string =>
    Buffer.from((fields.get(at)?.at(-1) as Uint8Array | undefined) ?? "").toString("latin1");
  const key = text(1) || "\0";
  const end = text(2);
  const filters = (fields.get(5)?.at(-1) as Uint8Array | undefined) ?? new Uint8Array(0);
  const noPut = filters.includes(NO_PUT);
  const noDelete = filters.includes(NO_DELETE);
  const isIn = (other: string): boolean =>
    end === "" ? other === key : other >= key && (end === "\0" || other < end);
  return {
    from: numberIn(create, 3),
    wants: (change) => isIn(change.key) && !(change.isDelete ? noDelete : noPut),
  };
}
