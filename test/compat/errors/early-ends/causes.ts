// What can happen to a member while its replies are half sent, and what clients may get then.

import { mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../../../src/client/index.ts";
import { appendWindow } from "../../../../src/consensus/group/new-node.ts";
import type { InMemoryCluster } from "../../../../src/embed/test-cluster.ts";
import { DiskError } from "../../../../src/platform/disk.ts";
import type { Dispatcher } from "../../../../src/rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../../../../src/rpc/errors.ts";
import { RangeSource } from "../../../../src/service/range/range-source.ts";
import { VIEW_IDLE_MAX_MS } from "../../../../src/state/mvcc/store/store.ts";
import { waitFor } from "../../../until.ts";
import { type Reply, valueOf } from "./readers.ts";

/** The members' Raft logs keep about this many entries. */
export const LOG_ENTRIES = 10;

/** A cluster in this process, whose follower `member` is sending the replies. */
export interface Scene {
  readonly cluster: InMemoryCluster;
  readonly member: InMemoryCluster["members"][number];
  readonly dispatcher: Dispatcher;
  /** Clients of that member, and of the leader. */
  readonly own: Client;
  readonly leader: Client;
  /** Sends new connections to the leader, as a load balancer would. */
  readonly redirect: () => void;
  /** Lets the clients read on. That happens anyway once the cause is over. */
  readonly open: () => void;
  /** Resolves when all clients that have a deadline have ended. */
  readonly expired: () => Promise<unknown>;
}

export interface Cause {
  readonly happen: (scene: Scene) => Promise<unknown>;
  /** The errors that an application may get in place of the whole reply. */
  readonly errors: Partial<Record<Reply, RegExp>>;
  /** The clients' deadline. By default they wait. */
  readonly timeout?: string;
  /** It takes more than half a minute, so CI leaves it out. */
  readonly isSlow?: boolean;
}

const UNAVAILABLE = /code = Unavailable|etcdserver: request timed out|etcdserver: server stopped/u;
const BROKE_OFF = /the response broke off/u;
const COMPACTED = /required revision has been compacted|the watch was canceled/u;
const NO_LEADER = /etcdserver: no leader/u;
const NO_USER = /etcdserver: user name is empty/u;
const DEADLINE = /context deadline exceeded/u;

/** Go's client repeats a list and resumes a watch. It leaves the other streams to its caller. */
const INTERRUPTED = { stream: UNAVAILABLE, snapshot: UNAVAILABLE, "JSON list": BROKE_OFF };
/** The outcome of a write is unknown, as on etcd when the connection is lost. */
const DISCONNECTED = {
  ...INTERRUPTED,
  txn: UNAVAILABLE,
  "JSON watch": either(BROKE_OFF, UNAVAILABLE),
};
const RESET_WRITE = /code = Internal desc = stream terminated by RST_STREAM/u;
/** As on etcd, a stream ends if its next message needs a compacted revision. */
const COMPACTED_STREAMS = { stream: COMPACTED, watch: COMPACTED, "JSON watch": COMPACTED };

function either(...patterns: readonly RegExp[]): RegExp {
  return new RegExp(patterns.map(({ source }) => source).join("|"), "u");
}

async function compact({ leader, own }: Scene): Promise<void> {
  const { header } = await leader.kv.put("later", "");
  await leader.kv.compact(header.revision);
  await own.kv.range("later");
}

/** Each cause, by its name. */
export const CAUSES: Readonly<Record<string, Cause>> = {
  "snapshot install": {
    async happen({ cluster, member, leader, dispatcher }) {
      const { service } = dispatcher;
      const value = valueOf("later");
      // The entries that the leader has in flight still arrive, so the member must miss more.
      const inFlight = appendWindow(member.running!.memory, true).bytes / value.length;
      member.freeze();
      member.isolate();
      for (let at = 0; at < 2 * inFlight + LOG_ENTRIES; at += 1)
        await leader.kv.put("later", value);
      cluster.heal();
      await waitFor("a new replica", async () => ![service, null].includes(dispatcher.service));
    },
    // The member has been cut off, so it may report the lost leader before it finds it again.
    errors: { ...INTERRUPTED, watch: NO_LEADER },
  },
  compaction: { happen: compact, errors: COMPACTED_STREAMS },
  defragmentation: { happen: ({ own }) => own.maintenance.defragment(), errors: {} },
  // etcdctl gives a watch and a transaction no deadline.
  deadline: {
    happen: ({ expired }) => expired(),
    timeout: "5s",
    errors: { list: DEADLINE, stream: DEADLINE, snapshot: DEADLINE },
  },
  "fair share": {
    async happen({ dispatcher: { calls } }) {
      for (const callId of calls.select(() => true)) calls.evict(callId);
    },
    errors: { ...INTERRUPTED, txn: RESET_WRITE, "JSON watch": either(BROKE_OFF, /memory/u) },
  },
  "failed source": {
    async happen({ dispatcher }) {
      for (const message of dispatcher.calls.pulled.values()) message.fail(WIRE_ERRORS.compacted);
    },
    errors: {
      ...INTERRUPTED,
      txn: RESET_WRITE,
      "JSON watch": either(BROKE_OFF, COMPACTED),
    },
  },
  "read error": {
    async happen({ member, redirect, open }) {
      const { closed } = member.running!;
      const read = mock.method(RangeSource.prototype, "read");
      read.mock.mockImplementationOnce(() => {
        throw new DiskError("EIO", "db", "read");
      });
      redirect();
      open();
      await closed;
      read.mock.restore();
    },
    errors: DISCONNECTED,
  },
  "lost leader": {
    async happen({ cluster, member, dispatcher: { calls } }) {
      member.isolate();
      const needLeader = (): number =>
        calls.select(({ id }) => calls.metadata(id, "hasleader") === "true").length;
      await waitFor("the end of the watches", async () => needLeader() === 0);
      cluster.heal();
    },
    errors: { watch: NO_LEADER },
  },
  "auth change": {
    async happen({ leader: { auth }, dispatcher }) {
      await auth.roleAdd("root");
      await auth.userAdd("root", "secret");
      await auth.userGrantRole("root", "root");
      await auth.enable();
      await waitFor("authentication", async () => dispatcher.service!.isAuthEnabled === true);
    },
    // The watchers have no user, so they lose their permission.
    errors: { watch: NO_USER, "JSON watch": either(BROKE_OFF, NO_USER) },
  },
  shutdown: {
    happen({ member, redirect }) {
      redirect();
      return member.stop();
    },
    errors: DISCONNECTED,
  },
  "member removed": {
    async happen({ member, leader, redirect }) {
      const { closed } = member.running!;
      const { memberId } = member.running!.status();
      redirect();
      await waitFor("the removal", () => leader.cluster.memberRemove(memberId));
      await closed;
    },
    errors: DISCONNECTED,
  },
  "slow reader": {
    async happen(scene) {
      await sleep(VIEW_IDLE_MAX_MS + 5000);
      await compact(scene);
    },
    isSlow: true,
    errors: {
      ...COMPACTED_STREAMS,
      snapshot: /nobody read it for 30 s/u,
      "JSON list": BROKE_OFF,
      "JSON watch": either(BROKE_OFF, COMPACTED),
    },
  },
};
