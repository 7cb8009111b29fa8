/** Runs the clients of clients.go. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";

/** Each client sends this many puts a second, and as many gets. That is a light load. */
export const PUTS_PER_SECOND = 40;
const VALUE_BYTES = 256;
/** The size of a typical object of Kubernetes. Tiny values would hide repeated messages. */
export const OBJECT_BYTES = 4000;
/** A short TTL, as for a lock. It still leaves room for an election. */
export const SESSION_TTL_SECONDS = 5;

/** One put or get. */
export interface Request {
  /** When the schedule wanted the request sent, in Unix ms. */
  readonly dueMs: number;
  /** The time from `dueMs` to the answer or the error. */
  readonly waitMs: number;
  readonly error?: string;
  /** The key of a put. No other put has it. */
  readonly key?: string;
  /** The revision of an acknowledged put. */
  readonly revision?: number;
  /** The time from `dueMs` to the put's watch event, if the event came. */
  readonly eventMs?: number;
}

/** What all clients of one load have seen. */
export interface Observations {
  readonly requests: readonly Request[];
  readonly lostSessions: number;
}

/** Runs one client for each list of endpoints until `work` has ended. */
export async function underLoad(
  program: string,
  clients: readonly (readonly string[])[],
  work: () => Promise<void>,
  {
    putsPerSecond = PUTS_PER_SECOND,
    valueBytes = VALUE_BYTES,
    flags = [] as readonly string[],
  } = {},
): Promise<Observations> {
  const args = [
    `--prefix=/${randomUUID()}/`,
    `--rate=${putsPerSecond}`,
    `--value-bytes=${valueBytes}`,
    `--session-ttl=${SESSION_TTL_SECONDS}`,
    ...flags,
    ...clients.map((endpoints) => endpoints.join()),
  ];
  using child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = async () => {
    const line = await lines.next();
    if (line.done === true) throw new Error("the clients have failed; their error is above");
    return line.value;
  };
  await nextLine();
  await work();
  child.stdin.end();
  return JSON.parse(await nextLine()) as Observations;
}
