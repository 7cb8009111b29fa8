// Under any faults, the bytes between members stay in proportion to what clients write
// (docs/design/consensus.md#pacing).
// Only appends, forwarded proposals and Raft snapshots can be large.
import type { Group } from "../../../../src/consensus/group/group.ts";
import type { Clock } from "../../../../src/platform/clock.ts";
import { type Message, MessageType } from "../../../../src/raft/message.ts";

/** On average, a member may receive each entry so many times from one peer in one term. */
const COPIES_MAX = 8;
/** The allowance for a few small entries that are repeated throughout a long fault. */
const SLACK_BYTES = 8 * 1024;
/** A leader may send a follower so many Raft snapshots in a row that fail within `SNAPSHOTS_MS`. */
const SNAPSHOTS_MAX = 8;
const SNAPSHOTS_MS = 4000;

/** The entries that have arrived from one peer in one term, in one type of message. */
class Flow {
  bytes = 0;
  distinctBytes = 0;
  readonly #seen = new Set<string>();

  add({ type, index, context, entries }: Message): void {
    for (const [at, { data }] of entries.entries()) {
      const key = type === MessageType.app ? `${index + at}` : `${context.join()}/${index}/${at}`;
      this.bytes += data.length;
      if (!this.#seen.has(key)) this.distinctBytes += data.length;
      this.#seen.add(key);
    }
  }
}

/** Adds to `problems` when `group` receives too many copies, or sends too many Raft snapshots. */
export function boundTraffic(group: Group, clock: Clock, problems: string[]): void {
  const flows = new Map<string, Flow>();
  const receive = group.receive.bind(group);
  group.receive = (message, supportsFailover) => {
    const { type, from, term, entries } = message;
    const isRepeatable = type === MessageType.app || (type === MessageType.prop && term > 0);
    if (isRepeatable && entries.length > 0) {
      const kind = type === MessageType.app ? "appends" : "proposals";
      const name = `${kind} of ${from} in term ${term}`;
      const flow = flows.get(name) ?? new Flow();
      flows.set(name, flow);
      flow.add(message);
      if (flow.bytes > COPIES_MAX * flow.distinctBytes + SLACK_BYTES) {
        problems.push(`the ${name} took ${flow.bytes} bytes to carry ${flow.distinctBytes}`);
      }
    }
    receive(message, supportsFailover);
  };

  const failuresMs = new Map<string, number[]>();
  const reportSnapshot = group.reportSnapshot.bind(group);
  group.reportSnapshot = (id, isDelivered) => {
    const name = `Raft snapshots for ${id} in term ${group.term}`;
    const nowMs = clock.monotonicMs();
    const earlier = (failuresMs.get(name) ?? []).filter((atMs) => nowMs - atMs < SNAPSHOTS_MS);
    failuresMs.set(name, isDelivered ? [] : [...earlier, nowMs]);
    if (earlier.length > SNAPSHOTS_MAX) problems.push(`the ${name} do not back off`);
    reportSnapshot(id, isDelivered);
  };
}
