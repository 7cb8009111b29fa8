import type { CommittedEntry, EntryEffect } from "../../../client/admin/changes.ts";
import { createKeyValue, encodeKeyValueToBytes, type Event } from "../../../proto/gen/mvccpb.ts";
import { type EffectData, encodeEffectDataToBytes } from "../../../proto/gen/skeinpb.ts";
import { addToDigest, encodeDigests, type KeysDigest } from "./digests.ts";
import type { WatchMessage } from "./events.ts";

/** mvccpb.Event.EventType of a deletion. */
const DELETE = 1;

/** What one message adds to a backup. */
export interface Encoded {
  readonly entries: CommittedEntry[];
  readonly effects: EntryEffect[];
}

/**
 * Gives the events of one watch the form of a sharded cluster's changes: each revision becomes an
 * effect, in one part for each fragment, and an entry whose index is the revision.
 *
 * Invariant: a revision gets its entry only when all its events have arrived.
 */
export class WatchEncoder {
  /** The last revision that has its entry. */
  revision: number;
  readonly #keys: KeysDigest;
  #eventsDigest: number;
  /** The numbers of the next part and of the next change in `revision + 1`. */
  #part = 0;
  #sub = 0;
  #data: EffectData = { changes: [], ended: [], leases: [] };

  /** The digests are those at `revision`. The encoder updates `keys`. */
  constructor(revision: number, keys: KeysDigest, eventsDigest: number) {
    this.revision = revision;
    this.#keys = keys;
    this.#eventsDigest = eventsDigest;
  }

  /** `ttls` has the granted seconds of each lease in the message; 0 if the lease has ended. */
  encode({ events, isFragment }: WatchMessage, ttls: ReadonlyMap<bigint, number>): Encoded {
    const out: Encoded = { entries: [], effects: [] };
    for (const event of events) {
      const { modRevision, lease } = event.kv!;
      if (modRevision > this.revision + 1) this.#endRevision(out);
      this.#add(event);
      const ttl = ttls.get(lease) ?? 0;
      if (ttl > 0) this.#data.leases.push({ lease, ttl });
    }
    if (isFragment) this.#endPart(out);
    else this.#endRevision(out);
    return out;
  }

  #add({ type, kv }: Event): void {
    const { key, modRevision: revision } = kv!;
    const isTombstone = type === DELETE;
    const sent = encodeKeyValueToBytes(kv!);
    this.#eventsDigest = addToDigest(this.#eventsDigest, sent);
    this.#keys.set(key, isTombstone ? null : sent);
    // etcd stores only the key of a deletion.
    const value = isTombstone ? encodeKeyValueToBytes({ ...createKeyValue(), key }) : sent;
    this.#data.changes.push({ revision, sub: this.#sub++, isTombstone, value });
  }

  #endPart({ effects }: Encoded): void {
    const revision = this.revision + 1;
    const data = encodeEffectDataToBytes(this.#data);
    effects.push({ index: revision, part: this.#part++, revision, data });
    this.#data = { changes: [], ended: [], leases: [] };
  }

  #endRevision(out: Encoded): void {
    this.#endPart(out);
    this.revision = this.revision + 1;
    this.#part = 0;
    this.#sub = 0;
    const data = encodeDigests(this.#keys.value, this.#eventsDigest);
    out.entries.push({ type: 0, term: 0, index: this.revision, data });
  }
}
