// Says what a member waits for: once when the wait has lasted a few seconds, and once at its end.

import { BOOTSTRAP_TERM } from "../consensus/group/term-history.ts";
import type { Transport } from "../consensus/transport/transport.ts";
import type { LogFields } from "../platform/logger.ts";
import type { Platform } from "../platform/platform.ts";
import type { Refusal } from "../rpc/refusal.ts";
import { STARTING } from "../rpc/waiting-calls.ts";
import type { MemberConfig } from "../replica/config.ts";
import type { Replica } from "../replica/replica.ts";
import { majorityRecovery } from "../replica/start-error.ts";
import { type MovedUrls, movedUrls } from "./moved-urls.ts";

const CHECK_MS = 1000;
/** An ordinary election or start is over after fewer checks. */
const CHECKS_MIN = 3;
/** A wait is logged again when its cause changes, but an unstable cause must not fill the log. */
const CAUSES_MAX = 5;

/** The parts of a member that know why it does not serve. */
export interface WaitSources {
  readonly config: Pick<
    MemberConfig,
    "listenPeerUrls" | "initialAdvertisePeerUrls" | "initialCluster" | "clusterLayout"
  >;
  readonly host: { readonly isOpen: boolean; readonly replica: Replica };
  readonly transport: Transport;
  readonly dispatcher: { refusals(): readonly Refusal[] };
}

interface Wait {
  readonly message: string;
  readonly fields: LogFields;
  /** The part of the fields whose change is worth another line. */
  readonly cause: string;
}

/** Starts logging the member's waits. Returns a function that stops it. */
export function logWaits(
  { clock, logger }: Pick<Platform, "clock" | "logger">,
  sources: WaitSources,
): () => void {
  const logged = new Map<string, Set<string>>();
  let previous = "";
  let checks = 0;
  let hasServed = false;
  const check = (): void => {
    timer = clock.startTimer(CHECK_MS, check);
    const wait = currentWait(sources);
    checks = wait?.message === previous ? checks + 1 : 1;
    previous = wait?.message ?? "";
    if (wait === null) {
      if (logged.size > 0) logger.log("info", "this member has stopped waiting");
      logged.clear();
      if (hasServed || !sources.host.isOpen) return;
      hasServed = true;
      warnIfAlone(logger, sources);
      warnIfMoved(logger, sources);
    } else if (checks >= CHECKS_MIN) {
      const causes = logged.get(wait.message) ?? new Set();
      if (causes.has(wait.cause) || causes.size === CAUSES_MAX) return;
      logged.set(wait.message, causes.add(wait.cause));
      logger.log("warn", wait.message, wait.fields);
    }
  };
  let timer = clock.startTimer(CHECK_MS, check);
  return () => clock.cancelTimer(timer);
}

/** A member that was restored without its cluster's flags does not wait for the others at all. */
function warnIfAlone(logger: Platform["logger"], { config, host }: WaitSources): void {
  const members = host.replica.membership.list();
  if (members.length !== 1 || config.initialCluster.length < 2) return;
  const listed = config.initialCluster.flatMap(({ peerUrls }) => peerUrls);
  if (members[0]!.peerUrls.some((url) => listed.includes(url))) return;
  logger.log("warn", "this member is a cluster of its own, although --initial-cluster has others", {
    remedy:
      "The data directory decides who the members are. After a restore, stop all members, and " +
      "restore each again with its --name, --initial-advertise-peer-urls and --initial-cluster.",
  });
}

/** A single member serves at any address. But no new member could join it. */
function warnIfMoved(logger: Platform["logger"], { config, host }: WaitSources): void {
  const { membership, start } = host.replica;
  const moved = movedUrls(membership.get(start.memberId), config);
  if (moved === null) return;
  logger.log("warn", "the flags differ from this member's stored peer URL", {
    remedy: `${moved.finding} If the flag is right, run: ${moved.command}`,
  });
}

