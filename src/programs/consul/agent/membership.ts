// Keeps this process registered as the agent of its node.

import { hash } from "node:crypto";
import type { KeptLease } from "../../../client/index.ts";
import { addressTags } from "../model/catalog.ts";
import { AGENT_FAILED, repairSome } from "../model/repair.ts";
import { CALL_TIMEOUT_MS } from "../store/follower.ts";
import { runningAgents } from "../store/handover.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type AgentRecord, type NodeRecord, OWN_SERVICE } from "../store/records.ts";
import type { ConsulState } from "../store/state.ts";
import { agentKey, checkKey, LINKS, nodeKey, serviceKey } from "../store/tables.ts";
import type { AgentParts } from "./parts.ts";

/** A dead agent is noticed after this time, about as fast as by Consul. It outlasts an election. */
const LEASE_TTL_S = 10;
/** An agent that keeps the name for this long is alive, and not a predecessor that has crashed. */
const RIVAL_MS = 3 * LEASE_TTL_S * 1000;

/** The agent that has run for the longest time. It is the janitor, and is shown as the leader. */
export function leaderOf(state: ConsulState): AgentRecord | undefined {
  return runningAgents(state)[0];
}

/** Invariant: a node has at most one agent. A second process waits, and then gives up. */
export class AgentMembership {
  readonly node: NodeRecord;
  /** True once this process has found its node without an agent, or marked as failed. */
  wasDown = false;
  readonly #parts: AgentParts;
  #lease: KeptLease | null = null;
  /** False once the lease has been used, so that two live processes do not replace each other. */
  #mayReplace = true;
  #running: Promise<void> | null = null;
  #hasEnded = false;
  #hasHadNode = false;
  /** When this process began to wait for another one, by `nowMs`; Infinity if it does not. */
  #waitingSinceMs = Infinity;
  /** Set for good. The process would otherwise take another host's instances at its next reboot. */
  #givenUp: string | null = null;
  readonly #sendInstances: () => Promise<void>;

  /** `sendInstances` brings the node's instances in the catalog up to date. */
  constructor(
    parts: AgentParts,
    meta: Readonly<Record<string, string>>,
    sendInstances: () => Promise<void>,
  ) {
    this.#sendInstances = sendInstances;
    this.#parts = parts;
    const { Node, Address } = parts.self;
    this.node = {
      ID: hash("sha256", Node).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5"),
      Node,
      Address,
      TaggedAddresses: { lan: Address, wan: Address, ...addressTags(Address, Address) },
      Meta: { "consul-network-segment": "", ...meta },
    };
  }

