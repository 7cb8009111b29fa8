import { Op } from "../../../src/programs/zookeeper/protocol/codes.ts";
import { EVENT_XID } from "../../../src/programs/zookeeper/protocol/replies.ts";
import type { Field, Reply, ZkPeer } from "../../../src/programs/zookeeper/testing/peer.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation } from "../seeds/violation.ts";
import type { ZkWorld } from "./world.ts";

const RECONNECT_MS = 500;

/**
 * A client with the documented timing of Java's: it pings after a third of its timeout, and
 * gives up a connection after two thirds. It checks the order of replies and of their zxids.
 */
export class SimZkClient {
  readonly name: string;
  readonly tally = new Tally();
  /** The instances that it may dial, and the last one that it has dialled. */
  hosts: readonly string[];
  host = "";
  /** 0 while it has no session. */
  session = 0;
  /** It is kept after an expiry, so that the check covers a restore. */
  lastZxid = 0;
  /** What the client believes. */
  isConnected = false;
  /** Tells its workload to pause. */
  isIdle = false;
  onConnected = (): void => {};
  readonly #world: ZkWorld;
  readonly #timeoutMs: number;
  readonly #calls: { xid: number; resolve(reply: Reply | null): void }[] = [];
  #password = "";
  #isStopped = false;
  #peer: ZkPeer | null = null;

  constructor(world: ZkWorld, name: string, timeoutMs: number, hosts = ["z0", "z1", "z2"]) {
    this.#world = world;
    this.name = name;
    this.#timeoutMs = timeoutMs;
    this.hosts = hosts;
    this.#stayConnected().catch(world.fail);
    this.#ping();
  }

  /** Resolves with null if there is no connection, or if it is lost. */
  call(request: readonly Field[]): Promise<Reply | null> {
    if (!this.isConnected) return Promise.resolve(null);
    return new Promise(
      (resolve) => void this.#calls.push({ xid: this.#peer!.send(request), resolve }),
    );
  }

  disconnect(): void {
    this.#peer?.close();
  }

  /** Drops the connection for good, without closing the session. */
  stop(): void {
    this.#isStopped = true;
    this.disconnect();
  }

  #ping(): void {
    if (this.#isStopped) return;
    void this.call([Op.ping]);
    this.#world.clock.startTimer(this.#timeoutMs / 3, () => this.#ping());
  }

  async #stayConnected(): Promise<void> {
    const world = this.#world;
    while (!this.#isStopped) {
      this.host = world.prng.pick(this.hosts);
      const peer = (this.#peer = await world.dial(this.name, this.host));
      if (peer !== null) await new Promise<void>((resolve) => this.#use(peer, resolve));
      await world.sleep(world.prng.below(RECONNECT_MS));
    }
  }

  #use(peer: ZkPeer, onClosed: () => void): void {
    const { clock } = this.#world;
    const { session, lastZxid } = this;
    const timeoutMs = this.#timeoutMs;
    let timer = clock.startTimer(timeoutMs / 3, peer.close);
    peer.connect({ session, lastZxid, timeoutMs, password: this.#password });
    peer.onInput = () => {
      clock.cancelTimer(timer);
      if (peer.isClosed) {
        this.isConnected = false;
        for (const call of this.#calls.splice(0)) call.resolve(null);
        return onClosed();
      }
      timer = clock.startTimer((2 * timeoutMs) / 3, peer.close);
      if (this.isConnected) return this.#onReply(peer.replies.pop()!);
      ({ session: this.session, password: this.#password } = peer.granted!);
      if (session !== 0) this.tally.count(this.session === 0 ? "expired" : "resumed");
      if (this.session === 0) return peer.close();
      this.isConnected = true;
      void this.call([Op.ping]);
      this.onConnected();
    };
  }

  #onReply(reply: Reply): void {
    if (reply.xid === EVENT_XID) return;
    const call = this.#calls.shift();
    if (call?.xid !== reply.xid) throw new Violation("answer", "a reply is out of order");
    if (reply.zxid < this.lastZxid) {
      throw new Violation("answer", `the zxid fell from ${this.lastZxid} to ${reply.zxid}`);
    }
    this.lastZxid = reply.zxid;
    call.resolve(reply);
  }
}
