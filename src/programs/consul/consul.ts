// Puts the parts of `skein consul` together. See the README, and ADR 0053.

import type { Client } from "../../client/index.ts";
import { orAborted } from "../../client/transport/within.ts";
import { pause } from "../../client/transport/pause.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { CheckRunner } from "./agent/checks.ts";
import { Janitor } from "./agent/janitor.ts";
import { AgentMembership, leaderOf } from "./agent/membership.ts";
import type { AgentParts } from "./agent/parts.ts";
import { DnsResponder, type DnsSettings } from "./dns/responder.ts";
import { ConsulApi } from "./http/api.ts";
import { ConsulWriter } from "./model/writer.ts";
import { ConsulPermissions } from "./permissions.ts";
import { type FollowOptions, startEpoch } from "./store/follower.ts";
import { ConsulMirror } from "./store/mirror.ts";
import type { AgentRecord } from "./store/records.ts";
import { CHECKS, type Prefixes, SERVICES, SESSIONS } from "./store/tables.ts";

/** The precision of TTLs and of the intervals of checks. */
const TICK_MS = 250;
/** A failure of the background work is logged at most this often. */
const WARN_INTERVAL_MS = 10_000;
/** At shutdown, the agent tries for this long to mark its node as critical. */
const LEAVE_MS = 3000;
/** The part of the state's memory for changed topics. A new epoch frees it. */
const TOPICS_FRACTION = 1 / 16;

export interface ConsulOptions {
  readonly platform: Pick<ProcessPlatform, "logger" | "metrics" | "memory">;
  /** Reads and writes all records. Closing it ends the last background work. */
  readonly client: Client;
  /** Asks for the permissions of callers. Must not log in by itself. */
  readonly callers: Client;
  readonly prefixes: Prefixes;
  readonly datacenter: string;
  readonly self: AgentRecord;
  readonly nodeMeta: Readonly<Record<string, string>>;
  /** Null if DNS is off. */
  readonly dns: DnsSettings | null;
  /** See `FollowOptions.nowMs`. */
  readonly nowMs: () => number;
  /** Answers the blocking queries, and stops the checks. Call `leave` afterwards. */
  readonly stopping: AbortSignal;
}

/** One Consul agent. Any number of them may use the same cluster. */
export class ConsulAgent {
  readonly api: ConsulApi;
  readonly dns: DnsResponder | null;
  readonly mirror: ConsulMirror;
  readonly #options: ConsulOptions;
  readonly #follow: FollowOptions;
  readonly #writer: ConsulWriter;
  readonly #permissions: ConsulPermissions;
  readonly #membership: AgentMembership;
  readonly #checks: CheckRunner;
  readonly #janitor: Janitor;
  #warnedMs = -Infinity;

  constructor(options: ConsulOptions) {
    const { client, prefixes, datacenter, self, nowMs, stopping } = options;
    const { memory, metrics, logger } = options.platform;
    this.#options = options;
    this.#follow = { client, prefixes, nowMs, bytesMax: memory.totalBytes };
    const mirror = (this.mirror = new ConsulMirror(this.#follow));
    const writer = (this.#writer = new ConsulWriter(this.#follow, mirror));
    const permissions = (this.#permissions = new ConsulPermissions(
      options.callers,
      prefixes,
      mirror,
    ));
    const warn = this.#warn.bind(this);
    const parts: AgentParts = { client, mirror, writer, self, nowMs, warn };
    const membership = (this.#membership = new AgentMembership(parts, options.nodeMeta));
    const checks = (this.#checks = new CheckRunner(parts));
    this.#janitor = new Janitor(parts, prefixes.registry !== "");
    const timers = client.platform;
    this.api = new ConsulApi(
      {
        mirror,
        writer,
        permissions,
        membership,
        checks,
        datacenter,
        timers,
        stopping,
        waiting: new Set(),
      },
      metrics,
    );
    this.dns =
      options.dns &&
      new DnsResponder(options.dns, { mirror, permissions, datacenter, timers, metrics, logger });
    this.#registerMetrics();
  }

  /** Why the agent cannot do its work; null if it can. */
  problem(): string | null {
    return this.mirror.problem ?? this.#writer.problem ?? this.#membership.problem;
  }

  /** Starts the background work. Resolves after the first attempt to register the node. */
  async start(): Promise<void> {
    void this.mirror.run((reason) => this.#warn("follow the cluster", reason));
    await this.mirror.sync().catch(() => {});
    // A stale read in an outage needs to know that authentication was disabled.
    this.#permissions.grant({ login: undefined, address: "" }, [], false).catch(() => {});
    await Promise.all([this.#membership.tick(), this.dns?.tick()]);
    void this.#tickUntilStopped();
  }

  /** Does the work that is due by `nowMs`. Tests call it after they have moved that clock. */
  async tick(): Promise<void> {
    const { state } = this.mirror;
    const isWorking = this.mirror.problem === null && this.#membership.problem === null;
    const needsEpoch = isWorking && state.topicBytes > TOPICS_FRACTION * this.#follow.bytesMax;
    await Promise.all([
      this.#membership.tick(),
      this.#permissions.tick(this.#options.nowMs()),
      this.#janitor.tick(isWorking && leaderOf(state)?.Node === this.#options.self.Node),
      isWorking ? this.#checks.tick() : null,
      needsEpoch ? startEpoch(this.#follow) : null,
      this.dns?.tick(),
    ]);
  }

  /** Tells the other agents that this one has stopped. If that fails, its lease expires. */
  async leave(): Promise<void> {
    await orAborted(this.#membership.leave(), AbortSignal.timeout(LEAVE_MS)).catch(() => {});
  }

  async #tickUntilStopped(): Promise<void> {
    const { client, stopping, platform } = this.#options;
    let logged: string | null = null;
    while (!stopping.aborted) {
      this.tick().catch((error: unknown) => this.#warn("do the background work", error));
      const problem = this.problem();
      if (problem !== null) this.#warn("serve", problem);
      else if (logged !== null) platform.logger.log("info", "the agent works again");
      logged = problem;
      await pause(client.platform, TICK_MS, stopping);
    }
  }

  #warn(work: string, cause: unknown): void {
    const { nowMs, platform, stopping } = this.#options;
    if (stopping.aborted || nowMs() - this.#warnedMs < WARN_INTERVAL_MS) return;
    this.#warnedMs = nowMs();
    const error = cause instanceof Error ? cause.message : String(cause);
    platform.logger.log("warn", `cannot ${work}; trying again`, { error });
  }

  #registerMetrics(): void {
    const { mirror } = this;
    const gauge = (name: string, help: string, read: () => number): void =>
      this.#options.platform.metrics.sampled(
        { name: `skein_consul_${name}`, help, type: "gauge" },
        read,
      );
    const critical = () =>
      mirror.state.under(CHECKS.dir).filter(({ record }) => record.Status === "critical");
    gauge("up", "1 if the agent follows the cluster, can write, and has its node.", () =>
      Number(this.problem() === null),
    );
    gauge("instances", "Instances in the catalog.", () => mirror.state.under(SERVICES.dir).length);
    gauge("critical_checks", "Critical checks in the catalog.", () => critical().length);
    gauge("sessions", "Sessions of all agents.", () => mirror.state.under(SESSIONS.dir).length);
    gauge("state_bytes", "Estimated memory of all keys and records.", () => mirror.state.bytes);
  }
}