  /** Why this process is not the agent of its node; null if it is. */
  get problem(): string | null {
    if (this.#givenUp !== null) return this.#givenUp;
    const { mirror, self } = this.#parts;
    const agent = mirror.state.get(agentKey(self.Node));
    if (agent && agent.lease === this.#lease?.id) return null;
    if (!agent || this.#isPredecessor(agent.record))
      return `the node "${self.Node}" is not registered yet`;
    return `the name "${self.Node}" is in use by ${agent.record.Process}; set another --node`;
  }

  /** True if another process is the agent of this node. */
  get hasRival(): boolean {
    if (this.#givenUp !== null) return true;
    const { mirror, self } = this.#parts;
    const agent = mirror.state.get(agentKey(self.Node));
    if (!agent || mirror.problem !== null) return false;
    return agent.lease !== this.#lease?.id && !this.#isPredecessor(agent.record);
  }

  /** True if the catalog shows this process as the healthy agent of its node. */
  get isAlive(): boolean {
    return this.problem === null && this.#isPassing;
  }

  get #isPassing(): boolean {
    const { mirror, self } = this.#parts;
    const check = mirror.state.get(checkKey(self.Node, AGENT_CHECK));
    return check?.record.Status === "passing";
  }

  /** True if the node exists, and this process is its agent. The plan then depends on both. */
  holdsNode(plan: WritePlan): boolean {
    const { Node } = this.#parts.self;
    const agent = plan.get(nodeKey(Node)) && plan.get(agentKey(Node));
    return agent !== undefined && agent.lease === this.#lease?.id;
  }

  /** Registers the node, or restores its records. Never rejects. */
  tick(): Promise<void> {
    return (this.#running ??= this.#join()
      .catch((error: unknown) => this.#parts.warn("register the node", error))
      .finally(() => (this.#running = null)));
  }

  /** Frees the name for a successor. The node keeps its health and sessions for one more lease. */
  async stop(): Promise<void> {
    const { client, mirror, writer, self } = this.#parts;
    this.#hasEnded = true;
    await this.#running;
    if (mirror.problem !== null || this.problem !== null) return;
    const { id } = this.#lease!;
    this.#lease!.release();
    await writer.write((plan) => {
      if (this.holdsNode(plan)) plan.put(agentKey(self.Node), { ...self, IsStopped: true }, id);
    });
    await client.lease.keepAliveOnce(id);
  }

  /** Removes the node with its instances and sessions. After an error, the agent stays. */
  async leave(): Promise<void> {
    const { writer, self } = this.#parts;
    this.#hasEnded = true;
    try {
      await this.#running;
      await writer.write((plan) => {
        if (this.hasRival) return;
        plan.delete(agentKey(self.Node));
        plan.delete(nodeKey(self.Node));
      });
    } catch (error) {
      this.#hasEnded = false;
      throw error;
    }
    // The copies in the registry end with the lease, at the latest when it expires.
    await this.#lease?.revoke().catch(() => {});
  }

  /** This process has the listener, so an earlier process with the same listener has ended. */
  #isPredecessor({ IsStopped, Process }: AgentRecord): boolean {
    // An agent that was alive beside this process may only be restarting.
    if (IsStopped && this.#waitingSinceMs === Infinity) return true;
    return this.#mayReplace && Process === this.#parts.self.Process;
  }

  async #join(): Promise<void> {
    const { client, mirror, writer } = this.#parts;
    if (this.#hasEnded || this.#givenUp !== null) return;
    // An agent that cannot follow the cluster reports no checks, so it must not look alive.
    if (this.#lease?.lost || mirror.ageMs > LEASE_TTL_S * 1000) {
      this.#lease?.release();
      this.#lease = null;
      this.#mayReplace = true;
    }
    if (mirror.problem !== null) return;
    if (this.hasRival) return this.#waitForRival();
    const { id } = (this.#lease ??= await client.lease.keep(LEASE_TTL_S, {
      timeoutMs: CALL_TIMEOUT_MS,
    }));
    const wasAlive = this.isAlive;
    this.wasDown ||= !mirror.state.get(agentKey(this.node.Node)) || !this.#isPassing;
    await writer.ensure((plan) => this.#register(plan, id));
    this.#mayReplace = false;
    this.#hasHadNode = true;
    this.#waitingSinceMs = Infinity;
    // The node must not become healthy while the catalog has old results of its checks.
    if (!wasAlive) await this.#sendInstances();
    await writer.ensure((plan) => this.#recover(plan));
  }

  #waitForRival(): void {
    const { mirror, nowMs } = this.#parts;
    this.#waitingSinceMs = Math.min(this.#waitingSinceMs, nowMs());
    if (nowMs() < Math.max(this.#waitingSinceMs, mirror.reachableSinceMs) + RIVAL_MS) return;
    this.#givenUp = `${this.problem}, or stop that agent and then restart this one`;
  }

  #register(plan: WritePlan, lease: bigint): void {
    const { self } = this.#parts;
    const { Node, Port } = self;
    const other = plan.get(agentKey(Node));
    if (other && other.lease !== lease && !this.#isPredecessor(other.record))
      throw new Error(this.problem!);
    plan.put(agentKey(Node), self, lease);
    plan.put(nodeKey(Node), this.node);
    plan.put(serviceKey(Node, OWN_SERVICE), { Node, ID: OWN_SERVICE, Service: OWN_SERVICE, Port });
    const check = plan.get(checkKey(Node, AGENT_CHECK));
    // Without this check, nobody would notice if the agent died now.
    if (!check) this.#markAlive(plan);
    // The last process has died, perhaps with its host, and no janitor may have seen that.
    else if (!other && !this.#hasHadNode && check.record.IsLocal)
      plan.put(check.key, { ...check.record, ...AGENT_FAILED });
  }

  /** Invariant: a failed node becomes healthy only after all sessions of its check have ended. */
  #recover(plan: WritePlan): void {
    if (!this.holdsNode(plan)) return;
    const key = checkKey(this.node.Node, AGENT_CHECK);
    const hasFailed = plan.get(key)?.record.Status === "critical";
    const sessions = hasFailed ? plan.state.linked(LINKS.sessions(key)) : [];
    const keys = sessions.map((session) => session.key);
    if (repairSome(plan, keys).length === 0) this.#markAlive(plan);
  }

  #markAlive(plan: WritePlan): void {
    const { Node } = this.#parts.self;
    plan.put(checkKey(Node, AGENT_CHECK), {
      Node,
      CheckID: AGENT_CHECK,
      Name: "Serf Health Status",
      Status: "passing",
      Output: "Agent alive and reachable",
      IsLocal: true,
    });
  }
}
