/** Creates, gets and watches objects of ten kinds through an API server. */
import { randomInt, randomUUID } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { ApiConnection } from "../../../test/compat/programs/kubernetes.ts";
import { until } from "../../../test/until.ts";
import { OBJECT_BYTES, type Request } from "../load.ts";

/** The load has this many creates a second, and as many gets. */
export const CREATES_PER_SECOND = 10;
/** The pause before a watch is opened again. It is short beside the measured delays. */
const REWATCH_MS = 100;
/** The name of the object of each kind that the gets read. */
const FIRST = "first";
const ANNOTATIONS = { padding: "x".repeat(OBJECT_BYTES) };
const POD = { spec: { containers: [{ name: "web", image: "web" }] } };
const RBAC = "apis/rbac.authorization.k8s.io/v1";

/** The API server has one etcd client and one watch for each kind. No controller writes these. */
const KINDS = [
  { api: "api/v1", resource: "configmaps" },
  { api: "api/v1", resource: "secrets" },
  { api: "api/v1", resource: "serviceaccounts" },
  { api: "api/v1", resource: "limitranges" },
  { api: "api/v1", resource: "podtemplates", fields: { template: POD } },
  { api: "apis/apps/v1", resource: "controllerrevisions", fields: { data: {} } },
  { api: "apis/coordination.k8s.io/v1", resource: "leases" },
  { api: "apis/networking.k8s.io/v1", resource: "networkpolicies" },
  { api: RBAC, resource: "roles" },
  { api: RBAC, resource: "rolebindings", fields: { roleRef: { kind: "Role", name: FIRST } } },
];
type Kind = (typeof KINDS)[number];

/** One load, in a namespace of its own. */
export class ObjectLoad {
  readonly #connection: ApiConnection;
  readonly #namespace = randomUUID();
  /** When the event of each created object came, in Unix ms. */
  readonly #events = new Map<string, number>();
  readonly #end = new AbortController();
  #isSending = true;

  constructor(connection: ApiConnection) {
    this.#connection = connection;
  }

  /**
   * Sends requests until `work` has ended, and waits for their answers and events. The `key` of a
   * create is `RESOURCE/NAME`. @throws Error if a created object gets no event.
   */
  async during(work: () => Promise<void>): Promise<Request[]> {
    await this.#call("api/v1/namespaces", { metadata: { name: this.#namespace } });
    for (const kind of KINDS) await this.#create(kind, FIRST);
    const measuring = this.#measure(work).finally(() => this.#end.abort());
    const [requests] = await Promise.all([measuring, ...KINDS.map((kind) => this.#watch(kind))]);
    return requests;
  }

  async #measure(work: () => Promise<void>): Promise<Request[]> {
    const sending = this.#sendOnSchedule();
    try {
      await work();
    } finally {
      this.#isSending = false;
    }
    const requests = await sending;
    const created = requests.filter(({ key, error }) => key !== undefined && error === undefined);
    for (const { key } of created) {
      await until(() => this.#events.has(key!), { what: `the watch event of ${key}` });
    }
    return requests.map((sent) => {
      const cameMs = this.#events.get(sent.key ?? "");
      return cameMs === undefined ? sent : { ...sent, eventMs: cameMs - sent.dueMs };
    });
  }

  async #sendOnSchedule(): Promise<Request[]> {
    const requests: Promise<Request>[] = [];
    let dueMs = Date.now();
    for (let at = 0; this.#isSending; at += 1) {
      const kind = KINDS[at % KINDS.length]!;
      // Calls that one etcd client always got in pairs would fall into step with its round robin.
      const readKind = KINDS[randomInt(KINDS.length)]!;
      const name = `object-${at}`;
      requests.push(
        timed({ dueMs, key: `${kind.resource}/${name}` }, this.#create(kind, name)),
        // A get without a resource version is a linearizable read in etcd.
        timed({ dueMs }, this.#call(`${this.#pathOf(readKind)}/${FIRST}`)),
      );
      dueMs += 1000 / CREATES_PER_SECOND;
      await sleep(Math.max(0, dueMs - Date.now()));
    }
    return Promise.all(requests);
  }

  /** Watches until the end of the load. The API server ends a watch when it refills its cache. */
  async #watch(kind: Kind): Promise<void> {
    const { signal } = this.#end;
    while (!signal.aborted) {
      // The watch begins with an event for each object in the cache.
      const input = await this.#open(`${this.#pathOf(kind)}?watch=true&resourceVersion=0`);
      if (input.statusCode === 200) {
        for await (const line of createInterface({ input, signal })) this.#noteEvent(kind, line);
      }
      input.destroy();
      await sleep(REWATCH_MS);
    }
  }

  #noteEvent({ resource }: Kind, line: string): void {
    const { object } = JSON.parse(line) as { object: { metadata: { name?: string } } };
    const key = `${resource}/${object.metadata.name}`;
    if (!this.#events.has(key)) this.#events.set(key, Date.now());
  }

  #pathOf({ api, resource }: Kind): string {
    return `${api}/namespaces/${this.#namespace}/${resource}`;
  }

  #create(kind: Kind, name: string): Promise<void> {
    const metadata = { name, annotations: ANNOTATIONS };
    return this.#call(this.#pathOf(kind), { metadata, ...kind.fields });
  }

  async #call(path: string, body?: object): Promise<void> {
    const response = await this.#open(path, body);
    const { message } = (await json(response)) as { message?: string };
    if (response.statusCode! >= 300) throw new Error(`${response.statusCode} ${message}`);
  }

  #open(path: string, body?: object): Promise<IncomingMessage> {
    const { url, agent } = this.#connection;
    const method = body === undefined ? "GET" : "POST";
    const headers = { "content-type": "application/json" };
    return new Promise((resolve, reject) => {
      request(`${url}/${path}`, { method, agent, headers }, resolve)
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  }
}

async function timed(sent: Omit<Request, "waitMs">, answer: Promise<void>): Promise<Request> {
  try {
    await answer;
    return { ...sent, waitMs: Date.now() - sent.dueMs };
  } catch (error) {
    return { ...sent, waitMs: Date.now() - sent.dueMs, error: (error as Error).message };
  }
}
