/** The clients of a run. Each member has its own, so that a paused member holds up no others. */
import { addAbortListener } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/base/prng.ts";
import { type Client, EtcdError, GrpcCode } from "../../../src/client/index.ts";
import { ProtoError } from "../../../src/proto/wire.ts";
import type { Process } from "../../compat/cluster/processes.ts";
import { largeSize } from "../../value-sizes.ts";
import { ALL_KEYS, Caller, type Operation } from "./caller.ts";
import { gatewayList, gatewayPut, gatewayWatch } from "./gateway.ts";
import { changeOf } from "./history.ts";
import { list, READS } from "./reads.ts";
import { type Obstacle, withSlowProxy } from "./slow-proxy.ts";
import { WrongAnswer } from "./values.ts";
import { checkEvents, WATCHES } from "./watches.ts";
import { POLL_MS, type World } from "./world.ts";
import { WRITES } from "./writes.ts";

type Row = readonly [name: string, operation: Operation];

/** A client's pause after an error, since its member may be down. */
const RETRY_MS = 200;
/** A stalled connection waits for up to this many revisions, which is often a whole fault. */
const STALLED_REVISIONS_MAX = 40;
const WRITE_ROWS: readonly Row[] = [...Object.entries(WRITES), ["gateway put", gatewayPut]];
const READ_ROWS: readonly Row[] = [...Object.entries(READS), ["gateway list", gatewayList]];
const WATCH_ROWS: readonly Row[] = [...Object.entries(WATCHES), ["gateway watch", gatewayWatch]];
/** Two of these are more than the system buffers for a socket. */
const LIST_ALL: Row = ["list", (caller) => list(caller, ALL_KEYS)];
const HINDERED_ROWS = (["stalled", "slow", "disconnected"] as const).flatMap((how): Row[] => [
  [`${how} reader`, (caller) => hinder(caller, "replies", how)],
  [`${how} sender`, (caller) => hinder(caller, "requests", how)],
]);

/** The operations that a client takes in turn, and the revisions that it lets pass after each. */
interface Role {
  readonly rows: readonly Row[];
  readonly gap: number;
}

/** Each member has one client of each role. The gaps tie the cost of a run to its revisions. */
const ROLES: readonly Role[] = [
  { rows: WRITE_ROWS, gap: 0 },
  { rows: READ_ROWS, gap: 6 },
  { rows: WATCH_ROWS, gap: 15 },
  { rows: HINDERED_ROWS, gap: 15 },
];

/** What the clients must have done on Skein members before a run may end. */
export const REQUIRED_CHECKS: readonly string[] = [
  ...ROLES.flatMap(({ rows }) => rows).map(([name]) => name),
  "forwarded put",
  "equal compare",
  "unequal compare",
  "cancelled list",
  "cancelled put",
  "event with prev_kv",
];

/** How the client reports bytes that are not valid HTTP/2 or gRPC. */
const MALFORMED =
  /protocol|frame|hpack|malformed|grpc: |inside a message|without (a message|sending trailers)/i;
const FAULT_CODES: readonly number[] = [
  GrpcCode.canceled,
  GrpcCode.deadlineExceeded,
  GrpcCode.resourceExhausted,
  GrpcCode.unavailable,
];

/** True if a fault or another client can cause this error on a correct member. */
function isExpected({ grpcCode, code, message }: EtcdError): boolean {
  if (MALFORMED.test(message)) return false;
  if (["Compacted", "KeyNotFound", "RequestTooManyRequests"].includes(code)) return true;
  return FAULT_CODES.includes(grpcCode) || /proposal dropped|context deadline/.test(message);
}

/** Runs and counts one operation. Returns false if it has ended with an error. */
async function perform(caller: Caller, [name, operation]: Row): Promise<boolean> {
  const { world, member } = caller;
  try {
    await operation(caller);
    if (member.maker === "skein") world.tally.count(name);
    return true;
  } catch (error) {
    if (error instanceof EtcdError && isExpected(error)) {
      world.errors.count(error.message.replaceAll(/\d+/g, "N"));
    } else {
      world.fail(failureOf(`${name} at ${member.name}`, error as Error));
    }
    return false;
  }
}

function failureOf(where: string, cause: Error): Error {
  const isWrong =
    cause instanceof WrongAnswer || cause instanceof ProtoError || MALFORMED.test(cause.message);
  const message = `${where}: ${cause.message}`;
  return isWrong ? new WrongAnswer(message, { cause }) : new Error(message, { cause });
}

/** Runs several operations at once on connections that stop in the middle of a message. */
async function hinder(
  { world, member, prng }: Caller,
  direction: Obstacle["direction"],
  how: "stalled" | "slow" | "disconnected",
): Promise<void> {
  let hasWaited = false;
  let isCut = false;
  const wait = async (): Promise<number> => {
    hasWaited = true;
    if (how === "slow") return sleep(prng.below(POLL_MS), largeSize(prng));
    // The client repeats its reads on a new connection.
    if (isCut) return Infinity;
    await world.stall(prng.between(1, STALLED_REVISIONS_MAX));
    isCut = how === "disconnected";
    return isCut ? 0 : Infinity;
  };
  const rows =
    direction === "requests"
      ? [prng.pick(WRITE_ROWS), prng.pick(WRITE_ROWS), prng.pick(WRITE_ROWS)]
      : [LIST_ALL, LIST_ALL, prng.pick(READ_ROWS), prng.pick(WRITE_ROWS), prng.pick(WATCH_ROWS)];
  const obstacle = { direction, afterBytes: largeSize(prng, 100_000), wait };
  await withSlowProxy(member.endpoint, obstacle, async (endpoint) => {
    using caller = new Caller(world, member, prng, endpoint);
    using _ = addAbortListener(world.end.signal, () => caller.client.close());
    const results = await Promise.all(rows.map((row) => perform(caller, row)));
    if (hasWaited && (isCut || results.includes(true))) return;
    throw new EtcdError(GrpcCode.canceled, "no call has passed the obstacle");
  });
}

async function work(world: World, member: Process, prng: Prng, { rows, gap }: Role) {
  using caller = new Caller(world, member, prng);
  for (let at = prng.below(rows.length); !world.isOver; at += 1) {
    const isDone = await perform(caller, rows[at % rows.length]!);
    if (!isDone) await sleep(RETRY_MS);
    if (gap === 0) await world.idle();
    await world.stall(gap);
  }
}

/** Runs all clients until the run is over. Failures go to `world.fail`. */
export async function runClients(world: World, prng: Prng): Promise<void> {
  const { members } = world.cluster;
  await Promise.all(
    members.flatMap((member) => ROLES.map((role) => work(world, member, prng.fork(), role))),
  );
}

/** Records the history from `client`, until `signal` fires. Failures go to `world.fail`. */
export async function record(world: World, client: Client, signal: AbortSignal): Promise<void> {
  const { history } = world;
  const watcher = { prefix: ALL_KEYS, prevKv: false, next: history.revision + 1 };
  while (!signal.aborted) {
    try {
      const options = { prefix: true, startRevision: watcher.next, signal };
      for await (const { events } of client.watch(ALL_KEYS, options)) {
        const fresh = events.filter(({ kv }) => kv.modRevision > history.revision);
        history.record(fresh.map(({ kv }) => changeOf(kv)));
        checkEvents(world, watcher, events);
      }
    } catch (error) {
      if (!(error instanceof EtcdError && isExpected(error))) {
        return world.fail(failureOf("history", error as Error));
      }
      watcher.next = history.revision + 1;
      await sleep(POLL_MS);
    }
  }
}
