/** A load that resembles what a Kubernetes API server sends to etcd. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, compare, ops } from "../../src/client/index.ts";

const KINDS = ["pods", "leases", "events", "configmaps", "endpoints"];
const OBJECTS = 200;
const VALUE_BYTES_MIN = 2 * 1024;
const VALUE_BYTES_MAX = 10 * 1024;
const PAGE_KEYS = 15;
const STEPS_PER_SECOND = 100;
/** A cycle has 12 updates, 6 gets, a paged list and a progress request. */
const CYCLE = "uguuguLuguuguPuguugu";

const prefixOf = (index: number): string => `/registry/${KINDS[index % KINDS.length]}/`;
const keyOf = (index: number): string => `${prefixOf(index)}default/object-${index}`;

/** The objects of one API server, and its watches of them. Close `client` to end the watches. */
export class KubernetesMix {
  readonly #client: Client;
  readonly #revisions = Array.from({ length: OBJECTS }, () => 0);
  readonly #filler = Buffer.alloc(VALUE_BYTES_MAX, "a Kubernetes object ");
  #updates = 0;
  #events = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Creates the objects, and watches each kind with `prev_kv`. */
  async prepare(): Promise<void> {
    await Promise.all(this.#revisions.map((_, index) => this.#update(index)));
    this.#updates = 0;
    const startRevision = Math.max(...this.#revisions) + 1;
    for (const index of KINDS.keys()) void this.#watch(prefixOf(index), startRevision);
  }

  /** Sends requests at a fixed rate. @throws Error when one fails, or a watch misses an event. */
  async run(seconds: number): Promise<void> {
    const startMs = performance.now();
    const steps: Promise<unknown>[] = [];
    for (let step = 0; step < seconds * STEPS_PER_SECOND; step++) {
      await sleep(Math.max(0, startMs + (step * 1000) / STEPS_PER_SECOND - performance.now()));
      const running = this.#step(step);
      // Reported below, once the caller can stop the servers.
      running.catch(() => {});
      steps.push(running);
    }
    await Promise.all(steps);
    for (let tries = 0; this.#events !== this.#updates; tries++) {
      if (tries === 500) throw new Error(`${this.#events} events for ${this.#updates} updates`);
      await sleep(10);
    }
  }

  async #step(step: number): Promise<unknown> {
    // 37 and OBJECTS are coprime, so an object recurs only after all the others.
    const index = (step * 37) % OBJECTS;
    const action = CYCLE[step % CYCLE.length];
    if (action === "u") return this.#update(index);
    if (action === "g") return this.#client.kv.get(keyOf(index));
    if (action === "L") return this.#list(prefixOf(Math.floor(step / CYCLE.length)));
    return this.#client.requestWatchProgress();
  }

  async #update(index: number): Promise<void> {
    const key = keyOf(index);
    const bytes = VALUE_BYTES_MIN + ((index * 997) % (VALUE_BYTES_MAX - VALUE_BYTES_MIN));
    const { succeeded, header } = await this.#client.kv.runTxn({
      compare: [compare.modRevision(key, "=", this.#revisions[index]!)],
      success: [ops.put(key, this.#filler.subarray(0, bytes))],
      failure: [ops.get(key)],
    });
    // A comparison fails only if the previous update of the object is still in flight.
    if (!succeeded) return;
    this.#revisions[index] = header.revision;
    this.#updates += 1;
  }

  async #list(prefix: string): Promise<void> {
    const options = { rangeEnd: `${prefix.slice(0, -1)}0`, limit: PAGE_KEYS };
    let page = await this.#client.kv.range(prefix, options);
    const { revision } = page.header;
    let count = page.kvs.length;
    while (page.more) {
      const from = `${page.kvs.at(-1)!.keyText()}\0`;
      page = await this.#client.kv.range(from, { ...options, revision });
      count += page.kvs.length;
    }
    if (count !== OBJECTS / KINDS.length) throw new Error(`${count} keys under ${prefix}`);
  }

  async #watch(prefix: string, startRevision: number): Promise<void> {
    const options = { prefix: true, prevKv: true, startRevision };
    for await (const { events } of this.#client.watch(prefix, options)) {
      this.#events += events.filter(({ prevKv }) => prevKv).length;
    }
  }
}
