import { IdMap } from "../../base/id-map.ts";
import { H2Stream } from "./stream.ts";

/** How a stream ended. This decides what late frames on it mean (RFC 9113 §5.1, closed). */
export const ClosedHow = { unknown: 0, ended: 1, resetByPeer: 2, resetByUs: 3 } as const;

/**
 * Size of the arrays at the start. At least this many closed streams are remembered, for late
 * frames.
 */
const SLOTS_MIN = 128;
/** Largest size of the arrays; when there are more live streams, some are kept in a map. */
const SLOTS_MAX = 4096;
/** How many records of closed streams are kept for new ones. */
const SPARE_MAX = 256;

/**
 * The live streams of a connection by id, and how recent streams ended. Ids rise by two, so the low
 * bits of an id select its slot in an array. When a new stream needs the slot of a live one, the
 * older stream moves to a map.
 */
export class StreamTable {
  live = 0;
  #slots: (H2Stream | undefined)[] = new Array(SLOTS_MIN).fill(undefined);
  #mask = SLOTS_MIN - 1;
  #closedIds = new Int32Array(SLOTS_MIN);
  #closedHow = new Uint8Array(SLOTS_MIN);
  readonly #elsewhere = new IdMap<H2Stream>();
  /** Spares each new stream a lookup in the map, where a watch stays for as long as it lives. */
  #elsewhereIdMax = 0;
  readonly #spare: H2Stream[] = [];

  get(id: number): H2Stream | undefined {
    const stream = this.#slots[(id >>> 1) & this.#mask];
    if (stream !== undefined && stream.id === id) return stream;
    return id > this.#elsewhereIdMax ? undefined : this.#elsewhere.get(id);
  }

  /** Adds a stream; its id must not be in the table. */
  open(id: number, sendWindow: number, receiveWindow: number): H2Stream {
    const stream = this.#spare.pop() ?? new H2Stream();
    stream.begin(id, sendWindow, receiveWindow);
    if (this.live >= this.#mask && this.#mask + 1 < SLOTS_MAX) this.#grow();
    const place = (id >>> 1) & this.#mask;
    const settled = this.#slots[place];
    if (settled !== undefined) this.#moveAside(settled);
    this.#slots[place] = stream;
    this.live++;
    return stream;
  }

  /** Removes a stream and keeps its record for another one, so the caller must not use it again. */
  close(stream: H2Stream, how: number): void {
    const { id } = stream;
    const place = (id >>> 1) & this.#mask;
    if (this.#slots[place] === stream) this.#slots[place] = undefined;
    else this.#elsewhere.delete(id);
    this.remember(id, how);
    this.live--;
    stream.id = 0;
    if (this.#spare.length < SPARE_MAX) this.#spare.push(stream);
  }

  /**
   * Remembers how a stream ended; also for one that was never opened, as it was refused or
   * malformed.
   */
  remember(id: number, how: number): void {
    const place = (id >>> 1) & this.#mask;
    this.#closedIds[place] = id;
    this.#closedHow[place] = how;
  }

  /**
   * How a stream that is not live has ended; `unknown` when that was long ago, or it never existed.
   */
  closedHow(id: number): number {
    const place = (id >>> 1) & this.#mask;
    return this.#closedIds[place] === id ? this.#closedHow[place] : ClosedHow.unknown;
  }

  /** All live streams in a new array, in no particular order. */
  all(): H2Stream[] {
    const found: H2Stream[] = [...this.#elsewhere.values()];
    for (const stream of this.#slots) if (stream !== undefined) found.push(stream);
    return found;
  }

  /** All live streams by rising id, for everything that the owner can observe. */
  sorted(): H2Stream[] {
    return this.all().sort((a, b) => a.id - b.id);
  }

  #moveAside(stream: H2Stream): void {
    this.#elsewhere.set(stream.id, stream);
    this.#elsewhereIdMax = Math.max(this.#elsewhereIdMax, stream.id);
  }

  #grow(): void {
    const live = this.sorted();
    const ids = this.#closedIds;
    const how = this.#closedHow;
    const size = 2 * (this.#mask + 1);
    this.#mask = size - 1;
    this.#slots = new Array(size).fill(undefined);
    this.#closedIds = new Int32Array(size);
    this.#closedHow = new Uint8Array(size);
    for (let i = 0; i < ids.length; i++) if (ids[i] !== 0) this.remember(ids[i], how[i]);
    this.#elsewhere.clear();
    for (const stream of live) {
      const place = (stream.id >>> 1) & this.#mask;
      const settled = this.#slots[place];
      if (settled !== undefined) this.#moveAside(settled);
      this.#slots[place] = stream;
    }
  }
}
