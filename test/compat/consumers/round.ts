/** Takes all consumers through one fault. */
import { setTimeout as sleep } from "node:timers/promises";
import { EtcdError } from "../../../src/client/index.ts";
import { until } from "../../until.ts";
import { Audience, type GoPrograms } from "./audience.ts";
import type { ConsumerFault } from "./faults.ts";
import { type Phase, planClients } from "./plan.ts";
import { endOf, eventsOf, openCallsOf, type Round, type Topic, TOPICS } from "./record.ts";
import type { Trace } from "./record.ts";
import type { Stage } from "./stage.ts";

/** The pause between two writes during a fault. */
const WRITE_INTERVAL_MS = 500;
/** The idle topics are written after this share of a fault, when a stream has had time to move. */
const IDLE_SHARE = 2 / 3;
/** A consumer that still lacks something this long after the recovery will never get it. */
const CATCH_UP_MS = 30_000;
const POLL_MS = 100;

/** The steps of one fault on one server. */
class Rehearsal {
  readonly #stage: Stage;
  readonly #fault: ConsumerFault;
  readonly #audience: Audience;
  /** The revision of the last acknowledged put of each topic. */
  readonly #newest = new Map<Topic, number>();

  constructor(stage: Stage, fault: ConsumerFault, audience: Audience) {
    this.#stage = stage;
    this.#fault = fault;
    this.#audience = audience;
  }

  async #put(topic: Topic): Promise<number> {
    const revision = await this.#stage.put(prefixOf(this.#fault, topic));
    this.#newest.set(topic, Math.max(revision, this.#newest.get(topic) ?? 0));
    return revision;
  }

  #isUpToDate(trace: Trace): boolean {
    if (!trace.messages.some(({ kind }) => kind === "started")) return false;
    if (trace.topic === undefined) return true;
    const position = Math.max(trace.afterRevision, ...eventsOf(trace));
    return position >= (this.#newest.get(trace.topic) ?? 0);
  }

  /** @throws Error if a consumer does not work even without a fault. */
  async #untilUpToDate(): Promise<void> {
    const laggard = () => this.#audience.traces.find((trace) => !this.#isUpToDate(trace));
    await until(() => laggard() === undefined, { intervalMs: POLL_MS }).catch((cause: unknown) => {
      throw new Error(`a consumer is stuck before the fault: ${JSON.stringify(laggard())}`, {
        cause,
      });
    });
  }

  /** No write is on its way while clients start, so each watcher's first event is known. */
  async #start(phase: Phase): Promise<void> {
    await this.#untilUpToDate();
    const revision = await this.#stage.readEverywhere();
    for (const client of planClients(this.#fault)) {
      if (client.phase === phase) this.#audience.start(client, revision);
    }
    await this.#untilUpToDate();
  }

  /** Starts the consumers, and gives each topic its history. Returns the compaction's revision. */
  async prepare(): Promise<number> {
    const stage = this.#stage;
    await this.#start("early");
    await this.#put("old");
    await stage.put("/filler/");
    const compactRevision = await stage.put("/filler/");
    await this.#untilUpToDate();
    await stage.writer.kv.compact(compactRevision);
    await this.#start("middle");
    await this.#put("busy");
    // The slow readers are meant to lag, so nothing waits for these puts.
    await stage.putMegabytes(prefixOf(this.#fault, "bulk"), 1);
    await this.#put("newest");
    await this.#start("late");
    if (this.#fault.changesUsers === true) await stage.changeUsers();
    return compactRevision;
  }

  /** Causes the fault, and writes until it is over. Returns the writes, which may still wait. */
  async suffer(): Promise<Promise<unknown>[]> {
    const writes: Promise<unknown>[] = [];
    // The history shows which of the failed writes have taken effect.
    const write = (topic: Topic) => writes.push(this.#put(topic).catch(ignoreEtcdError));
    const injection = this.#fault.inject(this.#stage);
    using stack = new DisposableStack();
    stack.adopt(setInterval(write, WRITE_INTERVAL_MS, "busy"), clearInterval);
    const { lastsMs } = this.#fault;
    if (lastsMs > 0) {
      stack.adopt(
        setTimeout(() => TOPICS.forEach(write), lastsMs * IDLE_SHARE),
        clearTimeout,
      );
    }
    await Promise.all([injection, sleep(lastsMs)]);
    return writes;
  }

  /** Writes each topic once more, and waits until each consumer has all that it can get. */
  async finish(healedMs: number): Promise<void> {
    await this.#stage.readEverywhere();
    for (const topic of TOPICS) await this.#put(topic);
    const isDone = (trace: Trace) =>
      endOf(trace) !== undefined || (this.#isUpToDate(trace) && openCallsOf(trace, healedMs) === 0);
    const endMs = Date.now() + CATCH_UP_MS;
    while (Date.now() < endMs && !this.#audience.traces.every(isDone)) await sleep(POLL_MS);
  }
}

function ignoreEtcdError(error: unknown): void {
  if (!(error instanceof EtcdError)) throw error;
}

function prefixOf({ name }: ConsumerFault, topic: Topic): string {
  return `/${name}/${topic}/`;
}

async function readHistory(stage: Stage, fault: ConsumerFault): Promise<Round["history"]> {
  const history: Partial<Record<Topic, number[]>> = {};
  for (const topic of TOPICS) {
    const options = { prefix: true, keysOnly: true };
    const { kvs } = await stage.writer.kv.range(prefixOf(fault, topic), options);
    history[topic] = kvs.map(({ modRevision }) => modRevision).sort((a, b) => a - b);
  }
  return history as Round["history"];
}

/** Runs one fault, and leaves the cluster healthy. */
export async function runRound(
  stage: Stage,
  fault: ConsumerFault,
  goPrograms: GoPrograms,
): Promise<Omit<Round, "server">> {
  if (fault.hasUsers === true) await stage.resetUsers();
  const hitsLeader = fault.hitsLeader === true;
  using audience = new Audience({
    stage,
    goPrograms,
    sickId: await stage.placeLeader(hitsLeader),
    prefixOf: (topic) => prefixOf(fault, topic),
  });
  const rehearsal = new Rehearsal(stage, fault, audience);
  const compactRevision = await rehearsal.prepare();
  // The start of hundreds of clients can cause an election on a slow machine.
  await stage.placeLeader(hitsLeader);
  const faultRevision = await stage.readEverywhere();
  const contactMs = Date.now();
  await stage.read(stage.sick);
  const writes = await rehearsal.suffer();
  const healedMs = Date.now();
  fault.heal?.(stage);
  await stage.read(stage.sick);
  const recoveredMs = Date.now();
  await Promise.all(writes);
  await rehearsal.finish(healedMs);
  return {
    fault: fault.name,
    effect: fault.effect,
    contactMs,
    healedMs,
    recoveredMs,
    compactRevision,
    faultRevision,
    history: await readHistory(stage, fault),
    traces: audience.traces,
  };
}
