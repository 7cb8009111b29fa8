// A lock's holder gets far more output than its link can carry within the session's timeout.

import type { Clock } from "../../../src/platform/clock.ts";
import type { ByteSocket, SocketHandler } from "../../../src/platform/network.ts";
import { Code, CreateMode, Op } from "../../../src/programs/zookeeper/protocol/codes.ts";
import { create, type Field, multi } from "../../../src/programs/zookeeper/testing/peer.ts";
import { Violation } from "../seeds/violation.ts";
import { SimZkClient } from "./client.ts";
import type { ZkWorld } from "./world.ts";

const TIMEOUT_MS = 6000;
const STEP_MS = 100;
/** One megabit in each second. */
const STEP_BYTES = 12_500;
/** The buffers of a proxy and of the kernels. They hold the output of a third of the timeout. */
const BUFFER_BYTES = 256 * 1024;
const RECURSIVE_WATCH = 1;

/** What the holder is sent. With "many replies", its pings wait behind megabytes of requests. */
export const BACKLOGS = ["large replies", "many replies", "events"] as const;
/** The size of the holder's node. */
const DATA_BYTES = { "large replies": 100_000, "many replies": 4000, events: 4000 } as const;

/**
 * Needs a healthy instance `z0`.
 * @throws Violation if the holder, which pings, loses its connection or a part of its backlog.
 */
export async function checkSlowLink(
  world: ZkWorld,
  backlog: (typeof BACKLOGS)[number],
): Promise<void> {
  world.links.set("slow", (socket) => new SlowSocket(world.clock, socket));
  const holder = new SimZkClient(world, "slow", TIMEOUT_MS, ["z0"]);
  const writer = new SimZkClient(world, "writer", TIMEOUT_MS, ["z0"]);
  await world.until(() => holder.isConnected && writer.isConnected);
  const path = "/slow".padEnd(backlog === "large replies" ? 0 : 2000, "w");
  await holder.call(create(path, CreateMode.ephemeral, "x".repeat(DATA_BYTES[backlog])));
  const times = (count: number, request: Field[]) => Array.from({ length: count }, () => request);
  let requests = times(8e6 / DATA_BYTES[backlog], [Op.getData, path, false]);
  if (backlog === "events") {
    await holder.call([Op.addWatch, path, RECURSIVE_WATCH]);
    const changes = multi(Op.multi, times(400, [Op.setData, path, "", -1]));
    for (const request of times(5, changes)) await writer.call(request);
    requests = [[Op.ping]];
  }
  const replies = await Promise.all(requests.map((request) => holder.call(request)));
  replies.push(await holder.call([Op.delete, path, -1]));
  if (replies.some((reply) => reply?.code !== Code.ok)) {
    throw new Violation("liveness", `a client that pings was disconnected by ${backlog}`);
  }
  holder.stop();
  writer.stop();
}

/** Delivers its input at a fixed rate. It joins the output of each step, as a proxy does. */
class SlowSocket implements ByteSocket {
  readonly remoteAddress = "";
  readonly #clock: Clock;
  readonly #socket: ByteSocket;
  #buffered = Buffer.of();
  readonly #unsent: Uint8Array[] = [];
  #isClosed = false;

  constructor(clock: Clock, socket: ByteSocket) {
    this.#clock = clock;
    this.#socket = socket;
  }

  attach(handler: SocketHandler): void {
    const onData = (chunk: Uint8Array): void => {
      this.#buffered = Buffer.concat([this.#buffered, chunk]);
      if (this.#buffered.length > BUFFER_BYTES) this.#socket.pause();
    };
    const onClose = (): void => handler.onClose(null);
    this.#socket.attach({ onData, onDrain: () => {}, onEnd: onClose, onClose });
    this.#deliver(handler);
  }

  write(bytes: Uint8Array): boolean {
    this.#unsent.push(bytes);
    return true;
  }

  queuedBytes(): number {
    return this.#socket.queuedBytes();
  }

  pause(): void {}

  resume(): void {}

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#isClosed = true;
    this.#socket.destroy();
  }

  #deliver(handler: SocketHandler): void {
    if (this.#isClosed) return;
    this.#socket.write(Buffer.concat(this.#unsent.splice(0)));
    const piece = this.#buffered.subarray(0, STEP_BYTES);
    this.#buffered = this.#buffered.subarray(piece.length);
    if (piece.length > 0) handler.onData(piece);
    if (this.#buffered.length <= BUFFER_BYTES) this.#socket.resume();
    this.#clock.startTimer(STEP_MS, () => this.#deliver(handler));
  }
}
