import { type ClientHttp2Session, connect } from "node:http2";
import { until } from "../../until.ts";
import { skeinProgram, startServer } from "../ctl/servers.ts";
import type { RunningServer } from "../ctl/servers.ts";
import { message, parse } from "../errors/proto-writer.ts";
import { frame, RawClient } from "../errors/raw-client.ts";
import { oraclePath } from "../oracles/oracles.ts";
import type { Step } from "./program.ts";
import {
  cancelRequest,
  createRequest,
  progressRequest,
  readResponse,
  type Response,
  WatchCall,
} from "./watch-call.ts";

/** Wait after creating a watcher in the past, in ms: etcd sends old events every 100 ms. */
const CATCH_UP_MS = 140;
/** Wait after a write, in ms. Its events arrive much earlier. */
const LIVE_MS = 30;
/** Longest wait until both servers have sent the same, in ms. */
const EQUAL_LIMIT_MS = 30_000;
const POLL_MS = 10;
const STREAMS = 2;
/** A request that changes nothing and is always answered: its range is empty, so it is refused. */
const BARRIER = createRequest({ key: "b", rangeEnd: "a" });

/** A server with the watch calls of the current program. */
interface Side {
  readonly server: RunningServer;
  readonly client: RawClient;
  readonly session: ClientHttp2Session;
  calls: WatchCall<Response>[];
}

/** A fresh etcd 3.7 and a fresh Skein that get the same requests. */
export class WatchPair {
  readonly #sides: readonly [Side, Side];
  /** The revision of both stores. */
  revision = 1n;

  private constructor(servers: readonly [RunningServer, RunningServer]) {
    const [etcd, skein] = servers.map((server): Side => {
      const session = connect(`http://${server.endpoint}`);
      session.on("error", () => {});
      return { server, session, client: new RawClient(server.endpoint), calls: [] };
    });
    this.#sides = [etcd!, skein!];
  }

  /** Starts both servers. @throws Error when etcd is not installed or a server does not start. */
  static async start(): Promise<WatchPair> {
    const command = oraclePath("etcd", "3.7");
    if (command === undefined) throw new Error("etcd 3.7 is missing: npm run oracles");
    const etcd = { label: "etcd 3.7", command, prefix: [] };
    const servers = await Promise.all([
      startServer(etcd, ["--unsafe-no-fsync", "--log-level=panic"]),
      startServer(skeinProgram(), []),
    ]);
    return new WatchPair(servers);
  }

  async stop(): Promise<void> {
    for (const { session, client } of this.#sides) {
      session.destroy();
      client.close();
    }
    await Promise.all(this.#sides.map(({ server }) => server.stop()));
  }

  /** Closes the watch calls of the last program and opens new ones. */
  begin(): void {
    for (const side of this.#sides) {
      for (const call of side.calls) call.close();
      side.calls = Array.from({ length: STREAMS }, () => new WatchCall(side.session, readResponse));
    }
  }

  /** Takes a step on both servers. Returns null, or the difference that remained after waiting. */
  async step(step: Step): Promise<string | null> {
    switch (step.kind) {
      case "write":
        await this.write(step.path, step.request);
        return null;
      case "compact":
        return (await this.settle(LIVE_MS)) ?? (await this.#compact(step.back));
      case "create":
        return this.#create(step);
      case "cancel":
        return this.#ask(step.stream, cancelRequest(step.watchId));
      case "progress":
        return this.#ask(step.stream, progressRequest());
    }
  }

  /** Sends a write to both servers. @throws Error when one refuses it. */
  async write(path: string, request: Uint8Array): Promise<void> {
    const body = frame(request);
    const answers = await Promise.all(this.#sides.map(({ client }) => client.call({ path, body })));
    for (const answer of answers) {
      if (answer.code !== 0) throw new Error(`${path}: ${answer.message}`);
    }
    const header = parse(answers[0]!.messages[0]!).get(1)![0] as Uint8Array;
    this.revision = parse(header).get(3)![0] as bigint;
  }

  /**
   * Waits `waitMs`, and then until both servers have sent the same. Returns null, or the difference
   * that remains. Two servers that have not answered yet also agree, so a caller that needs a
   * certain response must wait for it first.
   */
  async settle(waitMs: number): Promise<string | null> {
    await sleep(waitMs);
    const limitMs = performance.now() + EQUAL_LIMIT_MS;
    for (;;) {
      const difference = this.#difference();
      if (difference === null || performance.now() > limitMs) return difference;
      await sleep(POLL_MS);
    }
  }

  /** The responses on a watch call: etcd's and Skein's. */
  told(stream: number): readonly [readonly Response[], readonly Response[]] {
    const [etcd, skein] = this.#sides;
    return [etcd.calls[stream]!.responses, skein.calls[stream]!.responses];
  }

  /** Sends a request on the same watch call to both servers. */
  #say(stream: number, request: Uint8Array): void {
    for (const { calls } of this.#sides) calls[stream]!.send(request);
  }

  /**
   * Sends a create request, and waits until both servers have answered it. A call's requests are
   * handled in order, so no later write can overtake this request or an earlier one.
   */
  async #sayAndWait(stream: number, create: Uint8Array): Promise<void> {
    const answered = this.#sides.map(({ calls }) => {
      const call = calls[stream]!;
      const count = call.responses.length;
      return () => call.status !== null || call.responses.slice(count).some((r) => r.isCreated);
    });
    this.#say(stream, create);
    await until(() => answered.every((isAnswered) => isAnswered()), {
      what: "the answers to a create request",
      intervalMs: POLL_MS,
    });
  }

