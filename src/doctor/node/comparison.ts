// The comparison's way to the members through the client library.

import { setTimeout as sleep } from "node:timers/promises";
import { type Client, EtcdError, type ResponseHeader } from "../../client/index.ts";
import { membersToHash } from "../compare/hash-plan.ts";
import { compareHashes, type Hashes, type HashSource } from "../compare/hashes.ts";
import type { Reading, StatusSource } from "../compare/revisions.ts";
import { type ExaminedMember, type Facts, revisionOf } from "../facts.ts";

/** A member has just answered. If it stops now, the findings must not wait much longer. */
const STATUS_TIMEOUT_MS = 1000;
/** The least time for a hash that the user has asked for: a large file may have to be read. */
const REQUESTED_TIMEOUT_MS = 300_000;

/** Reads the status of these members. `timeoutMs` is for each request. */
export function statusSource(
  members: readonly { readonly id: bigint; readonly client: Pick<Client, "maintenance"> }[],
  options: { readonly timeoutMs: number; readonly pauseMs: number },
): StatusSource {
  const timeoutMs = Math.min(options.timeoutMs, STATUS_TIMEOUT_MS);
  return {
    async read() {
      const readings = new Map<string, Reading>();
      const readOne = async ({ id, client }: (typeof members)[number]): Promise<void> => {
        const status = await client.maintenance.status({ timeoutMs }).catch(nullIfFailed);
        // A load balancer can lead to another member each time.
        if (status?.header.memberId !== id) return;
        readings.set(id.toString(16), {
          revision: status.header.revision,
          commitIndex: status.raftIndex,
          appliedIndex: status.raftAppliedIndex,
          errors: status.errors,
        });
      };
      await Promise.all(members.map(readOne));
      return readings;
    },
    nowMs: () => performance.now(),
    pause: () => sleep(options.pauseMs),
  };
}

function nullIfFailed(error: unknown): null {
  if (error instanceof EtcdError) return null;
  throw error;
}

/** How to take hashes. */
export interface HashOptions {
  /** Returns a new client of one member, which sends no call twice. */
  readonly connect: (endpoint: string) => Client;
  readonly timeoutMs: number;
  /** The user wants them also from a large or troubled cluster. */
  readonly isRequested: boolean;
}

/** The hashes of the members, or why there are none. */
export async function takeHashes(facts: Facts, options: HashOptions): Promise<Hashes | string> {
  const members = membersToHash(facts, options.isRequested);
  if (typeof members === "string") return members;
  const timeoutMs = Math.max(options.timeoutMs, options.isRequested ? REQUESTED_TIMEOUT_MS : 0);
  const clients = members.map(({ endpoint }) => options.connect(endpoint));
  try {
    const sources = members.map((member, at) =>
      hashSource(member, clients[at]!, { callMs: options.timeoutMs, hashMs: timeoutMs }),
    );
    return await compareHashes(sources, revisionOf(facts));
  } finally {
    for (const client of clients) client.close();
  }
}

function hashSource(
  { id, name }: ExaminedMember,
  { maintenance, kv }: Client,
  timeouts: { readonly callMs: number; readonly hashMs: number },
): HashSource {
  const answer = async <T extends { header: ResponseHeader }>(call: Promise<T>): Promise<T> => {
    const result = await call.catch((error: unknown) => {
      throw error instanceof EtcdError ? new Error(error.grpcMessage, { cause: error }) : error;
    });
    if (result.header.memberId.toString(16) !== id) throw new Error("another member has answered");
    return result;
  };
  return {
    id,
    name,
    async revision() {
      return (await answer(maintenance.status({ timeoutMs: timeouts.callMs }))).header.revision;
    },
    async hash(wanted) {
      const call = maintenance.hashKv({ revision: wanted, timeoutMs: timeouts.hashMs });
      const { hash, hashRevision, compactRevision, header } = await answer(call);
      // Before 3.6, etcd has no such field. Its header has the revision from when the hash began.
      return { hash, compactRevision, revision: hashRevision || wanted || header.revision };
    },
    async hasKeys(revision) {
      const request = { prefix: true, countOnly: true, serializable: true, revision };
      return (await answer(kv.range("", { ...request, timeoutMs: timeouts.callMs }))).count > 0;
    },
  };
}
