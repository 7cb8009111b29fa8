import type { Platform } from "../../platform/platform.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../replica.ts";
import { StartError } from "../start-error.ts";
import { requestHashes } from "./peer-hashes.ts";
import { differs } from "./verdicts.ts";

/**
 * Compares this member's key hash with its peers' (etcd's gate InitialCorruptCheck). `done` gets an
 * error only if a reachable peer has a different hash.
 */
export function checkBeforeServing(
  platform: Platform,
  { electionTimeoutMs }: MemberConfig,
  { start, membership, service }: Replica,
  done: (error: StartError | null) => void,
): void {
  if (start.isNew) {
    done(null);
    return;
  }
  const { memberId, clusterId } = start;
  const timeoutMs = proposalTimeoutMs(electionTimeoutMs);
  const requester = { platform, memberId, clusterId, membership, timeoutMs };
  service.hashes.at(0, (own) => {
    if (typeof own === "string") {
      const name = memberId.toString(16);
      done(new StartError(`${name} failed to fetch hash (${own})`, "Start it again."));
      return;
    }
    requestHashes(requester, own.hashRevision, (peers) => {
      const differing = peers.filter(({ answer }) => answer !== null && differs(own, answer));
      if (differing.length === 0) {
        done(null);
        return;
      }
      const ids = differing.map(({ id }) => id.toString(16)).join(", ");
      done(
        new StartError(
          `${memberId.toString(16)} found data inconsistency with peers`,
          `Its keys differ from those of ${ids}: find the bad one (skeinctl endpoint hashkv), ` +
            "remove that member, and add it again with an empty directory.",
        ),
      );
    });
  });
}
