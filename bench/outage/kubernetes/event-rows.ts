/**
 * Runs `kubectl get events -w` during a fault. Events have no watch cache, so the API server turns
 * each progress notification of a member into a bookmark, which kubectl prints as a blank row.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { Harness } from "../../../test/compat/programs/harness.ts";
import { KUBECONFIG } from "../../../test/compat/programs/kubernetes.ts";
import { until } from "../../../test/until.ts";
import type { ServerName } from "../../servers.ts";
import type { HostedMember } from "../cluster.ts";
import { watchersOf } from "./faults.ts";

/** Each row of a real event has this word. */
const REASON = "Benchmark";
/** A watch goes to any of three members, so this many attempts all miss in one of 3,000 runs. */
const ATTEMPTS_MAX = 20;
/** The time in which a member counts a watcher that has begun or ended. */
const SETTLE_MS = 1000;

/** If a member ends the watch, kubectl prints the API server's error as its last row. */
function isErrorRow(row: string): boolean {
  return row.startsWith("Failure ");
}

/** True for a row of kubectl that shows neither an event nor an error. */
export function isBlankRow(row: string): boolean {
  return !row.includes(REASON) && !isErrorRow(row);
}

/**
 * What is wrong with the rows that kubectl has printed on `server`; null if nothing is. An etcd
 * member without a leader ends its watches with an error. Skein must move them to another member.
 */
export function problemOfRows(rows: readonly string[], server: ServerName): string | null {
  if (rows.some(isBlankRow)) {
    return "kubectl has printed a blank row, for a notification that nobody asked for";
  }
  const error = server.startsWith("etcd") ? undefined : rows.find(isErrorRow);
  return error === undefined ? null : `the watch of kubectl has failed: ${error}`;
}

/** One run of kubectl, in a namespace of its own. */
export class EventRows implements Disposable {
  readonly #harness: Harness;
  readonly #bin: string;
  readonly #namespace = randomUUID();
  #rows: string[] = [];
  #kubectl: ChildProcess | undefined;

  /** `bin` is the folder of Kubernetes' programs. */
  constructor(harness: Harness, bin: string) {
    this.#harness = harness;
    this.#bin = bin;
  }

  /** The rows that kubectl has printed so far. */
  get rows(): readonly string[] {
    return [...this.#rows];
  }

  /** Starts kubectl, as often as it takes until its watch is on `sick`. */
  async watchAt(sick: HostedMember): Promise<void> {
    await this.#createEvent();
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
      const before = await watchersOf(sick);
      const rows = this.#startKubectl();
      await until(() => rows.length > 0, { what: "the first row of kubectl" });
      await sleep(SETTLE_MS);
      if ((await watchersOf(sick)) === before + 1) return;
      this.#kubectl!.kill();
      await sleep(SETTLE_MS);
    }
    throw new Error("the watch of kubectl has never reached the sick member");
  }

  [Symbol.dispose](): void {
    this.#kubectl?.kill();
  }

  async #createEvent(): Promise<void> {
    const namespace = this.#namespace;
    const involvedObject = { kind: "Pod", namespace, name: "web" };
    const items = [
      { apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } },
      {
        apiVersion: "v1",
        kind: "Event",
        metadata: { namespace, name: "first" },
        involvedObject,
        reason: REASON,
      },
    ];
    this.#harness.write("event.json", { apiVersion: "v1", kind: "List", items });
    await this.#harness.run("kubectl", KUBECONFIG, "create", "--validate=false", "-f=event.json");
  }

  /** kubectl ends if the API server ends its watch, so the harness must not supervise it. */
  #startKubectl(): string[] {
    const args = [KUBECONFIG, "get", "events", "-w", "--no-headers", `-n=${this.#namespace}`];
    const { dir } = this.#harness;
    const kubectl = spawn(path.join(this.#bin, "kubectl"), args, {
      cwd: dir,
      env: { HOME: dir },
      stdio: ["ignore", "pipe", "inherit"],
    });
    const rows: string[] = [];
    createInterface(kubectl.stdout).on("line", (row) => rows.push(row));
    this.#kubectl = kubectl;
    this.#rows = rows;
    return rows;
  }
}
