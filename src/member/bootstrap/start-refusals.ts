// The errors of `judgeStart`. Each remedy names the action that lifts its refusal.

import type { MemberConfig } from "../../replica/config.ts";
import { markPath } from "../../storage/marks.ts";
import { MissingDataError, OLDER_DATA_REMEDY, StartError } from "../../replica/start-error.ts";
import type { Testimony } from "./witnesses.ts";

type Place = Pick<MemberConfig, "dataDir">;

/** For a member without a log, whose peers remember it or did so at an earlier start. */
export function dataMissing({ dataDir }: Place, testimony: Testimony): StartError {
  const message =
    testimony.kind === "objection"
      ? `member ${testimony.memberId.toString(16)} has already been bootstrapped`
      : `this member has no data, but a cluster has already been bootstrapped${silent(testimony)}`;
  return new MissingDataError(
    message,
    "To form an empty cluster instead, stop the old members for good, and delete the file " +
      markPath(dataDir, "data-missing"),
  );
}

/** For a restored member whose old cluster runs, or did so at an earlier start. */
export function restoreRefused({ dataDir }: Place, testimony: Testimony): StartError {
  const restored = `member ${testimony.memberId.toString(16)} was restored from a snapshot`;
  const message =
    testimony.kind === "objection"
      ? `${restored}, but other members still run the cluster that it belonged to`
      : `${restored}, but its old cluster was running at an earlier start${silent(testimony)}`;
  return new StartError(
    message,
    `${OLDER_DATA_REMEDY} It starts once the other members were restored too. If they are ` +
      `stopped for good, delete the file ${markPath(dataDir, "restore-refused")}`,
  );
}

function silent({ witnesses }: Testimony): string {
  return `: the peers at ${witnesses.flat().join(", ")} have shown that, and do not answer now`;
}

/** `testimony` is null if the refusal rests on an earlier one. */
export function forceRefused({ dataDir }: Place, testimony: Testimony | null): StartError {
  const reason =
    testimony === null
      ? "the other members had a quorum at an earlier start"
      : `the member at ${testimony.witnesses.flat().join()} has a quorum`;
  return new StartError(
    `--force-new-cluster is refused, because ${reason}`,
    "The member's data is as it was. To let it take part in that cluster, start it without the " +
      "flag. If this is a copy, give it an --initial-advertise-peer-urls of its own. To give up " +
      "that cluster and the writes that this member lacks, stop the other members first. In " +
      `both of these cases, also delete the file ${markPath(dataDir, "force-refused")}`,
  );
}

/** For a flag that was left set after it had acted. */
export function forcedBefore({ dataDir }: Place): StartError {
  return new StartError(
    "--force-new-cluster is refused, because this member has already started with it, and its " +
      "cluster now has other voters",
    "The member's data is as it was. Remove the flag, and start it again. To force a new " +
      "cluster once more, and give up the writes that this member lacks, stop the other " +
      `members and delete the file ${markPath(dataDir, "forced")}`,
  );
}
