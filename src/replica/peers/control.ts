import { RETRY_MS } from "../../platform/sched/retry.ts";
import { memberId } from "../../state/membership/identity.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Group } from "../../consensus/group/group.ts";
import { sendRequest, type PeerResponse } from "../../consensus/transport/http-client.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { Platform } from "../../platform/platform.ts";
import type { ClusterControl } from "../../service/cluster/cluster-control.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { readMemberList } from "../bootstrap/member-list.ts";

export interface ControlOptions {
  readonly platform: Platform;
  readonly isStrict: boolean;
  readonly learnersMax: number;
  readonly learnerReads: boolean;
  readonly group: () => Group;
  readonly transport: Transport;
  /** Peer URLs of the leader; empty while there is none. */
  readonly leaderUrls: () => readonly string[];
  /** Lets the leader refuse a member with another history. */
  readonly historyFields: () => readonly HeadField[];
  readonly timeoutMs: number;
  readonly leaderPriorityOf: (id: bigint) => number;
  readonly recentDelayMs: () => number | null;
  readonly isBackingOff: () => boolean;
  /** Called before each transfer of leadership to member `to`. */
  readonly onTransfer: (to: bigint) => void;
}

type PromoteDone = Parameters<ClusterControl["promoteRemotely"]>[2];

/**
 * Connects changes of membership and leadership to the Raft group, the transport and the other
 * members.
 */
export function newControl(options: ControlOptions): ClusterControl {
  const { platform, isStrict, learnersMax, learnerReads, group, transport } = options;
  return {
    isStrict,
    learnersMax,
    learnerReads,
    secondLearnerRefused: () => {
      platform.logger.log("warn", "refused a second learner, which etcd 3.5 cannot replay", {
        remedy:
          "Add one learner at a time. Or restart all members with --max-cluster-version=3.6, " +
          "after which the cluster cannot return to etcd 3.5.",
      });
    },
    newMemberId: (urls) => {
      const seconds = Math.floor(platform.clock.wallMs() / 1000);
      return memberId(platform.crypto, urls, String(seconds));
    },
    proposeChange: (change) => group().proposeConfChange(change),
    afterCore: (index, done) => group().afterCore(index, done),
    matchOf: (id) => group().matchOf(id),
    transferLeadership: (to) => {
      options.onTransfer(to);
      group().transferLeadership(to);
    },
    leaderPriorityOf: options.leaderPriorityOf,
    recentDelayMs: options.recentDelayMs,
    isBackingOff: options.isBackingOff,
    activeSinceMs: (id) => transport.activeSinceMs(id),
    promoteRemotely: (id, token, done) => promoteRemotely(options, id, token, done),
  };
}

/** Forwards a learner promotion to the leader, and retries until the timeout. */
function promoteRemotely(
  options: ControlOptions,
  id: bigint,
  token: string | undefined,
  done: PromoteDone,
): void {
  const { platform, leaderUrls, timeoutMs } = options;
  const { clock } = platform;
  const endMs = clock.monotonicMs() + timeoutMs;
  const login = token === undefined ? [] : [["Authorization", token] as const];
  let tries = 0;
  const attempt = (): void => {
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs <= 0) {
      done("timeout");
      return;
    }
    const urls = leaderUrls();
    const url = urls[tries % Math.max(urls.length, 1)];
    tries += 1;
    if (url === undefined) {
      clock.startTimer(RETRY_MS.request, attempt);
      return;
    }
    const path = `/members/promote/${id}`;
    const fields = [...login, ...options.historyFields()];
    sendRequest(platform, { url, method: "POST", path, fields, timeoutMs: leftMs }, (answer) => {
      const result = answer === null ? null : resultOf(answer);
      if (result === null) clock.startTimer(RETRY_MS.request, attempt);
      else done(result);
    });
  };
  attempt();
}

/** Returns null if the request should be retried. */
function resultOf({
  status,
  body,
}: PeerResponse): readonly ClusterMember[] | PromoteRefusal | null {
  const text = new TextDecoder().decode(body);
  if (status === 200) return readMemberList(text);
  if (status === 404) return "memberNotFound";
  if (status === 408) return "appliedTimeout";
  if (status !== 412) return null;
  return text.includes("in sync with leader") ? "learnerNotReady" : "memberNotLearner";
}

type PromoteRefusal = "memberNotFound" | "appliedTimeout" | "learnerNotReady" | "memberNotLearner";