/** Discovery, joining and repairs come before the replica is open. They log their own waits. */
function currentWait(sources: WaitSources): Wait | null {
  const { host, dispatcher } = sources;
  if (!host.isOpen) return null;
  const { group } = host.replica;
  const refusals = dispatcher.refusals();
  const isExplained = refusals.some((each) => each.explainsNoLeader === true);
  if (group.leader === 0n && !isExplained) return quorumWait(sources);
  // The other reasons are logged as "member refuses requests".
  if (isExplained || !refusals.includes(STARTING)) return null;
  const fields = { "applied-index": group.appliedIndex, "commit-index": group.commitIndex };
  return { message: "waiting to catch up with the leader", fields, cause: "" };
}

function quorumWait({ config, host, transport }: WaitSources): Wait {
  const { membership, start } = host.replica;
  const own = membership.get(start.memberId);
  const members =
    own === undefined ? (start.joining?.members ?? membership.list()) : membership.list();
  const voters = members.filter(({ isLearner }) => !isLearner);
  const unreachable = voters.flatMap(({ id, name, peerUrls }) => {
    const failure = transport.failureOf(id);
    return failure === "" ? [] : [`${name || id.toString(16)} at ${peerUrls.join()}: ${failure}`];
  });
  const needed = Math.floor(voters.length / 2) + 1;
  const reached = voters.length - unreachable.length;
  const ownUrls = members.find(({ id }) => id === start.memberId)?.peerUrls ?? [];
  const remedy =
    schemeRemedy(ownUrls, config) ??
    mismatchRemedy(unreachable, start) ??
    movedRemedy(movedUrls(own, config), config) ??
    (reached < needed
      ? "Start the unreachable members, or correct what keeps this member from connecting to them."
      : `Check that the other members can connect to ${ownUrls.join()}, and read their logs.`);
  const fields = { voters: voters.length, needed, reached, unreachable, remedy };
  return { message: "waiting for a quorum to elect a leader", fields, cause: unreachable.join() };
}

function movedRemedy(moved: MovedUrls | null, config: WaitSources["config"]): string | null {
  if (moved === null) return null;
  return (
    `${moved.finding} Start a majority at its stored addresses. Only if those are gone for good, ` +
    `keep the other members stopped, and ${majorityRecovery(config)}, as the runbook says for a ` +
    `lost quorum. If this member then still has the old URL, run: ${moved.command}`
  );
}

/** The first start fixes the cluster id, so the flags of a later start cannot correct it. */
function mismatchRemedy(unreachable: readonly string[], start: Replica["start"]): string | null {
  if (!unreachable.some((each) => each.includes("cluster ID mismatch"))) return null;
  // A restore ends the log with a snapshot. The first leader raises the term.
  if (start.snapshotTerm === BOOTSTRAP_TERM && start.hardState.term === BOOTSTRAP_TERM) {
    return (
      "This member was restored, but those peers were not restored from the same snapshot, or " +
      "not with the same tool and flags. Restore all members from one file, with the same bump " +
      "and --initial-cluster. To keep a majority that serves instead, move this member's data " +
      "directory aside, and start it with --rejoin."
    );
  }
  return (
    "Members must be created or restored with the same --initial-cluster and token. If this is " +
    "a new member that has never served, run skeinctl member add, move its data directory " +
    "aside, and start it with --initial-cluster-state existing. With a cluster folder, run " +
    "skeinctl member provision instead, and start the folder that it writes."
  );
}

/** Peer URLs come from the data directory, so the flags of a later start cannot correct them. */
function schemeRemedy(stored: readonly string[], config: WaitSources["config"]): string | null {
  const listening = config.listenPeerUrls.map(({ text }) => text);
  // Text: the URLs of members are decoded.
  const schemeOf = (url: string) => url.trim().toLowerCase().split(":")[0];
  if (stored.every((url) => listening.map(schemeOf).includes(schemeOf(url)))) return null;
  return (
    `The data directory has this member's peer URL as ${stored.join()}, but it listens on ` +
    `${listening.join()}. After a restore, restore again with the right scheme in ` +
    "--initial-cluster and --initial-advertise-peer-urls. Otherwise listen as before, " +
    "and run skeinctl member update."
  );
}