  /** First waits for the events of earlier writes: a cancelled watcher might not receive them. */
  async #ask(stream: number, request: Uint8Array): Promise<string | null> {
    const before = await this.settle(LIVE_MS);
    this.#say(stream, request);
    await this.#sayAndWait(stream, BARRIER);
    return before ?? this.settle(LIVE_MS);
  }

  async #compact(back: number): Promise<string | null> {
    const revision = this.revision - BigInt(back);
    if (revision < 1n) return null;
    const body = frame(message([1, revision]));
    const path = "/etcdserverpb.KV/Compact";
    const answers = await Promise.all(this.#sides.map(({ client }) => client.call({ path, body })));
    const [etcd, skein] = answers.map(({ code, message: text }) => `${code} ${text}`);
    return etcd === skein ? null : `compact ${revision}: etcd ${etcd}, skein ${skein}`;
  }

  /**
   * Creates a watcher and waits for its old events. Nothing may be written meanwhile, as the
   * responses contain the current revision.
   */
  async #create(step: Step & { readonly kind: "create" }): Promise<string | null> {
    const { fields, stream } = step;
    const before = await this.settle(LIVE_MS);
    const asked = Number(fields.startRevision ?? 0);
    const relative = Math.max(1, Number(this.revision) + asked);
    const startRevision = asked === 0 || asked === -1 ? asked : relative;
    await this.#sayAndWait(stream, createRequest({ ...fields, startRevision }));
    return before ?? this.settle(startRevision > 0 ? CATCH_UP_MS : LIVE_MS);
  }

  #difference(): string | null {
    for (let stream = 0; stream < STREAMS; stream += 1) {
      const [etcd, skein] = this.#sides.map(({ calls }) => byWatcher(calls[stream]!));
      for (const id of new Set([...etcd!.keys(), ...skein!.keys()])) {
        const theirs = (etcd!.get(id) ?? []).join("\n    ");
        const ours = (skein!.get(id) ?? []).join("\n    ");
        if (theirs === ours) continue;
        return `stream ${stream}, watcher ${id}:\n  etcd\n    ${theirs}\n  skein\n    ${ours}`;
      }
    }
    return null;
  }
}

/** The responses by watcher, since there is no fixed order between the watchers of a call. */
function byWatcher({ responses, status }: WatchCall<Response>): Map<string, string[]> {
  const told = new Map<string, string[]>();
  const add = (id: string, line: string): void => {
    told.set(id, [...(told.get(id) ?? []), line]);
  };
  for (const { watchId, head, events, isCreated } of responses) {
    // A refusal has the same id as a progress report, and can overtake it.
    add(isCreated && watchId === -1n ? "refused" : String(watchId), [head, ...events].join("; "));
  }
  if (status !== null) add("end", status);
  return told;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
