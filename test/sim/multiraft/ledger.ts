import { Violation } from "../seeds/violation.ts";

function check(condition: boolean, message: () => string): void {
  if (!condition) throw new Violation("answer", message());
}

/** What has happened in one group, on all nodes. It checks every event against the earlier ones. */
export class Ledger {
  readonly group: number;
  /** The commands in the order of application, with their Raft indexes. */
  readonly commands: { readonly id: number; readonly index: number }[] = [];
  readonly #positions = new Map<number, number>();
  readonly #proposed = new Set<number>();
  readonly #leaders = new Map<number, bigint>();

  constructor(group: number) {
    this.group = group;
  }

  proposed(id: number): void {
    this.#proposed.add(id);
  }

  /** State machine safety: all replicas apply the same commands, each once and none invented. */
  applied(position: number, id: number, index: number): void {
    const known = this.commands[position];
    const what = (): string => `group ${this.group}: command ${id} at index ${index}`;
    if (known !== undefined) {
      const isSame = known.id === id && known.index === index;
      return check(isSame, () => `${what()}, but another replica has ${JSON.stringify(known)}`);
    }
    check(!this.#positions.has(id), () => `${what()} is applied twice`);
    check(this.#proposed.has(id), () => `${what()} was never proposed, or was refused`);
    this.#positions.set(id, position);
    this.commands.push({ id, index });
  }

  /** A state that claims to be at `index` has exactly the commands up to there. */
  checkState(ids: readonly number[], index: number): void {
    const expected = this.commands.filter((command) => command.index <= index);
    const isSame = ids.length === expected.length && expected.every(({ id }, at) => id === ids[at]);
    check(isSame, () => `group ${this.group}: wrong state at index ${index}`);
  }

  acknowledged(id: number, position: number): void {
    const isRight = this.#positions.get(id) === position;
    check(isRight, () => `group ${this.group}: command ${id} got the result of another`);
  }

  /** The proposer was told that the command will never be applied. */
  refused(id: number): void {
    check(!this.#positions.has(id), () => `group ${this.group}: refused command ${id} is applied`);
    this.#proposed.delete(id);
  }

  /** A read sees everything that any replica had applied when it began. */
  read(countAtStart: number, count: number): void {
    check(count >= countAtStart, () => `group ${this.group}: read ${count} of ${countAtStart}`);
  }

  /** Election safety: one leader in a term. Returns true for a new term. */
  led(term: number, leader: bigint): boolean {
    const known = this.#leaders.get(term);
    check((known ?? leader) === leader, () => `group ${this.group}: two leaders in term ${term}`);
    this.#leaders.set(term, leader);
    return known === undefined;
  }
}
