import assert from "node:assert/strict";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, type ClientOptions } from "../../../src/client/index.ts";
import { httpUrl, memberConfig, type MemberConfig } from "../../../src/replica/config.ts";
import { startMember } from "../../../src/member/member.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { virtualPasswords } from "../../../src/sim/world/passwords.ts";
import { ProcessClock } from "../../../src/sim/world/process-clock.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";

const SERVER = "server";
const PORT = 2379;
const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };

/** A real member and real clients on simulated hosts, in virtual time. */
export class ClientWorld {
  readonly clock = new VirtualClock();
  readonly net: VirtualSwitch;
  readonly prng: Prng;
  /** Is called between two steps of the world. */
  onStep: () => void = () => {};
  /** The member's flags, from its next start on. */
  flags: Partial<MemberConfig> = {};
  #disk: VirtualDisk;
  #serverClock: ProcessClock;
  #clients = 0;
  #metrics = new MetricsRegistry();

  private constructor(seed: number) {
    this.prng = new Prng(seed);
    this.net = new VirtualSwitch({ clock: this.clock, seed });
    this.#disk = new VirtualDisk({ clock: this.clock, seed, latencyMs: { min: 0, max: 2 } });
    this.#serverClock = new ProcessClock(this.clock);
  }

  /** Creates a world and waits until its member serves. */
  static async start(seed: number): Promise<ClientWorld> {
    const world = new ClientWorld(seed);
    await world.until(world.#startMember());
    return world;
  }

  /** Creates a client on a host of its own, called `client-1`, `client-2` and so on. */
  connect(options: Partial<ClientOptions> = {}): Client {
    const host = `client-${++this.#clients}`;
    const platform = virtualPlatform(this, host);
    return new Client({ endpoints: [`${SERVER}:${PORT}`], platform, ...options });
  }

  /** Number of calls of this method that the member has answered since its start. */
  served(method: string): number {
    return this.#metric(`grpc_server_handled_total{.*grpc_method="${method}".*}`);
  }

  /** Number of watches that the member has now. */
  get watchers(): number {
    return this.#metric("etcd_debugging_mvcc_watcher_total");
  }

  /** Breaks the connections of a client. */
  reset(client: number): void {
    this.net.reset(`client-${client}`, SERVER);
  }

  /** Cuts the network between a client and the member until `net.heal` is called. */
  isolate(client: number): void {
    this.net.partition([`client-${client}`], [SERVER]);
  }

  /** A copy of the member's files. */
  backUp(): VirtualDisk {
    return this.#disk.fork("kill", { clock: this.clock, seed: this.prng.uint32() });
  }

  /** Kills the member, and starts it on its files or a backup after `downMs`, until it serves. */
  async restartMember(downMs = 0, backup?: VirtualDisk): Promise<void> {
    this.#serverClock.die();
    this.net.crash(SERVER);
    const own = this.#disk.crash("kill");
    this.#disk = backup ?? own;
    this.#serverClock = new ProcessClock(this.clock);
    if (downMs > 0) await this.sleep(downMs);
    return this.#startMember();
  }

  /** Runs the world until the promise settles, and returns its value. */
  async until<T>(promise: Promise<T>, limitMs = 3_600_000): Promise<T> {
    let isSettled = false;
    const settle = (): void => void (isSettled = true);
    promise.then(settle, settle);
    const endMs = this.clock.monotonicMs() + limitMs;
    for (;;) {
      await nextIteration();
      if (isSettled) return promise;
      this.onStep();
      assert.ok(this.clock.step(endMs), "nothing happens any more");
    }
  }

  /** Resolves after `ms` of virtual time, which only passes while the world runs. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.startTimer(ms, resolve));
  }

  #metric(name: string): number {
    const found = [...this.#metrics.expose().matchAll(new RegExp(`^${name} (\\d+)$`, "gm"))];
    return found.reduce((sum, [, value]) => sum + Number(value), 0);
  }

  async #startMember(): Promise<void> {
    const config = memberConfig({
      dataDir: "data",
      listenClientUrls: [httpUrl("0.0.0.0", PORT)],
      advertiseClientUrls: [httpUrl(SERVER, PORT)],
      ...this.flags,
    });
    this.#metrics = new MetricsRegistry();
    const platform = {
      clock: this.#serverClock,
      disk: this.#disk,
      network: this.net.host(SERVER),
      resolver: new VirtualResolver(this.#serverClock),
      random: new SeededRandom(this.prng.uint32()),
      crypto: { ...nodeCrypto, passwords: virtualPasswords(this.#serverClock) },
      logger: SILENT,
      metrics: this.#metrics,
    };
    await startMember(config, platform);
  }
}

/** Waits until all promises have continued that can. */
export function nextIteration(): Promise<void> {
  return new Promise((resolve) => void setImmediate(resolve));
}
