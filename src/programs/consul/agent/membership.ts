// Keeps this process registered as the agent of its node.

import { hash } from "node:crypto";
import { isIPv6 } from "node:net";
import type { KeptLease } from "../../../client/index.ts";
import { OWN_SERVICE } from "../model/catalog.ts";
import { CALL_TIMEOUT_MS } from "../store/follower.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type AgentRecord, type NodeRecord } from "../store/records.ts";
import type { ConsulState } from "../store/state.ts";
import { agentKey, AGENTS, checkKey, nodeKey, serviceKey } from "../store/tables.ts";
import type { AgentParts } from "./parts.ts";

/** A dead agent is noticed after this time, about as fast as by Consul. It outlasts an election. */
const LEASE_TTL_S = 10;

/** The agent that has run for the longest time. It is the janitor, and is shown as the leader. */
export function leaderOf(state: ConsulState): AgentRecord | undefined {
  return state.under(AGENTS.dir).sort((a, b) => a.createRevision - b.createRevision)[0]?.record;
}

/** Consul's names for the variants of an IP address. */
export function addressTags<T>(address: string, value: T): Record<string, T> {
  const family = isIPv6(address) ? "ipv6" : "ipv4";
  return { [`lan_${family}`]: value, [`wan_${family}`]: value };
}

/** Invariant: a node has at most one agent. A second process with the same name waits. */
export class AgentMembership {
  readonly node: NodeRecord;
  readonly #parts: AgentParts;
  #lease: KeptLease | null = null;
  /** False once the lease has been used, so that two live processes do not replace each other. */
  #mayReplace = true;
  #running: Promise<void> | null = null;

  constructor(parts: AgentParts, meta: Readonly<Record<string, string>>) {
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
    const { mirror, self } = this.#parts;
    const agent = mirror.state.get(agentKey(self.Node));
    if (agent === undefined) return `the node "${self.Node}" is not registered yet`;
    if (agent.lease === this.#lease?.id) return null;
    return `the name "${self.Node}" is in use by ${agent.record.Process}; set another --node`;
  }

  /** Registers the node, or restores its records. Never rejects. */
  tick(): Promise<void> {
    return (this.#running ??= this.#join()
      .catch((error: unknown) => this.#parts.warn("register the node", error))
      .finally(() => (this.#running = null)));
  }

  /** Makes the node critical at once. Its services stay in the catalog, for a restart. */
  async leave(): Promise<void> {
    const { mirror, writer, self } = this.#parts;
    await this.#running;
    if (mirror.problem !== null) return;
    await writer.write((plan) => (this.problem === null ? plan.delete(agentKey(self.Node)) : null));
    await this.#lease?.revoke();
  }

  async #join(): Promise<void> {
    const { client, mirror, writer } = this.#parts;
    // An agent that cannot follow the cluster reports no checks, so it must not look alive.
    if (this.#lease?.lost || mirror.ageMs > LEASE_TTL_S * 1000) {
      this.#lease?.release();
      [this.#lease, this.#mayReplace] = [null, true];
    }
    if (mirror.problem !== null) return;
    const { id } = (this.#lease ??= await client.lease.keep(LEASE_TTL_S, {
      timeoutMs: CALL_TIMEOUT_MS,
    }));
    const trial = writer.newPlan();
    this.#register(trial, id);
    if (trial.writes.size > 0) await writer.write((plan) => this.#register(plan, id));
    this.#mayReplace = false;
  }

  #register(plan: WritePlan, lease: bigint): void {
    const { self } = this.#parts;
    const { Node, Port } = self;
    const other = plan.get(agentKey(Node));
    // This process has the listener, so an earlier process with the same listener has ended.
    const isPredecessor = this.#mayReplace && other?.record.Process === self.Process;
    if (other && other.lease !== lease && !isPredecessor) throw new Error(this.problem!);
    plan.put(agentKey(Node), self, lease);
    plan.put(nodeKey(Node), this.node);
    plan.put(serviceKey(Node, OWN_SERVICE), { Node, ID: OWN_SERVICE, Service: OWN_SERVICE, Port });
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
