// An undo selects its keys by range or by namespace. This file has the code that both ways share.

import { registryPrefix } from "../../../kubernetes/keys.ts";
import { isTerminating, objectOf } from "../../../undo/objects/object.ts";
import { waitOf } from "../../../undo/objects/rules.ts";
import { firstOf } from "../../../remote-store/scan.ts";
import { type ByteString, type Kv, oneKey, type Store } from "../../../remote-store/store.ts";
import { parseSpans, type Span } from "../../../undo/take-back.ts";
import type { Selection } from "../../../undo/undo-types.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import type { UndoContext, UndoSource } from "./source.ts";

/** Selects the keys of a range or of a namespace. The same planner then handles both kinds. */
export interface Selector {
  /** The API server's --etcd-prefix, with a slash at its end. */
  prefix(context: UndoContext): ByteString | Promise<ByteString>;
  /** Selects the keys with their values in `source`. @throws ToolError, UndoError or EtcdError */
  select(context: UndoContext, prefix: ByteString, source: UndoSource): Promise<Selection>;
  /** Selects the keys that were written at the revisions in `spans`, with their earlier values. */
  takeBack(context: UndoContext, prefix: ByteString, spans: readonly Span[]): Promise<Selection>;
}

/** @throws ToolError for a wrong command line. */
export function refuse(text: string): never {
  throw new ToolError(Exit.badArgs, text);
}

/** Returns the API server's prefix, as `--registry-prefix` gives it. */
export function prefixOf({ flags }: UndoContext): ByteString {
  return registryPrefix(flags.text("registry-prefix"));
}

/** The revisions of `--take-back`; null without that flag. @throws ToolError */
export function spansOf(flags: FlagSet): Span[] | null {
  if (!flags.changed("take-back")) return null;
  return (
    parseSpans(flags.text("take-back")) ??
    refuse("--take-back takes the revisions that an undo has printed, such as 7,9-12")
  );
}

/** The key as the cluster has it now. */
export async function currentOf(store: Store, key: ByteString): Promise<Kv | undefined> {
  return firstOf(store.scan(oneKey(key), await store.revision(key)));
}

/**
 * Describes the state of an existing key, for a message that begins with the key's name. The text
 * is "exists", or "is terminating and waits for" followed by the object's finalizers.
 */
export function stateText(current: Kv, prefix: ByteString): string {
  const object = objectOf(current, prefix);
  const isHeld = object !== null && isTerminating(object.fields);
  return isHeld ? `is terminating and waits for ${waitOf(object)}` : "exists";
}
