/**
 * How an operator frees a volume without deleting anything. Process 1 of the container moves the
 * files, because only it knows that no member is using them.
 */
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { isMissingFromCluster } from "./membership.mts";
import { commandIn, isVoterPod, log, POD, pods, restoredAmong } from "./pod.mts";
import { hasMember, hasRestored, isDataDir, listOf, moveAside, occupants } from "./volume.mts";
import { requireAccess, VOLUME, whyUnreadable } from "./volume.mts";

const REQUEST_FILE = "tmp/set-aside";
const ANSWER_FILE = "tmp/set-aside-answer";
/** Tells process 1 of a request. Node keeps SIGUSR1 for its debugger. */
export const REQUEST_SIGNAL = "SIGUSR2";
/** Far more than a member needs to stop, unless its disk hangs. */
const ANSWER_TIMEOUT_MS = 120_000;
const POLL_MS = 500;

/** @throws Error that names the files on a volume without a member, and says how to go on. */
export function requireNoUnknownFiles(): void {
  const names = occupants();
  if (names.length === 0) return;
  const files = names.map((name) => `${VOLUME}/${name}`);
  const [unreadable] = files.flatMap((file) => whyUnreadable(file) ?? []);
  if (unreadable !== undefined) throw new Error(unreadable);
  const found = [VOLUME, ...files].find(isDataDir);
  const takeOver =
    found === undefined
      ? ""
      : `${found} is a data directory of etcd. To take it over, run this in each pod that has ` +
        `one, and follow what it prints: ${commandIn(POD, `snapshot ${found}`)}\n`;
  throw new Error(
    `the volume at ${VOLUME}/ has files that the chart does not know: ${listOf(names)}. ` +
      `Check that the right volume is mounted.\n${takeOver}` +
      `To move the files aside and go on without them, run: ${commandIn(POD, "set-aside")}`,
  );
}

/** A member gives way only to a restore that has succeeded, or to a cluster that lacks it. */
async function requireRestored(): Promise<void> {
  const first = pods()[0]!;
  if (POD === first ? hasRestored() : (await restoredAmong([first])).length > 0) return;
  throw new Error(
    `this pod keeps its member, because no restored cluster waits in ${first}. ` +
      `Run \`restore\` and then \`set-aside\` in ${first} first`,
  );
}

/** The command `set-aside`. It stops the pod's member, if one runs. @throws Error */
export async function requestSetAside(): Promise<void> {
  requireAccess();
  if (occupants().length === 0) return log("this volume has nothing to set aside");
  if (hasMember() && !(isVoterPod(POD) && (await isMissingFromCluster()))) await requireRestored();
  rmSync(ANSWER_FILE, { force: true });
  writeFileSync(REQUEST_FILE, "");
  const deadline = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
  while (!existsSync(ANSWER_FILE) && !deadline.aborted) {
    // Process 1 ignores the signal while it has no handler.
    if (existsSync(REQUEST_FILE)) process.kill(1, REQUEST_SIGNAL);
    await sleep(POLL_MS);
  }
  rmSync(REQUEST_FILE, { force: true });
  if (!existsSync(ANSWER_FILE)) throw new Error("the member has not stopped; see the pod's log");
  const answer = JSON.parse(readFileSync(ANSWER_FILE, "utf8")) as Answer;
  if (!answer.isDone) throw new Error(answer.message);
  log(answer.message);
}

interface Answer {
  readonly isDone: boolean;
  readonly message: string;
}

function moveOccupants(): Answer {
  try {
    const names = occupants();
    const aside = moveAside(names);
    const undo = `Until the pod starts a new member, \`mv ${aside}/* ${VOLUME}/\` takes that back`;
    return { isDone: true, message: `moved ${listOf(names)} to ${aside}. ${undo}` };
  } catch (error) {
    return { isDone: false, message: `cannot set the files aside: ${(error as Error).message}` };
  }
}

/** Carries out the request, if there is one. Only process 1 calls it, while no member runs. */
export function answerSetAside(): void {
  if (!existsSync(REQUEST_FILE)) return;
  const answer = moveOccupants();
  log(answer.message);
  writeFileSync(REQUEST_FILE, JSON.stringify(answer));
  renameSync(REQUEST_FILE, ANSWER_FILE);
}
