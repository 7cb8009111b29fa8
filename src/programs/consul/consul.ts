// Puts the parts of `skein consul` together. See the README, and docs/design/programs.md#consul.
//
// Behavior that the guide leaves out:
// - `status/leader` is the oldest running agent, and `status/peers` are all running agents.
// - Without a quorum, a consistent query gets 500, and a waiting one gets it after 5 s. A stale
//   query then has `X-Consul-KnownLeader: false`. With authentication, it needs one member.
// - An agent that has reached no member since its startup cannot know whether authentication is
//   enabled. It refuses all callers with 500, and lets no TTL expire.
// - An agent that starts while the cluster refuses writes serves only stale data. An idle one
//   notices refused writes only at its next write. `/health` fails for 30 s after each.
// - Without a token, `catalog/services` is empty and not refused, for Spring's health indicator.
// - The audit log shows a write twice: as the caller's empty transaction, and as the agent's own.
// - An unknown field is accepted if it is null, false, 0 or "", because newer clients send those.

import type { Client } from "../../client/index.ts";
import { orAborted } from "../../client/transport/within.ts";
import { pause } from "../../client/transport/pause.ts";
import { HttpError } from "../../edge/http/exchange.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { Janitor } from "./agent/janitor.ts";
import { LocalNode, type LocalOptions } from "./agent/local-node.ts";
import { AgentMembership, leaderOf } from "./agent/membership.ts";
import type { AgentParts } from "./agent/parts.ts";
import { DnsResponder, type DnsSettings } from "./dns/responder.ts";
import { ConsulApi } from "./http/api.ts";
import { ConsulWriter } from "./model/writer.ts";
import { ConsulPermissions } from "./permissions.ts";
import { type FollowOptions, raiseFloor } from "./store/follower.ts";
import { ConsulMirror } from "./store/mirror.ts";
import type { AgentRecord } from "./store/records.ts";
import { CHECKS, type Prefixes, SERVICES, SESSIONS } from "./store/tables.ts";

/** The precision of TTLs and of the intervals of checks. */
const TICK_MS = 250;
/** A failure of the background work is logged at most this often. */
const WARN_INTERVAL_MS = 10_000;
/** The default user is tried this often. A wrong password costs the cluster a hash each time. */
const LOGIN_INTERVAL_MS = 10_000;
/** At shutdown, the agent tries for this long to save its state and to tell the cluster. */
const STOP_MS = 5000;
/** The part of the state's memory for changed topics. A new floor frees it. */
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
  readonly local: LocalOptions;
  /** See `ApiParts`. */
  readonly defaultLogin: string | undefined;
  readonly onLeft: () => void;
  /** Null if DNS is off. */
  readonly dns: DnsSettings | null;
  /** See `FollowOptions.nowMs`. */
  readonly nowMs: () => number;
  /** Answers the blocking queries, and stops the checks. Call `stop` afterwards. */
  readonly stopping: AbortSignal;
}

/** One Consul agent. Any number of them may use the same cluster. */
export class ConsulAgent {
  readonly api: ConsulApi;
  readonly dns: DnsResponder | null;
  readonly mirror: ConsulMirror;
  readonly local: LocalNode;
  readonly #options: ConsulOptions;
  readonly #follow: FollowOptions;
  readonly #writer: ConsulWriter;
  readonly #permissions: ConsulPermissions;
  readonly #membership: AgentMembership;
  readonly #janitor: Janitor;
  readonly #logThrottle = new LogThrottle(WARN_INTERVAL_MS);
  #nextLoginMs = -Infinity;
  #loginProblem: string | null = null;

