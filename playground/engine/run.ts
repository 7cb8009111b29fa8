import type { Command } from "../../src/cli/ctl/io.ts";
import { EtcdError } from "../../src/client/index.ts";
import { type Action, MEMBER_NAMES, TERMINAL_NAMES, type TimedAction } from "../shared/actions.ts";
import { ACTIONS_MAX, type Recording, RUN_MS_MAX, type Setup } from "../shared/link.ts";
import type { TaskView, View } from "../shared/view.ts";
import { Cluster } from "./cluster.ts";
import { loadCommands, Terminal } from "./terminal.ts";
import { World } from "./world.ts";
import { Writer } from "./writer.ts";

/** `step` gives up after this long, for example if all members are down. */
const STEP_MS_MAX = 1000;

/** Resolves in a new task of the event loop, and so after all promises that can settle. */
export type Settle = () => Promise<void>;

/**
 * One run of the playground. Time passes only inside its methods, and calls must not overlap.
 *
 * Invariant: between two calls the time is a whole ms, and all that is due by then has happened.
 * So a run depends on its setup and its timed actions, and not on how the time was divided.
 */
export class Run {
  readonly world: World;
  readonly cluster: Cluster;
  readonly #setup: Setup;
  readonly #settle: Settle;
  readonly #writer: Writer;
  readonly #terminals: ReadonlyMap<string, Terminal>;
  readonly #actions: TimedAction[] = [];
  /** The run that is being repeated. Its next action has the index `#actions.length`. */
  #original: Recording | null;
  #replay: View["replay"];
  #task: TaskView | null = null;
  #snapshot: Uint8Array<ArrayBuffer>[] | undefined;

  private constructor(from: Setup | Recording, settle: Settle, commands: Command) {
    this.#setup = { seed: from.seed, size: from.size };
    this.#settle = settle;
    this.#original = "actions" in from ? from : null;
    this.#replay = this.#original && "running";
    this.world = new World(from.seed);
    this.cluster = new Cluster(this.world, from.size);
    this.#writer = new Writer(this.world);
    this.#terminals = new Map(
      TERMINAL_NAMES.map((name) => [name, new Terminal(this.world, this.cluster, name, commands)]),
    );
  }

  /** Boots a cluster. The run then stands at time 0. */
  static async start(from: Setup | Recording, settle: Settle): Promise<Run> {
    const run = new Run(from, settle, await loadCommands());
    await settle();
    await run.advance(-run.world.nowMs);
    return run;
  }

  get isReplaying(): boolean {
    return this.#original !== null;
  }

  /** Lets whole ms pass. Stops early at the end of a replay, and at `RUN_MS_MAX`. */
  async advance(byMs: number): Promise<void> {
    const original = this.#original;
    const untilMs = Math.min(this.world.nowMs + byMs, original?.endMs ?? RUN_MS_MAX);
    for (const [atMs, ...action] of original?.actions.slice(this.#actions.length) ?? []) {
      if (atMs > untilMs) break;
      await this.world.runUntil(atMs, this.#settle);
      await this.#perform(action);
    }
    await this.world.runUntil(untilMs, this.#settle);
    if (original?.endMs !== untilMs) return;
    this.#replay = original.logHash === this.world.logHash ? "equal" : "different";
    this.#original = null;
  }

  /** Lets time pass until a member changes its state or sends a message. */
  async step(): Promise<void> {
    const startMs = this.world.nowMs;
    const before = JSON.stringify(this.cluster.members());
    for (let ms = 0; ms < STEP_MS_MAX; ms++) {
      await this.advance(1);
      const hasSent = this.cluster.messages().some(({ sentMs }) => sentMs > startMs);
      if (hasSent || JSON.stringify(this.cluster.members()) !== before) return;
    }
  }

  /** Performs a visitor's action now. In a replay, it takes the place of the remaining ones. */
  async act(action: Action): Promise<void> {
    this.#original = null;
    this.#replay = null;
    await this.#perform(action);
  }

  view(): View {
    return {
      nowMs: this.world.nowMs,
      members: this.cluster.members(),
      messages: this.cluster.messages(),
      contacts: Object.fromEntries(this.world.contacts),
      terminals: [...this.#terminals.values()].map((terminal) => terminal.view()),
      writer: this.#writer.view(),
      task: this.#task,
      replay: this.#replay,
    };
  }

  /** The run so far. It is incomplete if it has more than `ACTIONS_MAX` actions. */
  recording(): Recording {
    const { nowMs, logHash } = this.world;
    return { ...this.#setup, actions: [...this.#actions], endMs: nowMs, logHash };
  }

  /** The file that the action `save` has produced since the last call, if any. */
  takeSnapshot(): Uint8Array<ArrayBuffer>[] | undefined {
    const snapshot = this.#snapshot;
    this.#snapshot = undefined;
    return snapshot;
  }

  async #perform(action: Action): Promise<void> {
    if (this.#actions.length <= ACTIONS_MAX) this.#actions.push([this.world.nowMs, ...action]);
    this.world.note(action.join(" "));
    if (this.#task?.error !== null) this.#task = null;
    this.#dispatch(action);
    await this.#settle();
    await this.world.runUntil(this.world.nowMs, this.#settle);
  }

  #dispatch(action: Action): void {
    const { cluster } = this;
    switch (action[0]) {
      case "type": {
        const [, terminal, member, line] = action;
        const all = cluster.names.length > 0 ? cluster.names : MEMBER_NAMES;
        return this.#terminals.get(terminal)!.type(member === "" ? all : [member], line);
      }
      case "interrupt":
      case "crash":
        return this.#terminals.get(action[1])![action[0]]();
      case "writer":
        return this.#writer.toggle();
      case "add":
        return void this.#runTask("add", () => cluster.add());
      case "remove":
        return void this.#runTask("remove", () => cluster.remove(action[1]));
      case "save":
        return void this.#runTask("save", async () => (this.#snapshot = await cluster.snapshot()));
      case "heal-all":
        return cluster.names.forEach((name) => cluster.act("heal", name));
      case "link":
        this.#writer.markFault();
        return cluster.toggleLink(action[1], action[2]);
      default:
        if (action[0] !== "heal") this.#writer.markFault();
        return cluster.act(action[0], action[1]);
    }
  }

  /** Runs one task at a time, and ignores another one meanwhile. */
  async #runTask(kind: TaskView["kind"], work: () => Promise<unknown>): Promise<void> {
    if (this.#task !== null) return;
    this.#task = { kind, error: null };
    try {
      await work();
      this.#task = null;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.#task = { kind, error: error.isEtcd ? error.message : "" };
    }
  }
}
