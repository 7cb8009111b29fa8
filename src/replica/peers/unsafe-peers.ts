import { permissionObstacle } from "../../base/old-etcd.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { decodeInternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { readV2Entry } from "../../state/apply/v2-entry.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { Marks } from "../../storage/marks.ts";
import { StartError } from "../start-error.ts";

const { vote, preVote, app, heartbeat, prop } = MessageType;
/** The messages of a candidate or a leader. */
const LEADING: readonly MessageType[] = [vote, preVote, app, heartbeat];
/** The requests that need a permission for keys. */
const KEY_WRITES: readonly string[] = ["put", "deleteRange", "txn", "leaseRevoke"];

export interface UnsafePeersOptions {
  readonly platform: Pick<ProcessPlatform, "logger" | "metrics">;
  readonly memberId: bigint;
  readonly membership: Pick<Membership, "list">;
  readonly transport: Pick<Transport, "etcdVersionOf" | "activeSinceMs">;
  readonly marks: Pick<Marks, "set">;
  readonly hasAuth: () => boolean;
  readonly onFatal: (error: Error) => void;
}

/**
 * Guards against peers whose release of etcd checks permissions differently from Skein. They can
 * acknowledge a write that Skein refuses. What happens depends on which voters are a quorum:
 *
 *   the unsafe voters   this member stops
 *   the Skein voters    an unsafe peer may follow and vote, but not lead or forward a write
 *   neither             the mix is only reported
 */
export class UnsafePeers {
  readonly #options: UnsafePeersOptions;
  #versions: readonly string[] = [];
  #restricted: readonly bigint[] = [];

  constructor(options: UnsafePeersOptions) {
    this.#options = options;
    const help = "1 while authentication is on, and a peer runs this unsafe release of etcd.";
    options.platform.metrics.collected(
      { name: "skein_unsafe_etcd_peer", help, type: "gauge", labels: ["version"] },
      (emit) => {
        if (this.#versions.length === 0) emit(0, [""]);
        for (const version of this.#versions) emit(1, [version]);
      },
    );
  }

  /** Call once per tick. @throws DiskError. */
  tick(): void {
    const { platform, membership, transport, marks, hasAuth, onFatal } = this.#options;
    const known = this.#versions;
    const unsafe = (hasAuth() ? membership.list() : [])
      .map(({ id }) => id)
      .filter((id) => {
        const version = transport.etcdVersionOf(id);
        return version !== undefined && permissionObstacle(version) !== null;
      });
    this.#versions = [...new Set(unsafe.map((id) => transport.etcdVersionOf(id)!))];
    for (const version of this.#versions.filter((each) => !known.includes(each))) {
      const { message, remedy } = permissionObstacle(version)!;
      platform.logger.log("error", "this mix of members is unsafe", { error: message, remedy });
      marks.set("own-writes");
    }
    this.#restricted = [];
    if (unsafe.length === 0) return;
    const isSkein = (id: bigint): boolean => transport.etcdVersionOf(id) === undefined;
    if (this.#isQuorum(isSkein)) this.#restricted = unsafe;
    if (!this.#isQuorum((id) => unsafe.includes(id))) return;
    const { message, remedy } = permissionObstacle(this.#versions[0]!)!;
    onFatal(new StartError(message, `${remedy} Until then, run etcd on this data directory.`));
  }

  /** Removes the entries that the sender may not propose. False if the message is to be dropped. */
  filter(message: Message): boolean {
    if (!this.#restricted.includes(message.from)) return true;
    if (message.type === prop)
      message.entries = message.entries.filter((each) => !isUsersWrite(each));
    return !LEADING.includes(message.type);
  }

  /** Whether the connected voters for which `isCounted` holds are a majority. */
  #isQuorum(isCounted: (id: bigint) => boolean): boolean {
    const { memberId, membership, transport } = this.#options;
    const voters = membership.list().filter(({ isLearner }) => !isLearner);
    const connected = voters.filter(
      ({ id }) => id === memberId || transport.activeSinceMs(id) !== null,
    );
    return 2 * connected.filter(({ id }) => isCounted(id)).length > voters.length;
  }
}

/** True for a well-formed entry that changes keys, unless root has sent it. */
function isUsersWrite({ type, data }: Entry): boolean {
  if (type !== EntryType.normal || readV2Entry(data) !== null) return false;
  const { header, request } = decodeInternalRaftRequest(data, 0, data.length);
  return KEY_WRITES.includes(request?.case ?? "") && header?.username !== "root";
}
