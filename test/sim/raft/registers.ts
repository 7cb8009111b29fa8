import { type Entry, EntryType } from "../../../src/raft/types.ts";
import { pack, packBytes, Reader } from "./codec.ts";

/** The value of a register that was never written. */
export const ABSENT = 0;

/** Sets the register `key` to `value`; with `expected`, only if it has that value. */
export interface Command {
  readonly client: number;
  /** Rises with each command of a client. A command that arrives late or twice has no effect. */
  readonly number: number;
  readonly key: number;
  readonly value: number;
  readonly expected: number | null;
  /** Bytes that only make the entry large. The hash of the applied entries covers them. */
  readonly padding?: Uint8Array | undefined;
}

/** The result of a command: the value before it, and whether it has written. */
export interface Outcome {
  readonly before: number;
  readonly isWritten: boolean;
  /** Index of the command's entry in the log. */
  readonly revision: number;
}

/** Upper limit for the number of clients. */
const CLIENTS = 256;

/** A number that identifies a command among those of all clients. It is never `ABSENT`. */
export function keyOf({ client, number }: Pick<Command, "client" | "number">): number {
  return number * CLIENTS + client;
}

export function encodeCommand(command: Command): Uint8Array {
  const { client, number, key, value, expected, padding } = command;
  const numbers = [client, number, key, value, expected === null ? 0 : expected + 1];
  return padding === undefined ? pack(numbers) : packBytes(numbers, padding);
}

export function decodeCommand(bytes: Uint8Array): Command {
  const from = new Reader(bytes);
  const client = from.number();
  const number = from.number();
  const key = from.number();
  const value = from.number();
  const expected = from.number();
  return { client, number, key, value, expected: expected === 0 ? null : expected - 1 };
}

/** Adds an entry to a hash. Equal sequences of entries have equal hashes. */
export function hashEntry(hash: number, { type, term, index, data }: Entry): number {
  let h = mix(mix(mix(hash, index), term), type);
  for (let at = 0; at < data.length; at += 1) h = mix(h, data[at]!);
  return h >>> 0;
}

function mix(hash: number, value: number): number {
  const h = Math.imul(hash ^ value, 0x85ebca6b);
  return h ^ (h >>> 15);
}

/** A small state machine: registers, and the number of the last command of each client. */
export class Registers {
  /** Index of the last applied entry. */
  applied = 0;
  /** Hash over all applied entries, in order. */
  hash = 0;
  readonly #values: number[] = [];
  readonly #numbers: number[] = [];

  get(key: number): number {
    return this.#values[key] ?? ABSENT;
  }

  /** Applies an entry. Returns null when it contains no command, or one that was applied before. */
  apply(entry: Entry): { readonly command: Command; readonly outcome: Outcome } | null {
    this.applied = entry.index;
    this.hash = hashEntry(this.hash, entry);
    if (entry.type !== EntryType.normal || entry.data.length === 0) return null;
    const command = decodeCommand(entry.data);
    const { client, number, key, value, expected } = command;
    if (number <= (this.#numbers[client] ?? 0)) return null;
    set(this.#numbers, client, number);
    const before = this.get(key);
    const isWritten = expected === null || expected === before;
    if (isWritten) set(this.#values, key, value);
    return { command, outcome: { before, isWritten, revision: entry.index } };
  }

  save(): Uint8Array {
    const values = this.#values;
    const numbers = this.#numbers;
    return pack([this.applied, this.hash, values.length, ...values, numbers.length, ...numbers]);
  }

  /** Restores a state from `save`. */
  load(bytes: Uint8Array): void {
    const from = new Reader(bytes);
    this.applied = from.number();
    this.hash = from.number();
    for (const list of [this.#values, this.#numbers]) {
      list.length = 0;
      list.push(...from.list(() => from.number()));
    }
  }
}

/** Sets an element of a list and fills missing ones before it with 0. */
function set(list: number[], at: number, value: number): void {
  while (list.length <= at) list.push(0);
  list[at] = value;
}
