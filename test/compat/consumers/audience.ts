/** Runs the consumers of one fault, and records what they receive. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { oraclePath } from "../oracles/oracles.ts";
import type { PlannedClient } from "./plan.ts";
import type { Consumer, Message, Program, Topic, Trace } from "./record.ts";
import { PASSWORD, type Stage } from "./stage.ts";

/** Like most scripts, this filter fails on a response that has no events and is not the last. */
const JQ_FILTER = "select(.Canceled | not) | .Events[].kv.mod_revision";
const PUT_INTERVAL_MS = 500;

/** The paths of the programs that are built from consumers.go. */
export type GoPrograms = Readonly<Partial<Record<Program, string>>>;

/** What the consumers of one fault have in common. */
export interface Setting {
  readonly stage: Stage;
  readonly goPrograms: GoPrograms;
  /** A watcher with all endpoints opens streams until one is at this member. */
  readonly sickId: bigint;
  prefixOf(topic: Topic): string;
}

/** The running consumers. Disposal ends them, and nothing is recorded after it. */
export class Audience implements Disposable {
  readonly #setting: Setting;
  readonly #traces = new Map<string, Trace>();
  readonly #goProcesses = new Map<Program, ChildProcess>();
  readonly #stack = new DisposableStack();

  constructor(setting: Setting) {
    this.#setting = setting;
  }

  get traces(): Trace[] {
    return [...this.#traces.values()];
  }

  /** Starts `client` while the store is at `afterRevision`. Its consumers then report "started". */
  start(client: PlannedClient, afterRevision: number): void {
    for (const consumer of client.consumers) {
      this.#traces.set(consumer.name, { ...consumer, afterRevision, messages: [] });
    }
    const first = client.consumers[0]!;
    if (first.program === "etcdctl") void this.#runEtcdctl(first, afterRevision);
    else if (first.program === "Skein's client") void this.#runOwnClient(first);
    else if (first.program === "JSON gateway") this.#runPuts(first);
    else this.#orderGoClient(client, afterRevision);
  }

  #record(name: string, message: Message): void {
    if (!this.#stack.disposed) this.#traces.get(name)!.messages.push(message);
  }

  #orderGoClient(client: PlannedClient, afterRevision: number): void {
    const { stage, sickId } = this.#setting;
    const { name, kind, program, route, requiresLeader } = client.consumers[0]!;
    const order = {
      name,
      kind,
      endpoints:
        kind === "bare" ? [stage.members[client.member!]!.address] : stage.endpointsOf(route),
      user: stage.hasUsers ? (client.user ?? "reader") : "",
      password: stage.hasUsers ? PASSWORD : "",
      memberId: String(route.proxy === undefined ? sickId : 0),
      refusesFreshTokens: stage.refusesFreshTokens,
      requiresLeader,
      requestsProgress: client.requestsProgress,
      isSlow: client.isSlow,
      turn: client.turn,
      watchers: client.watchers?.map(({ topic, progressNotify }, at) => ({
        name: client.consumers[at]!.name,
        prefix: this.#setting.prefixOf(topic),
        revision: client.namesRevision === true ? afterRevision + 1 : 0,
        progressNotify,
      })),
    };
    const child = this.#goProcesses.get(program) ?? this.#spawnGo(program);
    child.stdin!.write(`${JSON.stringify(order)}\n`);
  }

  #spawnGo(program: Program): ChildProcess {
    const file = this.#setting.goPrograms[program]!;
    const child = this.#stack.use(spawn(file, { stdio: ["pipe", "pipe", "inherit"] }));
    this.#goProcesses.set(program, child);
    createInterface(child.stdout).on("line", (line) => {
      const { name, ...message } = JSON.parse(line) as Message & { name: string };
      this.#record(name, message);
    });
    child.on("exit", () => {
      if (!this.#stack.disposed) throw new Error(`${program} has crashed; its error is above`);
    });
    return child;
  }

