/** `npm run bench -- replace`: an empty member takes the place of one of three large members. */
import { setTimeout as sleep } from "node:timers/promises";
import { requireSameState, untilCaughtUp } from "../cluster/catch-up.ts";
import { addMember, removeFollower, startCluster } from "../cluster/members.ts";
import { startLoad } from "../loader.ts";
import type { LargeBenchmark, LargeRun } from "./run.ts";

const MEMBERS = 3;
const PUTS = {
  workload: "put",
  keys: 10_000,
  rate: 200,
  warmup: 0,
  verify: 0,
  "timeout-ms": 60_000,
};

/** Records the latency of small puts during `work`. */
async function recordPuts(run: LargeRun, addr: string, when: string, work: () => Promise<void>) {
  const puts = startLoad({ addr, seconds: run.options.stepSecondsMax, ...PUTS });
  const [result] = await Promise.all([
    puts.result,
    work().finally(() => puts.child.kill("SIGUSR1")),
  ]);
  run.record(`put p99 ${when}, ms`, result.p99_us / 1000);
  run.record(`slowest put ${when}, ms`, result.max_us / 1000);
  const failures = Object.values(result.errors).reduce((sum, count) => sum + count, 0);
  run.record(`failed puts ${when}`, failures);
}

async function replace(run: LargeRun): Promise<void> {
  const cluster = await startCluster(run.server, MEMBERS);
  for (const member of cluster.members) run.supervise(member);
  const leader = cluster.address.split(",")[0]!;
  run.record("create, s", (await run.drive(leader, "put")).seconds);
  run.record("database, GB", (await run.drive(leader, "status")).dbSize / 1e9);
  await recordPuts(run, leader, "before", () => sleep(run.options.baselineSeconds * 1000));

  run.release(cluster.members.find(({ pid }) => pid === cluster.pids.at(-1))!);
  try {
    const newcomer = await addMember(run.server, await removeFollower(cluster));
    run.supervise(newcomer);
    await recordPuts(run, leader, "meanwhile", async () => {
      const startMs = performance.now();
      await untilCaughtUp(newcomer, leader);
      // The Raft snapshot is installed. Now wait for the entries written since.
      await untilCaughtUp(newcomer, leader);
      run.record("the new member catches up, s", (performance.now() - startMs) / 1000);
    });
    await requireSameState(newcomer, leader);
    run.record("its hash equals the leader's", "yes");
  } finally {
    // The follower is still running if its removal has failed.
    for (const member of cluster.members) if (member.alive()) run.supervise(member);
  }
}

/** The replacement of one of three members with 5 GB. */
export const REPLACEMENT: LargeBenchmark = {
  title: "Replacing a member",
  keys: 50_000,
  about: `Three members store values of 100 KB. One follower is stopped and removed, and an empty
member is added, while ${PUTS.rate} small puts a second go to the leader. All members share the
machine's cores and its disk.`,
  async measure(run) {
    await run.step("replacement", () => replace(run));
  },
};
