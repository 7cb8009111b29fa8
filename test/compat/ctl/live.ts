/** Scenes for the commands that run until they are interrupted: watch, lock and elect. */
import { type ChildProcess, spawn } from "node:child_process";
import { Client } from "../../../src/client/index.ts";
import { watcherCounts } from "../watcher-counts.ts";
import { normalise } from "./normalise.ts";
import type { Identity } from "./normalise.ts";

/** A command-line tool under comparison. */
export interface Tool {
  readonly label: string;
  readonly command: string;
  readonly prefix: readonly string[];
  /** A second tool that takes part in the same locks and elections. */
  readonly partner?: Tool;
}

/** Longest wait for an output or the end of a run. */
const TIMEOUT_MS = 20_000;

/** A running command whose output can be waited for. */
class LiveRun {
  readonly #child: ChildProcess;
  readonly #args: readonly string[];
  readonly #ended: Promise<string>;
  readonly #out: Buffer[] = [];
  readonly #err: Buffer[] = [];
  #onOutput = (): void => {};

  constructor(tool: Tool, endpoint: string, args: readonly string[]) {
    const { ETCDCTL_API: _api, ...env } = process.env;
    this.#args = args;
    const all = [...tool.prefix, `--endpoints=${endpoint}`, ...args];
    this.#child = spawn(tool.command, all, { env, stdio: "pipe" });
    const keep = (into: Buffer[]) => (chunk: Buffer) => {
      into.push(chunk);
      this.#onOutput();
    };
    this.#child.stdout!.on("data", keep(this.#out));
    this.#child.stderr!.on("data", keep(this.#err));
    this.#child.stdin!.on("error", () => {});
    this.#ended = new Promise((resolve) =>
      this.#child.on("close", (code, signal) => resolve(signal ?? `exit ${code}`)),
    );
  }

  /**
   * Waits until all texts have been printed, as they are or in base64. Rejects when one does not
   * come.
   */
  async shows(...texts: readonly (string | RegExp)[]): Promise<void> {
    const has = (text: string | RegExp): boolean => {
      const all = Buffer.concat([...this.#out, ...this.#err]).toString();
      if (text instanceof RegExp) return text.test(all);
      return all.includes(text) || all.includes(Buffer.from(text).toString("base64"));
    };
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#onOutput = () => {
      if (texts.every(has)) resolve();
    };
    this.#onOutput();
    const late = (): void => {
      const got = Buffer.concat([...this.#out, ...this.#err]).toString();
      reject(new Error(`${this.#args.join(" ")}: no ${texts.join(", ")} in ${got}`));
    };
    const timer = setTimeout(late, TIMEOUT_MS);
    await promise.finally(() => clearTimeout(timer));
  }

  type(line: string): void {
    this.#child.stdin!.write(line);
  }

  /** Sends the signal, if any, and waits until the command ends. @returns all that it printed. */
  async end(identity: Identity, signal?: NodeJS.Signals): Promise<string> {
    if (signal !== undefined) this.#child.kill(signal);
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), TIMEOUT_MS);
    const how = await this.#ended;
    clearTimeout(timer);
    const stdout = Buffer.concat(this.#out);
    const stderr = Buffer.concat(this.#err);
    const text = normalise({ args: this.#args }, { exitCode: 0, stdout, stderr }, identity);
    return `${how}\n${text.replace(/\/[0-9a-f]{11,16}\b/g, "/LEASE")}`;
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }
}

/** What a scene needs: a client, and functions that start commands. */
interface Stage {
  readonly client: Client;
  readonly identity: Identity;
  /** Starts a command with the first tool; `runOther` does so with the second, if there are two. */
  run(...args: readonly string[]): LiveRun;
  runOther(...args: readonly string[]): LiveRun;
}

/** A sequence of commands and writes. What it returns must be the same for each tool and server. */
type Scene = (stage: Stage) => Promise<readonly string[]>;

async function watchFormats({ client, identity, run }: Stage): Promise<readonly string[]> {
  const { header } = await client.kv.put("watched/1", "first");
  const common = ["watch", "watched/", "--prefix", "--prev-kv", `--rev=${header.revision}`];
  const runs = [["-w", "json"], ["-w", "fields"], ["--hex", "-w", "fields"], []].map((format) =>
    run(...common, ...format),
  );
  await Promise.all(runs.map((each) => each.shows("first")));
  await client.kv.put("watched/1", "second");
  await Promise.all(runs.map((each) => each.shows("second")));
  await client.kv.put("watched/\x01", "third\n");
  await client.kv.delete("watched/1");
  await client.kv.put("watched/2", "last");
  // Waits for the end of the last line in each format, since a signal could cut it off.
  const whole = /(bGFzdA==[^\n]*|"last"\n"Lease" : 0+|\blast)\n$/;
  await Promise.all(runs.map((each) => each.shows(whole)));
  return Promise.all(runs.map((each) => each.end(identity, "SIGINT")));
}

async function watchInteractive({ client, identity, run }: Stage): Promise<readonly string[]> {
  const { header } = await client.kv.put("typed", "first");
  const tool = run("watch", "-i");
  tool.type(`watch typed --rev ${header.revision}\n`);
  await tool.shows("first");
  tool.type("progress\n");
  await tool.shows(`progress notify: ${header.revision}\n`);
  tool.type("watch\nnonsense\n\nwatch a b --prefix\n");
  await tool.shows("mutually exclusive");
  tool.type(`watch 'typed' --rev ${header.revision} -- sh -c "echo $ETCD_WATCH_KEY; exit 3"\n`);
  return [await tool.end(identity)];
}

async function keysBelow(client: Client, name: string, count: number): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  while ((await client.kv.getAll(`${name}/`)).length !== count) {
    if (performance.now() > deadlineMs)
      throw new Error(`timed out waiting for ${count} keys below ${name}/`);
  }
}

async function watchers(endpoint: string, count: number): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  while ((await watcherCounts(endpoint)).all !== count) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${count} watchers`);
  }
}

async function locks(stage: Stage): Promise<readonly string[]> {
  const { client, identity, run, runOther } = stage;
  const first = run("lock", "mutex");
  await first.shows("mutex/");
  const second = runOther("lock", "mutex", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exit 7");
  await keysBelow(client, "mutex", 2);
  const third = run("lock", "mutex", "--ttl=20");
  await keysBelow(client, "mutex", 3);
  const given = [await first.end(identity, "SIGTERM"), await second.end(identity)];
  await third.shows("mutex/");
  given.push(await third.end(identity, "SIGINT"));
  await keysBelow(client, "mutex", 0);
  return given;
}

async function elections(stage: Stage): Promise<readonly string[]> {
  const { client, identity, run, runOther } = stage;
  await watchers(identity.endpoint, 0);
  const first = run("elect", "chair", "one");
  await first.shows("one");
  const listener = runOther("elect", "-l", "chair");
  await listener.shows("one");
  const second = runOther("elect", "chair", "two");
  await keysBelow(client, "chair", 2);
  const third = run("elect", "chair", "three");
  await keysBelow(client, "chair", 3);
  // One watcher belongs to the listener and one to each candidate that waits. etcdctl would leave
  // its key behind if it was interrupted before it learned that the key exists.
  await watchers(identity.endpoint, 3);
  const given = [await third.end(identity, "SIGINT"), await first.end(identity, "SIGINT")];
  await second.shows("two");
  await listener.shows("two");
  given.push(await second.end(identity, "SIGTERM"), await listener.end(identity, "SIGINT"));
  await keysBelow(client, "chair", 0);
  return given;
}

async function mirror({ client, identity, run }: Stage): Promise<readonly string[]> {
  await client.kv.put("original/old", "1");
  const tool = run("make-mirror", identity.endpoint, "--prefix=original/", "--dest-prefix=copy/");
  await keysBelow(client, "copy", 1);
  await client.kv.put("original/new", "2");
  await keysBelow(client, "copy", 2);
  await client.kv.delete("original/old");
  await keysBelow(client, "copy", 1);
  return [String((await client.kv.get("copy/new"))?.value), await tool.end(identity, "SIGINT")];
}

const SCENES = {
  "watch in all formats": watchFormats,
  "watch -i": watchInteractive,
  "make-mirror": mirror,
} as const;
/** Scenes in which two tools can take part. */
const SHARED_SCENES = { lock: locks, elect: elections } as const;

/** The title of each answer of `playScenes`. */
export const SCENE_TITLES: readonly string[] = [
  ...Object.keys(SCENES),
  ...["", " with a partner", " as a partner"].flatMap((how) =>
    Object.keys(SHARED_SCENES).map((name) => name + how),
  ),
];

/**
 * Plays a scene on one server and returns its output. `other` runs the commands of the second tool.
 */
async function playOne(scene: Scene, identity: Identity, tool: Tool, other: Tool): Promise<string> {
  const { endpoint } = identity;
  const client = new Client({ endpoints: [endpoint], timeoutMs: TIMEOUT_MS });
  const runs: LiveRun[] = [];
  const starter =
    (by: Tool) =>
    (...args: readonly string[]) => {
      const run = new LiveRun(by, endpoint, args);
      runs.push(run);
      return run;
    };
  try {
    const stage = { client, identity, run: starter(tool), runOther: starter(other) };
    return (await scene(stage)).join("\n---\n");
  } catch (error) {
    return String(error);
  } finally {
    for (const run of runs) run.kill();
    client.close();
  }
}

/**
 * Plays all scenes and returns their outputs. Locks and elections are played by `tool` alone, with
 * its partner, and with exchanged roles. For a tool without a partner the first output is repeated:
 * the partner must make no difference.
 */
export async function playScenes(identity: Identity, tool: Tool): Promise<readonly string[]> {
  const answers: string[] = [];
  for (const scene of Object.values(SCENES)) {
    answers.push(await playOne(scene, identity, tool, tool));
  }
  const shared = async (one: Tool, other: Tool): Promise<readonly string[]> => {
    const given: string[] = [];
    for (const scene of Object.values(SHARED_SCENES)) {
      given.push(await playOne(scene, identity, one, other));
    }
    return given;
  };
  const alone = await shared(tool, tool);
  const { partner } = tool;
  if (partner === undefined) return [...answers, ...alone, ...alone, ...alone];
  const both = [await shared(tool, partner), await shared(partner, tool)];
  return [...answers, ...alone, ...both.flat()];
}
