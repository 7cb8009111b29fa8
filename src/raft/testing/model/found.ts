/** Number of voters in every world. */
export const VOTERS = 3;
/** A world may also have one learner, which is its last member. */
const MEMBERS_MAX = VOTERS + 1;
/** Stands in a row for the learner of a world that has none. */
const ABSENT = -1;

/** A state of the world, made of numbers for the members' states, their history and messages. */
export interface World {
  readonly members: readonly number[];
  readonly ghost: number;
  /** One bit for each limited event, such as a crash, that has been used up. */
  readonly spent: number;
  /** Ascending; a message that is sent twice is there once. */
  readonly network: readonly number[];
}

// A world is a row of numbers: the members, then these fields.
const GHOST = MEMBERS_MAX;
const SPENT = GHOST + 1;
const PARENT = SPENT + 1;
/** The next world in the same bucket, END or COVERED. */
const NEXT = PARENT + 1;
const MESSAGE_COUNT = NEXT + 1;
const NETWORK = MESSAGE_COUNT + 1;

const END = -1;
const COVERED = -2;
const ROWS_AT_FIRST = 1024;

/**
 * The discovered worlds, numbered from 0. World A covers world B if it has the same members and
 * history, all of B's messages, and all of B's remaining events. Messages and events are optional,
 * so A can then reach everything that B can.
 */
export class Found {
  readonly #width: number;
  /** For each hash of members and history, the first of a list of worlds that nothing covers. */
  readonly #buckets: Int32Array;
  #rows: Int32Array;
  #size = 0;

  /** For worlds of up to `messagesMax` messages; it slows down beyond `sizeExpected` worlds. */
  constructor(messagesMax: number, sizeExpected: number) {
    this.#width = NETWORK + messagesMax;
    this.#buckets = new Int32Array(sizeExpected).fill(END);
    this.#rows = new Int32Array(ROWS_AT_FIRST * this.#width);
  }

  get size(): number {
    return this.#size;
  }

  /** Adds `world`, which was reached from number `parent`, unless a known one covers it. */
  add(world: World, parent: number): void {
    const rows = this.#write(world, parent);
    const row = this.#size * this.#width;
    const bucket = hash(rows, row) % this.#buckets.length;
    rows[row + NEXT] = this.#buckets[bucket]!;
    for (let other = rows[row + NEXT]!; other !== END; other = rows[other + NEXT]!) {
      if (covers(rows, other, row)) return;
    }
    unlinkCovered(rows, row);
    this.#buckets[bucket] = row;
    this.#size += 1;
  }

  /** True when a world that was added later covers this one. */
  isCovered(number: number): boolean {
    return this.#rows[number * this.#width + NEXT] === COVERED;
  }

  parent(number: number): number {
    return this.#rows[number * this.#width + PARENT]!;
  }

  world(number: number): World {
    const rows = this.#rows;
    const row = number * this.#width;
    return {
      members: listOf(rows, row, rows[row + VOTERS] === ABSENT ? VOTERS : MEMBERS_MAX),
      ghost: rows[row + GHOST]!,
      spent: rows[row + SPENT]!,
      network: listOf(rows, row + NETWORK, rows[row + MESSAGE_COUNT]!),
    };
  }

  /** Fills the first free row; returns all rows. */
  #write({ members, ghost, spent, network }: World, parent: number): Int32Array {
    const row = this.#size * this.#width;
    if (row === this.#rows.length) {
      const grown = new Int32Array(2 * row);
      grown.set(this.#rows);
      this.#rows = grown;
    }
    const rows = this.#rows;
    for (let at = 0; at < MEMBERS_MAX; at += 1) rows[row + at] = members[at] ?? ABSENT;
    rows[row + GHOST] = ghost;
    rows[row + SPENT] = spent;
    rows[row + PARENT] = parent;
    rows[row + MESSAGE_COUNT] = network.length;
    for (let at = 0; at < network.length; at += 1) rows[row + NETWORK + at] = network[at]!;
    return rows;
  }
}

function listOf(rows: Int32Array, start: number, length: number): readonly number[] {
  const list: number[] = [];
  for (let at = 0; at < length; at += 1) list.push(rows[start + at]!);
  return list;
}

function hash(rows: Int32Array, row: number): number {
  let sum = 0;
  for (let at = 0; at <= GHOST; at += 1) {
    sum = Math.imul(sum ^ rows[row + at]!, 0x9e3779b1);
    sum ^= sum >>> 15;
  }
  return sum >>> 2;
}

function covers(rows: Int32Array, row: number, other: number): boolean {
  for (let at = 0; at <= GHOST; at += 1) if (rows[row + at] !== rows[other + at]) return false;
  if ((rows[row + SPENT]! & ~rows[other + SPENT]!) !== 0) return false;
  const wanted = rows[other + MESSAGE_COUNT]!;
  let matched = 0;
  for (let at = 0; at < rows[row + MESSAGE_COUNT]! && matched < wanted; at += 1) {
    if (rows[row + NETWORK + at] === rows[other + NETWORK + matched]) matched += 1;
  }
  return matched === wanted;
}

/** Takes all worlds that `row` covers out of the list behind it. */
function unlinkCovered(rows: Int32Array, row: number): void {
  for (let last = row; rows[last + NEXT] !== END;) {
    const other = rows[last + NEXT]!;
    if (covers(rows, row, other)) {
      rows[last + NEXT] = rows[other + NEXT]!;
      rows[other + NEXT] = COVERED;
    } else last = other;
  }
}