  async #runEtcdctl(consumer: Consumer, afterRevision: number): Promise<void> {
    const { name, route, topic } = consumer;
    const { stage } = this.#setting;
    const args = ["watch", "--prefix", this.#setting.prefixOf(topic!), "-w", "json"];
    // etcdctl does not say when its watch exists, so the first event has to show that.
    args.push(`--rev=${afterRevision + 1}`, `--endpoints=${stage.endpointsOf(route).join()}`);
    args.push("--dial-timeout=1m");
    if (stage.hasUsers) args.push(`--user=reader:${PASSWORD}`);
    const etcdctl = this.#stack.use(spawn(oraclePath("etcdctl", "3.7")!, args));
    const jq = this.#stack.use(spawn("jq", ["--unbuffered", JQ_FILTER]));
    // At the disposal, jq may end before etcdctl.
    etcdctl.stdout.pipe(jq.stdin).on("error", () => {});
    createInterface(jq.stdout).on("line", (line) => {
      this.#record(name, { kind: "event", revision: Number(line), atMs: Date.now() });
    });
    createInterface(jq.stderr).on("line", (error) => {
      this.#record(name, { kind: "crashed", error, atMs: Date.now() });
    });
    this.#record(name, { kind: "started", atMs: Date.now() });
    const [log] = await Promise.all([text(etcdctl.stderr), once(jq, "close")]);
    const error = /watch was canceled \((.*)\)/.exec(log)?.[1] ?? log;
    const { messages } = this.#traces.get(name)!;
    const isTooSoon = messages.length === 1 && error.includes("invalid auth token");
    if (isTooSoon && stage.refusesFreshTokens && !this.#stack.disposed) {
      messages.length = 0;
      return this.#runEtcdctl(consumer, afterRevision);
    }
    this.#record(name, { kind: "ended", error, atMs: Date.now() });
  }

  async #runOwnClient({ name, route, topic }: Consumer): Promise<void> {
    const { stage, sickId } = this.#setting;
    const login = stage.hasUsers ? { auth: { username: "reader", password: PASSWORD } } : {};
    const client = this.#stack.use(new Client({ endpoints: stage.endpointsOf(route), ...login }));
    const options = { prefix: true, createdNotify: true };
    const open = () => client.watch(this.#setting.prefixOf(topic!), options);
    try {
      let watch = open();
      while ((await watch.next()).value?.header.memberId !== sickId) {
        await watch.return();
        watch = open();
      }
      this.#record(name, { kind: "started", atMs: Date.now() });
      for await (const { events, revision } of watch) {
        const atMs = Date.now();
        if (events.length === 0) this.#record(name, { kind: "progress", revision, atMs });
        for (const { kv } of events) {
          this.#record(name, { kind: "event", revision: kv.modRevision, atMs });
        }
      }
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.#record(name, { kind: "ended", error: error.message, atMs: Date.now() });
    }
  }

  #runPuts({ name }: Consumer): void {
    const url = `http://${this.#setting.stage.sick.address}/v3/kv/put`;
    const body = JSON.stringify({ key: btoa("/gateway") });
    const put = async (): Promise<void> => {
      const sentMs = Date.now();
      this.#record(name, { kind: "sent", sentMs, atMs: sentMs });
      const error = await fetch(url, { method: "POST", body }).then(async (response) => {
        const answer = await response.text();
        return response.ok ? undefined : answer;
      }, String);
      const atMs = Date.now();
      if (error === undefined) this.#record(name, { kind: "answered", sentMs, atMs });
      else this.#record(name, { kind: "failed", sentMs, error, atMs });
    };
    this.#stack.adopt(
      setInterval(() => void put(), PUT_INTERVAL_MS),
      clearInterval,
    );
    this.#record(name, { kind: "started", atMs: Date.now() });
  }

  [Symbol.dispose](): void {
    this.#stack.dispose();
  }
}
