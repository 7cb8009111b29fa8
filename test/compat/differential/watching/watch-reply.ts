import { parse } from "../../errors/proto-writer.ts";

/** Beginning of the text for an answer to a create request. */
export const CREATED = "created";

/** The parts of a WatchResponse that are compared. */
export interface WatchReply {
  readonly id: bigint;
  readonly revision: bigint;
  /** Everything except the events, as text; empty for a response with events only. */
  readonly answer: string;
  readonly isCreated: boolean;
  readonly isCanceled: boolean;
  readonly isFragment: boolean;
  readonly events: readonly Uint8Array[];
}

/** A change of a key, as events report it. */
export interface Change {
  readonly revision: bigint;
  /** In Latin-1, so that strings sort like their bytes. */
  readonly key: string;
  readonly isDelete: boolean;
}

/** Decodes a WatchResponse. */
export function readWatchReply(bytes: Uint8Array): WatchReply {
  const fields = parse(bytes);
  const number = (at: number): bigint => BigInt.asIntN(64, (fields.get(at)?.[0] as bigint) ?? 0n);
  const header = parse(fields.get(1)?.[0] as Uint8Array);
  const revision = (header.get(3)?.[0] as bigint) ?? 0n;
  const isCreated = fields.has(3);
  const isCanceled = fields.has(4);
  const parts = [isCreated ? CREATED : "", isCanceled ? "cancelled" : ""];
  if (fields.has(5)) parts.push(`compacted at ${number(5)}`);
  if (fields.has(6)) parts.push(textOf(fields.get(6)![0]!));
  const answer = parts.filter((part) => part !== "").join(", ");
  return {
    id: number(2),
    revision,
    isCreated,
    isCanceled,
    isFragment: fields.has(7),
    answer: answer === "" ? "" : `${answer}, at revision ${revision}`,
    events: (fields.get(11) ?? []) as Uint8Array[],
  };
}

/** Decodes an Event. */
export function readChange(event: Uint8Array): Change {
  const fields = parse(event);
  const kv = parse(fields.get(2)![0] as Uint8Array);
  return {
    revision: kv.get(3)![0] as bigint,
    key: textOf(kv.get(1)![0]!),
    isDelete: fields.get(1)?.[0] === 1n,
  };
}

function textOf(value: bigint | Uint8Array): string {
  return Buffer.from(value as Uint8Array).toString("latin1");
}
