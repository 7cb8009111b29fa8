import type { Counter, Labelled, Metrics } from "../../platform/metrics.ts";
import type { Action } from "./key-request.ts";

/** The names of actions in `/v2/stats/store`, in etcd's order. */
const NAMES: Readonly<Record<Action, string>> = {
  get: "gets",
  set: "sets",
  delete: "delete",
  update: "update",
  create: "create",
  compareAndSwap: "compareAndSwap",
  compareAndDelete: "compareAndDelete",
};

/** What one server has done since its start, for `/v2/stats/store` and `/metrics`. */
export class Stats {
  expireCount = 0;
  watchers = 0;
  readonly #counts: Record<string, number> = {};
  readonly #requests: Labelled<Counter>;

  constructor(metrics: Metrics) {
    for (const name of Object.values(NAMES)) {
      this.#counts[`${name}Success`] = 0;
      this.#counts[`${name}Fail`] = 0;
    }
    this.#requests = metrics.counters({
      name: "skein_v2_requests_total",
      help: "Reads and writes of v2 keys.",
      labels: ["action", "result"],
    });
    metrics.sampled(
      { name: "skein_v2_expired_total", help: "v2 nodes deleted by their TTL.", type: "counter" },
      () => this.expireCount,
    );
    metrics.sampled(
      { name: "skein_v2_watchers", help: "v2 requests that wait for events.", type: "gauge" },
      () => this.watchers,
    );
  }

  /** Counts a read or a write. */
  count(action: Action, isSuccess: boolean): void {
    this.#counts[NAMES[action] + (isSuccess ? "Success" : "Fail")]! += 1;
    this.#requests.with(action, isSuccess ? "success" : "failure").add(1);
  }

  /** The body of `/v2/stats/store`. */
  json(): string {
    const { expireCount, watchers } = this;
    return JSON.stringify({ ...this.#counts, expireCount, watchers });
  }
}
