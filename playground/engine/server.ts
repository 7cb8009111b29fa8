import { sha1 } from "@noble/hashes/legacy.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { panic } from "../../src/base/assert.ts";
import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { startMember } from "../../src/member/member.ts";
import type { ReplicaHost } from "../../src/member/replica-host.ts";
import type { Logger } from "../../src/platform/logger.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { Message } from "../../src/raft/message.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../src/replica/config.ts";
import { RemovedError } from "../../src/replica/start-error.ts";
import { Machine, type SimPlatform } from "../../src/sim/cluster/machine.ts";
import { virtualPasswords } from "../../src/sim/world/passwords.ts";
import { VirtualResolver } from "../../src/sim/world/resolver.ts";
import type { MemberView, MessageView } from "../shared/view.ts";
import { ObservedTransport, Observer } from "./observer.ts";
import { CLIENT_PORT, PEER_PORT, type World } from "./world.ts";

const MIB = 1024 * 1024;
/** The time of one disk operation, as on a cloud volume. */
const DISK_MS = { min: 1, max: 3 };
/** The disks are in the tab's memory, so their files are small, and old ones go early. */
const WAL_SEGMENT_BYTES = MIB / 4;
const SETTINGS = {
  // Twice etcd's defaults, as suits the slow network.
  heartbeatIntervalMs: 200,
  electionTimeoutMs: 2000,
  learnerAutoPromote: true,
  autoCompaction: { mode: "revision", retentionRevisions: 1000 },
  quotaBackendBytes: 8 * MIB,
  memoryLimitBytes: 128 * MIB,
  snapshotCount: 1000,
  snapshotCatchupEntries: 200,
  maxSnapshots: 2,
  maxWals: 2,
  // The virtual clock keeps a cancelled timer, and so its connection, until the timer is due.
  grpcKeepaliveIntervalMs: 60_000,
  enableConsole: false,
} as const satisfies Partial<MemberConfig>;

export interface ServerOptions {
  readonly world: World;
  readonly name: string;
  readonly initialCluster: MemberConfig["initialCluster"];
  readonly initialClusterState: MemberConfig["initialClusterState"];
  readonly onMessage: (to: bigint, kind: MessageView["kind"]) => void;
  /** The member has learnt that it was removed from the cluster, and has stopped. */
  readonly onRemoved: () => void;
}

/** One run of the member's program. */
interface Process {
  readonly observer: Observer;
  host: ReplicaHost | null;
}

export function peerUrlOf(name: string): string {
  return httpUrl(name, PEER_PORT).text;
}

/** A simulated machine on which the real member runs. Every method works in every state. */
export class Server {
  readonly name: string;
  readonly machine: Machine<Process>;
  /** The member's id, once it has sent a message. */
  id: bigint | null = null;
  readonly #options: ServerOptions;
  #lastEnd: "killed" | "unplugged" | "stopped" = "killed";
  #error = "";
  #endHang: (() => void) | null = null;

  /** Creates the machine with an empty disk, and starts the member. */
  constructor(options: ServerOptions) {
    const { clock, net, prng } = options.world;
    this.name = options.name;
    this.#options = options;
    const program = (outside: SimPlatform): Process => this.#launch(outside);
    this.machine = new Machine({
      name: this.name,
      clock,
      hub: net,
      prng,
      program,
      diskMs: DISK_MS,
    });
    this.machine.start();
  }

  get process(): MemberView["process"] {
    if (this.machine.running === null) return this.#lastEnd;
    return this.machine.isStalled ? "frozen" : "running";
  }

  kill(): void {
    if (this.machine.running === null) return;
    this.machine.crash("kill");
    this.#lastEnd = "killed";
  }

  unplug(): void {
    this.machine.unplug();
    this.#lastEnd = "unplugged";
  }

  freeze(): void {
    if (this.process === "running") this.machine.stall();
  }

  hang(): void {
    this.#endHang ??= this.machine.disk.faults.hang();
  }

  restart(): void {
    this.kill();
    this.machine.start();
  }

  /** Ends all faults of the machine, and starts the member if it is down. */
  heal(): void {
    this.#endHang?.();
    this.#endHang = null;
    if (this.machine.running === null) this.machine.start();
    else this.machine.resume();
  }

  view(cutFrom: readonly string[]): MemberView {
    const { running } = this.machine;
    return {
      name: this.name,
      process: this.process,
      error: this.process === "stopped" ? this.#error : "",
      isDiskHung: this.#endHang !== null,
      cutFrom,
      raft: running?.host?.isOpen ? running.observer.view(running.host.replica) : null,
    };
  }

  #launch(outside: SimPlatform): Process {
    const process: Process = { observer: new Observer(), host: null };
    const onMessage = (message: Message): void => {
      const { type, from, to, term, index, commit } = message;
      this.id = from || this.id;
      this.#options.world.note(`${this.name} sends ${type} to ${to}: ${term} ${index} ${commit}`);
      this.#options.onMessage(to, process.observer.sent(message));
    };
    const onEnd = (reason: unknown): void => {
      if (this.machine.running !== process) return;
      this.machine.crash("kill");
      this.#lastEnd = "stopped";
      this.#error = String(reason);
      if (reason instanceof RemovedError) this.#options.onRemoved();
    };
    startMember(this.#config(), this.#platform(outside), {
      walSegmentBytes: WAL_SEGMENT_BYTES,
      newTransport: (platform) => new ObservedTransport(platform, onMessage),
      onHost: (host) => (process.host = host),
    })
      .then((member) => member.closed)
      .then(onEnd, onEnd);
    return process;
  }

  #config(): MemberConfig {
    const { name, initialCluster, initialClusterState } = this.#options;
    return memberConfig({
      ...SETTINGS,
      name,
      dataDir: "data",
      initialCluster,
      initialClusterState,
      initialAdvertisePeerUrls: [httpUrl(name, PEER_PORT)],
      listenPeerUrls: [httpUrl(name, PEER_PORT)],
      listenClientUrls: [httpUrl(name, CLIENT_PORT)],
      advertiseClientUrls: [httpUrl(name, CLIENT_PORT)],
    });
  }

  #platform(outside: SimPlatform): Platform {
    const logger: Logger = {
      enabled: (level) => level !== "debug",
      log: (_level, message) => this.#options.world.note(`${this.name}: ${message}`),
      with: () => logger,
    };
    const crypto: Platform["crypto"] = {
      sha1,
      newSha256: () => {
        const hash = sha256.create();
        return { update: (bytes) => void hash.update(bytes), finish: () => hash.digest() };
      },
      passwords: virtualPasswords(outside.clock),
      openJwt: () => panic("the playground has no JSON Web Tokens"),
    };
    const resolver = new VirtualResolver(outside.clock);
    return { ...outside, resolver, crypto, logger, metrics: new MetricsRegistry() };
  }
}
