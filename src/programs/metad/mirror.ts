// The cluster's keys in memory. The layout is that of metad, so both can serve the same keys:
//
//   PREFIX/nodes/1/name                    node1
//   /_metad/mapping/GROUP/10.0.0.1/node    /nodes/1
//   /_metad/rule/GROUP/10.0.0.1            [{"path":"/nodes","mode":1}]

import { type Client, EtcdError, type KeyValue } from "../../client/index.ts";
import { follow, type Source } from "../../client/recipes/follow.ts";
import type { Logger } from "../../platform/logger.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import { pause } from "../common/pause.ts";
import { DEPTH_MAX, Tree, type Trees } from "./tree.ts";

/** The keys of mappings and rules. They are never served as data. */
export const CONTROL_PREFIX = "/_metad/";

export interface MirrorOptions {
  readonly client: Client;
  /** Of the data. Begins and ends with a slash, and is not below `CONTROL_PREFIX`. */
  readonly prefix: string;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** Follows data, mappings and rules until `signal` aborts. Keeps its state during an outage. */
export class Mirror {
  data = new Tree();
  /** The keys below `CONTROL_PREFIX`. */
  control = new Tree();
  /** Each is called after every change. */
  readonly listeners = new Set<() => void>();
  readonly #options: MirrorOptions;
  /** By watched prefix; 0 before its first read. The prefix `/` needs only one watch. */
  readonly #revisions = new Map<string, number>();
  readonly #refusals = new Map<string, string>();

  constructor(options: MirrorOptions) {
    this.#options = options;
    this.#revisions.set(options.prefix, 0);
    if (options.prefix !== "/") this.#revisions.set(CONTROL_PREFIX, 0);
    for (const prefix of this.#revisions.keys()) void this.#follow(prefix);
  }

  /** Grows with every change, whichever watch reports it first. 0 until everything is loaded. */
  get version(): number {
    const revisions = [...this.#revisions.values()];
    return revisions.includes(0) ? 0 : revisions.reduce((sum, each) => sum + each);
  }

  /** Why the mirror does not follow the cluster; null if no reason is known. */
  get problem(): string | null {
    const [refusal] = this.#refusals.values();
    return (
      refusal ?? (this.version === 0 ? "the metadata is not loaded from the cluster yet" : null)
    );
  }

  /** True if the mirror has the change of `revision` to keys under `prefix`. */
  hasSeen(prefix: string, revision: number): boolean {
    const isSeparate = prefix.startsWith(CONTROL_PREFIX) && this.#revisions.has(CONTROL_PREFIX);
    return this.#revisions.get(isSeparate ? CONTROL_PREFIX : this.#options.prefix)! >= revision;
  }

  async #follow(prefix: string): Promise<void> {
    const { client, logger, signal } = this.#options;
    while (!signal.aborted) {
      try {
        for await (const { state, revision } of follow(client, this.#source(prefix), signal)) {
          if (prefix !== CONTROL_PREFIX) this.data = state.data;
          if (CONTROL_PREFIX.startsWith(prefix)) this.control = state.control;
          this.#revisions.set(prefix, revision);
          this.#refusals.delete(prefix);
          for (const listener of this.listeners) listener();
        }
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof EtcdError && error.code === "Compacted") continue;
        // The next read passes over a change that has hit a bug.
        const remedy =
          error instanceof EtcdError ? "check --user and its roles" : "report this bug";
        const refusal = `cannot follow ${prefix}: ${(error as Error).message}; ${remedy}`;
        if (this.#refusals.get(prefix) !== refusal) logger.log("warn", refusal);
        this.#refusals.set(prefix, refusal);
        await pause(RETRY_MS.configuration, signal);
      }
    }
  }

  #source(prefix: string): Source<Trees> {
    const { client } = this.#options;
    const store = (trees: Trees, kv: KeyValue, value: string | undefined): true => {
      const key = kv.keyText();
      const isControl = key.startsWith(CONTROL_PREFIX);
      const path = key
        .slice((isControl ? CONTROL_PREFIX : prefix).length)
        .split("/", DEPTH_MAX + 1);
      // A key with an empty name would share its path with another key.
      if (path.length > DEPTH_MAX || path.includes("")) return true;
      (isControl ? trees.control : trees.data).set(path, value, kv.modRevision);
      return true;
    };
    return {
      prefix,
      async read(options) {
        const state = { data: new Tree(), control: new Tree() };
        const scan = client.kv.scan(prefix, { ...options, prefix: true });
        for await (const kv of scan) store(state, kv, kv.text());
        return { state, revision: scan.revision };
      },
      apply: (trees, { type, kv }) => store(trees, kv, type === "put" ? kv.text() : undefined),
    };
  }
}
