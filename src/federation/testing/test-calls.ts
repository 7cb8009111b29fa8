/** Calls to the witness and to other clusters that wait until a unit test answers them. */
import type { TestContext } from "node:test";
import { GrpcCode } from "../../client/errors.ts";
import { CallError, Remote } from "../remote.ts";
import type { CurrentWitness } from "../witness/witness.ts";
import { federation, witness } from "./test-site.ts";

/** The result of a call that got no answer. */
export const TIMED_OUT = new CallError(GrpcCode.deadlineExceeded, "no answer in time");

interface Call {
  readonly name: string;
  readonly request: unknown;
  readonly remote?: Remote;
  readonly done: (result: unknown) => void;
}

/** The calls in flight. Those of a `Remote` are named by URL, and those of `witness` by method. */
export class TestCalls {
  readonly #calls: Call[] = [];
  /** The URLs that were given up for the next URL of their cluster. */
  readonly rotated: string[] = [];
  /** The URLs whose connections were closed. */
  readonly closed: string[] = [];
  readonly witness: CurrentWitness;

  /** Replaces the calls of every `Remote` until the test ends. */
  constructor(t: TestContext) {
    const { rotated, closed } = this;
    const calls = this.#calls;
    const add = (name: string, request: unknown, done: Call["done"]): void =>
      void calls.push({ name, request, done });
    function call(this: Remote, ...[, request, , done]: Parameters<Remote["call"]>): void {
      calls.push({ name: this.url, request, done, remote: this });
    }
    function rotate(this: Remote): void {
      rotated.push(this.url);
    }
    function close(this: Remote): void {
      closed.push(this.url);
    }
    // Node would not restore a method that one test has replaced twice.
    t.mock.reset();
    t.mock.method(Remote.prototype, "call", call);
    t.mock.method(Remote.prototype, "rotate", rotate);
    t.mock.method(Remote.prototype, "close", close);
    const methods = {
      read: add.bind(null, "read", null),
      renew: add.bind(null, "renew"),
      grant: add.bind(null, "grant"),
      swap: add.bind(null, "swap"),
    };
    this.witness = { get: () => methods } as unknown as CurrentWitness;
  }

  /** The names of the calls in flight, the oldest first. */
  get names(): string[] {
    return this.#calls.map(({ name }) => name);
  }

  /**
   * Ends the oldest call with this name, and returns its request.
   * @throws Error if there is no such call.
   */
  answer(name: string, result: unknown): unknown {
    const at = this.names.indexOf(name);
    if (at < 0) throw new Error(`no call ${name} is among: ${this.names.join(", ")}`);
    const { request, done } = this.#calls.splice(at, 1)[0]!;
    done(result);
    return request;
  }

  /** Fails the call to `url` as a broken connection does: its `Remote` has moved on by itself. */
  disconnect(url: string): void {
    this.#calls.find(({ name }) => name === url)!.remote!.urls = ["http://next"];
    this.answer(url, TIMED_OUT);
  }
}

/** The clusters of `federation`, with a witness whose lease has a TTL of 8 s. */
export function witnessed(): ReturnType<typeof federation> {
  const { east, west, north } = federation();
  east.control(witness(["http://witness"]));
  for (const standby of [west, north]) standby.mirror(east);
  return { east, west, north };
}
