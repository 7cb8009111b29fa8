// The peer port has no login. A single member that makes its clients log in keeps listening there,
// so that it can grow and the startup guards can reach it. But it has no peer to trust, so it
// seals the port: nothing there reveals or changes a key or a lease.

import { type Message, MessageType } from "../../raft/message.ts";
import { EntryType } from "../../raft/types.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";

/** The text of status 409. */
export const SEALED = "this member is alone in its cluster; add the caller with `member add` first";

/**
 * True if `memberId` is the only member. A member that joins, and replays the log from a time when
 * its cluster had one other member, is not.
 */
export function isOnlyMember(membership: Membership, memberId: bigint): boolean {
  const members = membership.list();
  return members.length === 1 && members[0]!.id === memberId;
}

/**
 * Refuses a request to a sealed port; null if it may pass. A GET request reads only metadata,
 * except for a hash, which its route refuses. `passesSeal` judges a posted Raft message.
 */
export function refuseAtSeal({ request, reply }: Exchange): ReturnType<Serve> | null {
  if (request.method === "GET" || request.target === "/raft") return null;
  reply(errorReply(409, SEALED));
  return { onBody: () => {}, onEnd: () => {} };
}

/** True only for the addition of a member that has removed its old id in order to rejoin. */
export function passesSeal(membership: Membership, { type, from, entries }: Message): boolean {
  const isRejoining = membership.successors.has(from) && membership.get(from) === undefined;
  const isConfChange = entries.every((entry) => entry.type !== EntryType.normal);
  return isRejoining && type === MessageType.prop && isConfChange;
}
