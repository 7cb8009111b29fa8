import { IdMap } from "../../base/id-map.ts";
import type { GrpcCall } from "./call.ts";

/** The initial number of slots. Stream ids rise by two, so consecutive streams never collide. */
const PLACES_FIRST = 16;
/** The maximum number of slots. On a collision, the older call moves to a map. */
const SLOTS_MAX = 4096;

/**
 * The calls of one connection by stream id. The low bits of the id select a slot in an array.
 *
 * Invariant: a call is in its slot or in `#elsewhere`, never in both.
 */
export class StreamIndex {
  #slots: (GrpcCall | null)[] = new Array<GrpcCall | null>(PLACES_FIRST).fill(null);
  #mask = PLACES_FIRST - 1;
  readonly #elsewhere = new IdMap<GrpcCall>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(streamId: number): GrpcCall | null {
    const call = this.#slots[(streamId >>> 1) & this.#mask] as GrpcCall | null;
    if (call !== null && call.streamId === streamId) return call;
    return this.#elsewhere.size === 0 ? null : (this.#elsewhere.get(streamId) ?? null);
  }

  /** Adds a call under its `streamId`, which must not be in the index. */
  add(call: GrpcCall): void {
    if (++this.#size > this.#mask && this.#mask + 1 < SLOTS_MAX) this.#grow();
    this.#put(call);
  }

  /** Removes a call that is in the index; its `streamId` must be the same as when it was added. */
  remove(call: GrpcCall): void {
    const place = (call.streamId >>> 1) & this.#mask;
    if (this.#slots[place] === call) this.#slots[place] = null;
    else this.#elsewhere.delete(call.streamId);
    this.#size--;
  }

  /** All calls, in a new array. */
  all(): GrpcCall[] {
    const found = [...this.#elsewhere.values()];
    for (const call of this.#slots) if (call !== null) found.push(call);
    return found;
  }

  #put(call: GrpcCall): void {
    const place = (call.streamId >>> 1) & this.#mask;
    const settled = this.#slots[place] as GrpcCall | null;
    // The newer call is more likely to be looked up soon.
    if (settled !== null) this.#elsewhere.set(settled.streamId, settled);
    this.#slots[place] = call;
  }

  #grow(): void {
    const calls = this.all();
    const size = 4 * (this.#mask + 1);
    this.#mask = size - 1;
    this.#slots = new Array<GrpcCall | null>(size).fill(null);
    this.#elsewhere.clear();
    for (const call of calls) this.#put(call);
  }
}
