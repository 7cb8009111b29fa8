import assert from "node:assert/strict";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { type Member, startMember } from "../../../src/member/member.ts";
import { memberConfig, type MemberConfig, type MemberUrl } from "../../../src/replica/config.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { ProcessClock } from "../../../src/sim/world/process-clock.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";
import { nextIteration } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_220);
const LIMIT_MS = 60_000;
export const NAMES = ["m0", "m1", "m2"];

/** Three whole members, listeners included, in virtual time. */
export class ThreeMembers {
  readonly clock = new VirtualClock();
  readonly net = new VirtualSwitch({ clock: this.clock, seed: SEED });
  readonly prng = new Prng(SEED);
  /** Lines of each member's log. */
  readonly lines = new Map<string, string[]>();
  /** Where members listen for each other, from their next start on. */
  peerPorts = [2380];
  /** Each member's disk; one without gets an empty one when it starts. */
  readonly disks = new Map<string, VirtualDisk>();
  /** The latency of all disks; may be changed at any time. */
  readonly diskMs = { min: 1, max: 1 };
  readonly metrics = new Map<string, MetricsRegistry>();
  readonly clocks = new Map<string, ProcessClock>();

  #diskOf(name: string): VirtualDisk {
    const latencyMs = this.diskMs;
    const disk =
      this.disks.get(name) ??
      new VirtualDisk({ clock: this.clock, seed: this.prng.uint32(), latencyMs });
    this.disks.set(name, disk);
    return disk;
  }

  start(name: string, flags: Partial<MemberConfig> = {}): Promise<Member> {
    const clock = new ProcessClock(this.clock);
    this.clocks.set(name, clock);
    const lines: string[] = [];
    this.lines.set(name, lines);
    const logger: Logger = {
      enabled: () => true,
      log: (_level, message) => void lines.push(message),
      with: () => logger,
    };
    const platform = {
      clock,
      disk: this.#diskOf(name),
      network: this.net.host(name),
      resolver: new VirtualResolver(clock),
      random: new SeededRandom(this.prng.uint32()),
      crypto: nodeCrypto,
      logger,
      metrics: new MetricsRegistry(),
    };
    this.metrics.set(name, platform.metrics);
    const config = memberConfig({
      dataDir: "data",
      name,
      initialCluster: clusterOf(NAMES.length),
      initialAdvertisePeerUrls: [url(name, 2380)],
      listenPeerUrls: this.peerPorts.map((port) => url(name, port)),
      listenClientUrls: [url(name, 2379)],
      advertiseClientUrls: [url(name, 2379)],
      snapshotCatchupEntries: 2,
      ...flags,
    });
    return startMember(config, platform);
  }

  /** A client of one member. */
  connect(name: string): Client {
    const platform = virtualPlatform(this, `client-of-${name}`);
    return new Client({ endpoints: [`${name}:2379`], platform });
  }

  /** Lets the world go on until the promise settles; what it settles with. */
  async until<T>(promise: Promise<T>, limitMs = LIMIT_MS): Promise<T> {
    let isSettled = false;
    const settle = (): void => void (isSettled = true);
    promise.then(settle, settle);
    await this.untilTrue(() => isSettled, limitMs);
    return promise;
  }

  async untilTrue(condition: () => boolean, limitMs = LIMIT_MS): Promise<void> {
    const endMs = this.clock.monotonicMs() + limitMs;
    for (;;) {
      await nextIteration();
      if (condition()) return;
      assert.ok(this.clock.step(endMs), `seed ${SEED}: nothing happens any more`);
    }
  }

  /** Lets the world go on for `ms`. */
  pass(ms: number): Promise<void> {
    return this.until(new Promise((resolve) => void this.clock.startTimer(ms, resolve)));
  }

  /** How many Raft snapshots a member has installed. */
  installs(name: string): number {
    return this.lines.get(name)!.filter((line) => line === "applied snapshot").length;
  }
}

/** The URL of a port of a machine. */
export function url(host: string, port: number): MemberUrl {
  return { scheme: "http", address: { kind: "tcp", host, port }, text: `http://${host}:${port}` };
}

/** The first `size` members, as `--initial-cluster` names them. */
export function clusterOf(size: number): MemberConfig["initialCluster"] {
  return NAMES.slice(0, size).map((name) => ({ name, peerUrls: [url(name, 2380).text] }));
}
