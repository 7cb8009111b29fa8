import assert from "node:assert/strict";
import { MetricsRegistry } from "../../../base/metrics/registry.ts";
import type { Logger } from "../../../platform/logger.ts";
import { socketPair } from "../../../platform/memory-socket.ts";
import { MemoryBudget } from "../../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../../platform/sched/scheduler.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { SeededRandom } from "../../../sim/world/random.ts";
import { EVENT_XID } from "../protocol/replies.ts";
import type { ConnectRequest } from "../protocol/requests.ts";
import { ZkPort } from "../server/port.ts";
import { ZkService } from "../server/service.ts";
import type { ZkSettings } from "../server/settings.ts";
import type { Proposal } from "../store/appender.ts";
import { BatchEncoder, decodeBatch } from "../store/formats.ts";
import type { SpaceReport } from "../store/space.ts";
import { newMachine } from "./machine-rig.ts";
import { type Field, type Reply, SETTINGS, ZkPeer } from "./peer.ts";

/** A port in virtual time, whose log is a list. Entry N has the zxid 10 N. */
export class PortRig {
  readonly clock = new VirtualClock();
  readonly machine = newMachine();
  readonly proposals: Proposal[] = [];
  readonly service = new ZkService(this.machine, "a", (each) => this.proposals.push(each));
  readonly health = {
    problem: (): string | null => null,
    unreadiness: (): string | null => null,
    space: null as SpaceReport | null,
    instance: { isJanitor: true, instanceCount: 1 },
  };
  readonly port: ZkPort;
  entries = 0;
  /** The size of all entries. */
  loggedBytes = 0;
  #isAwaited = false;
  #dialled = 0;

  constructor(settings: Partial<ZkSettings> = {}, memory = new MemoryBudget()) {
    const logger: Logger = {
      enabled: () => true,
      log: (level, _, fields) => assert.notEqual(level, "error", JSON.stringify(fields)),
      with: () => logger,
    };
    const platform = {
      clock: this.clock,
      random: new SeededRandom(1),
      logger,
      metrics: new MetricsRegistry(),
      memory,
      scheduler: new Scheduler(this.clock),
    };
    this.port = new ZkPort(platform, { ...SETTINGS, ...settings }, this.health);
    this.service.onAwaited = () => void (this.#isAwaited = true);
    this.port.serve(this.service);
    this.confirm();
  }

  confirm(startMs = this.clock.monotonicMs()): void {
    this.service.onConfirmed({ startMs, zxidBound: Infinity, instances: ["a"] });
    this.settle();
  }

  /** Delivers all bytes and applies all proposals. Only a confirmation for a write takes time. */
  settle(): void {
    for (this.clock.runFor(0); this.proposals.length > 0; this.clock.runFor(0)) {
      for (const proposal of this.proposals.splice(0)) this.apply(proposal);
    }
    if (!this.#isAwaited) return;
    this.#isAwaited = false;
    this.clock.runFor(1);
    this.confirm();
  }

  /** Applies one proposal, unless it was withdrawn. */
  apply(proposal: Proposal): void {
    if (proposal.entry === null) return;
    const encoder = new BatchEncoder(1, 0);
    encoder.add(proposal.entry);
    const batch = encoder.finish();
    this.loggedBytes += batch.length;
    const [entry] = decodeBatch("", batch).entries;
    const stamp = { zxid: 10 * ++this.entries, timeMs: 0, instance: "a" };
    this.service.onApplied(this.machine.apply(entry, stamp), proposal);
  }

  dial(host = "10.0.0.1"): ZkPeer {
    const [client, server] = socketPair(this.clock, `${host}:${++this.#dialled}`);
    this.port.accept(server);
    return new ZkPeer(client);
  }

  connect(request: Partial<ConnectRequest> | null = null, host?: string): ZkPeer {
    const peer = this.dial(host).connect(request ?? {});
    this.settle();
    return peer;
  }

  /** Sends the requests at once, and takes all frames that the peer has got. */
  ask(peer: ZkPeer, ...requests: Field[][]): Reply[] {
    for (const request of requests) peer.send(request);
    this.settle();
    return peer.replies.splice(0);
  }

  /** Like `ask`, with each reply as its code, and each event as "TYPE PATH". */
  codes(peer: ZkPeer, ...requests: Field[][]): (number | string)[] {
    return this.ask(peer, ...requests).map(({ xid, code, body }) => {
      if (xid !== EVENT_XID) return code;
      const type = body.int();
      body.int();
      const path = body.string();
      return `${type} ${path}`;
    });
  }
}
