import { Prng } from "../../../src/base/prng.ts";
import {
  MultiRaft,
  type MultiRaftOptions,
  SocketTransport,
  type Transport,
} from "../../../src/consensus/multi/index.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import { Machine, type SimPlatform } from "../../../src/sim/cluster/machine.ts";
import { type NemesisTarget, noMessageFaults } from "../../../src/sim/cluster/nemesis-target.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { memberDisk } from "../encryption.ts";
import { Tally } from "../seeds/tally.ts";
import { Journal, type Store } from "./journal.ts";
import { Ledger } from "./ledger.ts";

export const DIR = "/data/multi";
const PORT = 7000;

/** A running node. */
export interface Process {
  readonly node: MultiRaft<Journal>;
  readonly disk: Disk;
}

export interface WorldOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly options?: Partial<MultiRaftOptions<Journal>>;
  readonly isEncrypted?: boolean;
  /** The groups whose state machines have their own storage, or snapshots of several blocks. */
  readonly hasStorage?: (group: number) => boolean;
  readonly isPadded?: (group: number) => boolean;
  readonly pauseChance?: number;
  readonly onStart?: (node: MultiRaft<Journal>) => void;
  readonly onSnapshot?: (node: bigint) => void;
}

/** Nodes 1 to n on simulated machines, with a ledger for each group. */
export class World implements NemesisTarget<Process> {
  readonly clock = new VirtualClock();
  readonly hub: VirtualSwitch;
  readonly messageFaults = noMessageFaults();
  readonly machines: Machine<Process>[];
  readonly stores: Store[];
  readonly tally = new Tally();
  /** Frames and their bytes so far, and a hash of their sizes and times. */
  readonly traffic = { frames: 0, bytes: 0, hash: 0 };
  /** The group whose leader the faults prefer. */
  focus = 0;
  readonly #options: WorldOptions;
  readonly #prng: Prng;
  readonly #ledgers = new Map<number, Ledger>();

  constructor(options: WorldOptions) {
    this.#options = options;
    const prng = (this.#prng = new Prng(options.seed));
    const { clock } = this;
    const hub = (this.hub = new VirtualSwitch({ clock, seed: prng.uint32() }));
    this.stores = Array.from({ length: options.nodes }, () => new Map());
    this.machines = this.stores.map((store, at) => {
      const program = (outside: SimPlatform): Process => this.#boot(BigInt(at + 1), store, outside);
      const diskMs = { min: 0.2, max: 3 };
      return new Machine({ name: `n${at + 1}`, clock, hub, prng: prng.fork(), program, diskMs });
    });
  }

  start(): this {
    for (const machine of this.machines) machine.start();
    return this;
  }

  machine(id: bigint): Machine<Process> {
    return this.machines[Number(id) - 1]!;
  }

  node(id: bigint): MultiRaft<Journal> {
    return this.machine(id).running!.node;
  }

  /** The nodes that run and are not stalled. */
  get nodes(): MultiRaft<Journal>[] {
    return this.machines.flatMap(({ running, isStalled }) =>
      running === null || isStalled ? [] : [running.node],
    );
  }

  ledger(group: number): Ledger {
    if (!this.#ledgers.has(group)) this.#ledgers.set(group, new Ledger(group));
    return this.#ledgers.get(group)!;
  }

  leader(): Machine<Process> | null {
    const leaders = this.nodes.filter((node) => node.status(this.focus)?.leader === node.id);
    const termOf = (node: MultiRaft<Journal>): number => node.status(this.focus)!.term;
    const [newest] = leaders.sort((a, b) => termOf(b) - termOf(a));
    return newest === undefined ? null : this.machine(newest.id);
  }

  /** The sizes of a node's files with this extension. */
  files(id: bigint, extension: string): number[] {
    const { disk } = this.machine(id).running!;
    const names = disk.listSync(DIR).filter((name) => name.endsWith(extension));
    return names.map((name) => {
      const file = disk.openSync(`${DIR}/${name}`, {});
      const size = disk.sizeSync(file);
      disk.closeSync(file);
      return size;
    });
  }

  #boot(id: bigint, store: Store, outside: SimPlatform): Process {
    const { hasStorage, isPadded, pauseChance = 0, isEncrypted, options } = this.#options;
    const { clock, random } = outside;
    const { tally } = this;
    const prng = this.#prng.fork();
    const disk = memberDisk(outside.disk, isEncrypted, prng.uint32());
    disk.mkdirSync("/data");
    disk.syncDirSync("/");
    const node: MultiRaft<Journal> = new MultiRaft({
      id,
      dir: DIR,
      platform: {
        clock,
        disk,
        random,
        logger: { enabled: () => true, log: (_, line) => tally.count(line), with: () => null! },
      },
      transport: this.#transport(id, outside, prng),
      createStateMachine: (group) =>
        new Journal({
          clock,
          prng,
          tally,
          pauseChance,
          ledger: this.ledger(group),
          store: hasStorage?.(group) === true ? store : null,
          isPadded: isPadded?.(group) === true,
          resume: () => node.resume(group),
          onSnapshot: () => this.#options.onSnapshot?.(id),
        }),
      deleteStorage: (group) => store.delete(group),
      onChange: (group) => {
        const { term, leader } = node.status(group) ?? { term: 0, leader: null };
        if (leader !== null && this.ledger(group).led(term, leader)) tally.count("election");
      },
      ...options,
    });
    this.#options.onStart?.(node);
    return { node, disk };
  }

  /** Real connections, and in front of them the loss and delay of whole frames. */
  #transport(id: bigint, { clock, network }: SimPlatform, prng: Prng): Transport {
    const addressOf = (node: bigint) => ({ kind: "tcp", host: `n${node}`, port: PORT }) as const;
    const sockets = new SocketTransport({
      clock,
      dial: (to, connected, failed) => network.connect(addressOf(to), connected, failed),
    });
    const { traffic, messageFaults } = this;
    return {
      start: (receive) => {
        sockets.start(receive);
        network.listen(
          addressOf(id),
          (socket) => sockets.accept(socket),
          () => {},
        );
      },
      send: (to, frame) => {
        const { lossChance, lateChance, lateMs } = messageFaults;
        traffic.frames += 1;
        traffic.bytes += frame.length;
        const atUs = Math.round(this.clock.monotonicMs() * 1000);
        traffic.hash = (Math.imul(traffic.hash, 31) + frame.length + atUs) | 0;
        if (prng.chance(lossChance)) return;
        if (!prng.chance(lateChance)) return sockets.send(to, frame);
        clock.startTimer(prng.float() * lateMs, () => sockets.send(to, frame));
      },
      disconnect: (to) => sockets.disconnect(to),
      close: () => sockets.close(),
    };
  }
}
