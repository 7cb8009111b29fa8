import type { Platform } from "../platform/platform.ts";
import { proposalTimeoutMs } from "../service/propose/proposer.ts";
import type { MemberConfig } from "../replica/config.ts";
import { Marks } from "../storage/marks.ts";
import { collectHashes, provesCommonPast } from "../replica/repair/member-hashes.ts";
import type { Replica } from "../replica/replica.ts";
import { DamageError, StartError } from "../replica/start-error.ts";
import { requestHashes } from "../replica/corruption/peer-hashes.ts";
import { differs } from "../replica/corruption/verdicts.ts";

/**
 * Compares this member's key hash with its peers' (etcd's gate InitialCorruptCheck). `done` gets an
 * error only if a reachable peer has a different hash; with `--self-repair`, if most members do.
 */
export function checkBeforeServing(
  platform: Platform,
  { electionTimeoutMs, selfRepair, dataDir }: MemberConfig,
  { start, membership, service, history }: Replica,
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
    if (own === "damaged") {
      // A single member has no peer whose hash it could have compared.
      if (membership.list().length === 1) return done(null);
      const remedy =
        "Start it again when the other members are a healthy majority. To let it serve its " +
        "intact keys meanwhile, start it with --self-repair=false and " +
        "--feature-gates InitialCorruptCheck=false.";
      done(new DamageError("database", "a page of the database is damaged", remedy));
      return;
    }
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
      const message = `${memberId.toString(16)} found data inconsistency with peers`;
      const remedy =
        `Its keys differ from those of ${ids}: find the bad one (skeinctl endpoint hashkv), ` +
        "remove that member, and add it again with a new directory.";
      const mayBeIntact = new Marks(platform.disk, dataDir).has("own-writes");
      if (selfRepair !== "on") done(new StartError(message, remedy));
      // Self-repair needs a majority against this member. Another member that differs finds out.
      else if (differing.length * 2 <= membership.list().length) done(null);
      else {
        const members = differing.map(({ id }) => membership.get(id)!);
        const query = { clusterId, revision: -1, timeoutMs };
        collectHashes(platform, members, query, (answers, isComplete) => {
          if (!isComplete) return;
          if (mayBeIntact || !provesCommonPast(history, answers))
            done(new StartError(message, remedy));
          else done(new DamageError("database", message, remedy));
        });
      }
    });
  });
}