  constructor(options: ConsulOptions) {
    const { client, prefixes, datacenter, self, nowMs, stopping } = options;
    const { memory, metrics, logger } = options.platform;
    this.#options = options;
    const bytesMax = memory.totalBytes;
    this.#follow = { client, prefixes, node: self.Node, nowMs, bytesMax };
    const mirror = (this.mirror = new ConsulMirror(this.#follow, logger));
    const writer = (this.#writer = new ConsulWriter(this.#follow, mirror));
    const permissions = (this.#permissions = new ConsulPermissions(
      options.callers,
      prefixes,
      mirror,
    ));
    const warn = this.#warn.bind(this);
    const parts: AgentParts = { client, mirror, writer, self, bytesMax, nowMs, warn };
    const membership = (this.#membership = new AgentMembership(parts, options.nodeMeta, () =>
      this.local.send(),
    ));
    this.local = new LocalNode(parts, membership, options.local);
    this.#janitor = new Janitor(parts, prefixes);
    const timers = client.platform;
    this.api = new ConsulApi(
      {
        mirror,
        writer,
        permissions,
        membership,
        local: this.local,
        defaultLogin: options.defaultLogin,
        onLeft: options.onLeft,
        datacenter,
        timers,
        stopping,
        waiting: new Set(),
        turns: new Map(),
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
    const { mirror, dns, local } = this;
    if (mirror.problem !== null && dns?.isServing)
      return `${mirror.problem}; DNS answers are stale`;
    return (
      mirror.problem ??
      this.#writer.problem ??
      this.#membership.problem ??
      local.problem ??
      this.#permissions.problem ??
      this.#loginProblem
    );
  }

  /** Why the agent should get no requests; null if it can answer, even if only with stale data. */
  unreadiness(): string | null {
    const { mirror, dns } = this;
    if (mirror.isLoaded && (dns?.isServing ?? true) && !this.#membership.hasRival) return null;
    return dns?.problem ?? this.problem() ?? "DNS does not know its permissions yet";
  }

  /**
   * Starts the background work. Call `local.open` first. Resolves after the first attempt to
   * register the node.
   */
  async start(): Promise<void> {
    const { mirror } = this;
    void mirror.run((reason) => this.#warn("follow the cluster", reason));
    // In an outage, requests rely on knowing that authentication is disabled.
    await Promise.all([mirror.firstState(), this.#permissions.tick(this.#options.nowMs())]);
    await Promise.all([this.#membership.tick(), this.dns?.tick(), this.#tryDefaultUser()]);
    // Heartbeats have had to wait for a long time.
    if (mirror.problem !== null) this.local.records.excuse();
    void this.#tickUntilStopped();
  }

  /** Does the work that is due by `nowMs`. Tests call it after they have moved that clock. */
  async tick(): Promise<void> {
    const { state } = this.mirror;
    const isWorking = this.mirror.problem === null && this.#membership.problem === null;
    const needsFloor = isWorking && state.topicBytes > TOPICS_FRACTION * this.#follow.bytesMax;
    await Promise.all([
      this.#membership.tick(),
      this.#permissions.tick(this.#options.nowMs()),
      this.#janitor.tick(isWorking && leaderOf(state)?.Node === this.#options.self.Node),
      this.local.tick(!this.#permissions.isOpen),
      needsFloor ? raiseFloor(this.#follow) : null,
      this.dns?.tick(),
      this.#tryDefaultUser(),
    ]);
  }

  /** Saves the state, and tells the other agents. See `AgentMembership` for the two ways to end. */
  async stop(how: "stop" | "leave"): Promise<void> {
    const warn = (error: Error): void =>
      this.#options.platform.logger.log("warn", `cannot ${how} cleanly`, { error: error.message });
    const done = this.local
      .flush()
      .catch(warn)
      .then(() => this.#membership[how]());
    await orAborted(done, AbortSignal.timeout(STOP_MS)).catch(warn);
  }

  async #tryDefaultUser(): Promise<void> {
    const { defaultLogin: login, nowMs } = this.#options;
    if (login === undefined || nowMs() < this.#nextLoginMs || this.mirror.problem !== null) return;
    this.#nextLoginMs = nowMs() + LOGIN_INTERVAL_MS;
    try {
      await this.#permissions.grant({ login, address: "" }, [], false);
      this.#loginProblem = null;
    } catch (error) {
      if (error instanceof HttpError && error.status === 403)
        this.#loginProblem = "callers without a token are refused; set a valid --default-user";
    }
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
    if (stopping.aborted) return;
    const omitted = this.#logThrottle.admit(nowMs());
    if (omitted === null) return;
    const error = cause instanceof Error ? cause.message : String(cause);
    platform.logger.log("warn", `cannot ${work}; trying again`, { error, ...omitted });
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
    gauge("stale", "1 if the agent is cut off, and DNS and stale reads show an old state.", () =>
      Number(mirror.problem !== null),
    );
    gauge("instances", "Instances in the catalog.", () => mirror.state.under(SERVICES.dir).length);
    gauge("critical_checks", "Critical checks in the catalog.", () => critical().length);
    gauge("sessions", "Sessions of all agents.", () => mirror.state.under(SESSIONS.dir).length);
    gauge("state_bytes", "Estimated memory of all keys and records.", () => mirror.state.bytes);
  }
}
