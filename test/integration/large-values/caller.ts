import { readFileSync } from "node:fs";
import http from "node:http";
import http2 from "node:http2";
import https from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/base/prng.ts";
import { Client, EtcdError, GrpcCode } from "../../../src/client/index.ts";
import type { Process } from "../../compat/cluster/processes.ts";
import { CALL_MS } from "../../compat/cluster/raft-snapshots.ts";
import { MessageStream } from "../../compat/watch/message-stream.ts";
import { largeSize } from "../../value-sizes.ts";
import { WrongAnswer, makeValue, VALUE_BYTES_MAX } from "./values.ts";
import { POLL_MS, type World } from "./world.ts";

/** The prefix of all keys. No key is the prefix of another key. */
export const ALL_KEYS = "/";
/** The 40 keys have about 4 MB, so that a run can afford many lists. */
const DIRECTORIES = 4;
export const KEYS_IN_DIRECTORY = 10;
/** With the default window a reply waits for flow control, and with a wide one for the socket. */
const WINDOW_BYTES = [65_535, 2 ** 30];
/** A call through a proxy must outlast its stall, or its reply would not be checked. */
const STALLED_CALL_MS = 60_000;

/** One kind of request with its checks. It rejects with EtcdError if a fault has ended it. */
export type Operation = (caller: Caller) => Promise<void>;

/** One client of one member. It connects to `endpoint`, which may be that of a proxy. */
export class Caller {
  readonly world: World;
  readonly member: Process;
  readonly prng: Prng;
  readonly client: Client;
  readonly #url: string;
  readonly #ca: Buffer | undefined;

  constructor(world: World, member: Process, prng: Prng, endpoint = member.endpoint) {
    this.world = world;
    this.member = member;
    this.prng = prng;
    const caFile = member.credentials?.tls?.caFile;
    this.#ca = caFile === undefined ? undefined : readFileSync(caFile);
    this.#url = `${caFile === undefined ? "http" : "https"}://${endpoint}`;
    const timeoutMs = endpoint === member.endpoint ? CALL_MS : STALLED_CALL_MS;
    this.client = new Client({ endpoints: [this.#url], timeoutMs, ...member.credentials });
  }

  [Symbol.dispose](): void {
    this.client.close();
  }

  directory(): string {
    return `/${this.prng.below(DIRECTORIES)}/`;
  }

  key(): string {
    return `${this.directory()}${this.prng.below(KEYS_IN_DIRECTORY)}`;
  }

  /** Mostly a directory, and sometimes all keys. */
  prefix(): string {
    return this.prng.chance(0.15) ? ALL_KEYS : this.directory();
  }

  /** A new value of a random size. */
  value(key: string, bytesMax = VALUE_BYTES_MAX): Buffer {
    const { prng } = this;
    const isSmall = prng.chance(0.25);
    const length = isSmall ? prng.below(2 ** prng.between(1, 12)) : largeSize(prng, bytesMax);
    return this.valueOfLength(key, prng.chance(0.01) ? bytesMax : length);
  }

  valueOfLength(key: string, length: number): Buffer {
    this.world.sequence += 1;
    return makeValue(key, this.member.id, this.world.sequence, length);
  }

  /** Calls the JSON gateway, and yields each line of the reply. */
  async *gateway<T>(path: string, body: object): AsyncGenerator<T> {
    const { request } = this.#ca === undefined ? http : https;
    // A signal of its own, because Node warns of more than ten listeners on one.
    const signal = AbortSignal.any([this.world.end.signal]);
    const call = request(this.#url + path, { method: "POST", ca: this.#ca, agent: false, signal });
    try {
      const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
        call.on("response", resolve).on("error", reject).end(JSON.stringify(body));
      });
      if (response.statusCode !== 200) {
        const { code, message } = JSON.parse(await text(response));
        throw new EtcdError(code, message);
      }
      let line = "";
      for await (const chunk of response.setEncoding("latin1")) {
        const [rest, ...further] = (chunk as string).split("\n");
        line += rest;
        for (const next of further) {
          yield JSON.parse(line) as T;
          line = next;
        }
      }
      if (line !== "") yield JSON.parse(line) as T;
    } catch (error) {
      throw connectionError(error as Error);
    } finally {
      call.destroy();
    }
  }

  /**
   * Sends `requests` on one watch stream of Node's own HTTP/2, and yields the responses. The stream
   * is not read while the consumer waits.
   */
  async *watchStream(requests: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
    const initialWindowSize = this.prng.pick(WINDOW_BYTES);
    const session = http2.connect(this.#url, { ca: this.#ca, settings: { initialWindowSize } });
    session.on("connect", () => session.setLocalWindowSize(initialWindowSize));
    let failure: Error | undefined;
    session.on("error", (error: Error) => (failure = connectionError(error)));
    const messages: Uint8Array[] = [];
    const stream = new MessageStream(session, "/etcdserverpb.Watch/Watch", (message) => {
      messages.push(message);
    });
    try {
      for (const request of requests) stream.send(request);
      while (stream.status === null && !session.destroyed && !this.world.isOver) {
        await sleep(POLL_MS);
        stream.pause();
        yield* messages.splice(0);
        stream.resume();
      }
      throw failure ?? new EtcdError(GrpcCode.unavailable, `watch ended: ${stream.status}`);
    } finally {
      session.destroy();
    }
  }
}

/** A fault can end a connection, but it cannot make a member send malformed bytes. */
function connectionError(error: NodeJS.ErrnoException): Error {
  if (error instanceof EtcdError) return error;
  const isEnded = /^(ECONN|EPIPE|ABORT_ERR|ERR_HTTP2_SESSION_ERROR)/.test(error.code ?? "");
  if (isEnded) return new EtcdError(GrpcCode.unavailable, error.code!);
  return new WrongAnswer(`malformed reply: ${error.message}`, { cause: error });
}
