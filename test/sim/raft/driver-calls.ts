// Skein's drivers use methods of the Raft core that etcd's library lacks. The simulation calls them
// at random moments, so that safety does not depend on the moments that a driver chooses.
import type { Prng } from "../../../src/base/prng.ts";
import { ReadOnlyOption } from "../../../src/raft/config.ts";
import type { RawNode } from "../../../src/raft/raw-node.ts";
import { NONE } from "../../../src/raft/types.ts";
import type { Group } from "./group.ts";
import type { Member } from "./member.ts";
import type { Tuning } from "./tuning.ts";

/** The name under which the calls are counted, and can be left out of a run. */
export const DRIVER_CALLS = "driver calls";

/** Makes one random call. If reads rely on a lease, no call lets a member's clock run ahead. */
export function callAsDriver(group: Group, prng: Prng, { variant, switches }: Tuning): void {
  const members = group.machines.flatMap(({ running }) => running ?? []);
  if (members.length === 0) return;
  const member = members[prng.below(members.length)]!;
  const other = members[prng.below(members.length)]!;
  const leader = group.leader()?.running ?? other;
  const { electionTicks } = member.node.core.settings;
  const calls = [
    () => member.call((node) => node.forgetLeader()),
    () => member.call((node) => node.advanceElection(prng.below(2 * electionTicks))),
    () => reportLoss(leader, member),
    () => leader.call(() => leader.sendSnapshot(member.node.id)),
    () => tellCommit(other, member),
  ];
  if (switches.readOnly !== ReadOnlyOption.leaseBased) {
    calls.push(() => member.call((node) => node.tickWithoutCampaign()));
  }
  if (variant !== null) calls.push(() => leader.call(hurryTransfer));
  calls[prng.below(calls.length)]!();
}

function hurryTransfer(node: RawNode): void {
  const { transferee } = node.core;
  if (transferee !== NONE) node.hurryTransfer(transferee);
}

/** Makes a leader probe again. With `pacesRepetitions`, it gives up its pipelined probes. */
function reportLoss(sender: Member, receiver: Member): void {
  if (sender !== receiver) sender.call((node) => node.reportUnreachable(receiver.node.id));
}

function tellCommit(sender: Member, receiver: Member): void {
  const { log } = sender.node.core;
  const index = log.committed;
  const term = log.term(index);
  receiver.call((node) => node.reportCommitted(index, term));
}
