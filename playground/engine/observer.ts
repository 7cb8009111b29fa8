/** Reads the picture from the running members. Nothing here changes a member. */
import { Transport, type TransportPlatform } from "../../src/consensus/transport/transport.ts";
import { decodeInternalRaftRequest } from "../../src/proto/gen/etcdserverpb.ts";
import { type Message, MessageType } from "../../src/raft/message.ts";
import { type Entry, EntryType, NONE } from "../../src/raft/types.ts";
import type { Replica } from "../../src/replica/replica.ts";
import type { EntryView, MessageView, RaftView } from "../shared/view.ts";

/** As many entries as fit a member's card. */
const ENTRIES_SHOWN = 5;
/** The card cuts a longer label off anyway. */
const LABEL_BYTES_MAX = 40;

/** The real transport, which also reports each message that it sends. */
export class ObservedTransport extends Transport {
  readonly #onMessage: (message: Message) => void;

  constructor(platform: TransportPlatform, onMessage: (message: Message) => void) {
    super(platform);
    this.#onMessage = onMessage;
  }

  override send(messages: readonly Message[]): void {
    for (const message of messages) this.#onMessage(message);
    super.send(messages);
  }
}

/** Observes one process of a member. */
export class Observer {
  /** True if the member has asked for votes, and has agreed to nothing since. */
  #isCampaigning = false;
  #confirmedIndex = 0;

  /** Takes note of a message that the member sends, and returns its kind for the picture. */
  sent({ type, entries, index, reject }: Message): MessageView["kind"] {
    const asksForVote = type === MessageType.vote || type === MessageType.preVote;
    const isVote = type === MessageType.voteResp || type === MessageType.preVoteResp;
    if (!reject) this.#isCampaigning = asksForVote;
    if (asksForVote || isVote) return "vote";
    if (type === MessageType.snap || type === MessageType.prop) return "entry";
    if (type === MessageType.app && entries.length > 0) return "entry";
    if (type !== MessageType.appResp || reject || index <= this.#confirmedIndex) return "heartbeat";
    this.#confirmedIndex = index;
    return "confirmation";
  }

  view(replica: Replica): RaftView {
    const { group, membership, store } = replica;
    const { term, commitIndex, appliedIndex } = group;
    return {
      role: this.#roleOf(replica),
      term,
      hasLeader: group.leader !== NONE,
      voters: membership.confState().voters.length,
      commitIndex,
      appliedIndex,
      keyCount: store.keyCount,
      revision: store.currentRevision,
      log: endOfLog(replica),
    };
  }

  #roleOf({ group, membership }: Replica): RaftView["role"] {
    if (group.isLeader) return "leader";
    // A new member is a learner before it has received the entry that says so.
    if (membership.get(group.id)?.isLearner ?? true) return "learner";
    return this.#isCampaigning && group.leader === NONE ? "candidate" : "follower";
  }
}

function endOfLog({ group }: Replica): EntryView[] {
  const { lastIndex, commitIndex, appliedIndex } = group;
  const log: EntryView[] = [];
  for (let index = Math.max(1, lastIndex - ENTRIES_SHOWN + 1); index <= lastIndex; index++) {
    const entry = group.recent.entry(index);
    const state =
      index <= appliedIndex ? "applied" : index <= commitIndex ? "committed" : "uncommitted";
    log.push({ index, state, label: entry === null ? "" : labelOf(entry) });
  }
  return log;
}

function labelOf({ type, data }: Entry): string {
  if (type !== EntryType.normal) return "member";
  const { request } = decodeInternalRaftRequest(data, 0, data.length);
  const text = (key: Uint8Array) => new TextDecoder().decode(key.slice(0, LABEL_BYTES_MAX));
  switch (request?.case) {
    case "put":
      return `put ${text(request.value.key)} ${text(request.value.value)}`;
    case "deleteRange":
      return `del ${text(request.value.key)}`;
    case "txn":
    case "compaction":
      return request.case;
    case "leaseGrant":
      return "lease grant";
    case "leaseRevoke":
      return "lease revoke";
    default:
      return "";
  }
}
