/** Data of the v2 API is refused wherever Skein meets it, and the remedy leads to a write. */
import assert from "node:assert/strict";
import { filesOf, type OldCluster } from "./old-cluster.ts";

/** Commands of etcdctl that make v2 data and delete it, and how Skein names that data. */
export const V2_USES = {
  key: { make: ["set /app/a 1"], named: "key /app", remove: ["rm --recursive /app"] },
  queue: { make: ["mk --in-order /q 1"], named: "key /q", remove: ["rm --recursive /q"] },
  hidden: { make: ["set /_lock 1"], named: "key /_lock", remove: ["rm --recursive /_lock"] },
  users: {
    make: ["user add root:pw", "auth enable"],
    named: "user root",
    remove: ["-u root:pw auth disable", "user remove root", "role remove guest"],
  },
} as const;

type Use = (typeof V2_USES)[keyof typeof V2_USES];

async function v2(old: OldCluster, lines: readonly string[]): Promise<void> {
  for (const line of lines) await old.etcdctl(2, ...line.split(" "));
}

/** The remedy of `v2DataObstacle`, from the point where all members run the old etcd. */
async function followRemedy(old: OldCluster, { remove }: Use): Promise<void> {
  await v2(old, remove);
  await old.dropEntries();
}

/** A single member has v2 data, in its `.snap` file or only in its WAL. */
export async function refuseAtStart(old: OldCluster, use: Use): Promise<void> {
  const [member] = old.members;
  const refusal = new RegExp(`Skein would lose: [^.]*${use.named}`, "u");
  await v2(old, use.make);
  await old.put(6);
  // A listing of the v2 API leaves out hidden keys, and so does the check of etcd 3.6.
  const isHidden = use === V2_USES.hidden;
  const plan = await old.plan(`--data-dir=${member.dataDir}`);
  assert.equal(
    plan.split("\n").filter((line) => refusal.test(line)).length,
    isHidden ? 1 : 2,
    plan,
  );
  await old.stop();
  if (!isHidden) {
    await old.onCopies(async () => {
      old.launch("etcd-3.6", member);
      assert.match(await old.failure(member), /disallowed/u);
    });
  }
  const files = filesOf(member);
  old.launch("skein", member, ["--enable-v2"]);
  assert.match(await old.failure(member), refusal);
  assert.deepEqual(filesOf(member), files);
  await old.start(old.maker);
  await followRemedy(old, use);
  assert.match(await old.plan(`--data-dir=${member.dataDir}`), /Blockers: none/u);
  const expected = await old.view();
  await old.stop();
  await old.start("skein");
  assert.deepEqual(await old.view(), expected);
  // The v2 entries are still in the WAL, and must not reach a new member.
  await old.grow("skein");
  await old.put();
}

/** One of three members runs Skein, and the others serve their v2 store. */
export async function refuseFromPeers(old: OldCluster): Promise<void> {
  const [etcd, , skein] = old.members;
  assert.match(await old.plan(), /--enable-v2 cannot share/u);
  await old.stop([skein]);
  old.launch("skein", skein, ["--enable-v2"]);
  assert.match(await old.failure(skein), /--enable-v2 cannot share/u);

  await old.start("skein", [skein]);
  await old.lead(skein);
  const dropped = await fetch(`http://${etcd.endpoint}/v2/keys/app?value=1`, { method: "PUT" });
  assert.equal(dropped.ok, false);
  assert.match(skein.log, /a write of etcd's v2 API/u);

  await old.lead(etcd);
  await v2(old, V2_USES.key.make);
  assert.match(await old.failure(skein), /entry \d+ of the log has data of etcd's v2 API/u);
  await old.start(old.maker, [skein]);
  assert.equal((await fetch(`http://${skein.endpoint}/v2/keys/app/a`)).status, 200);
  await followRemedy(old, V2_USES.key);
  await old.stop([skein]);
  await old.start("skein", [skein]);
  await old.put();
}

/** A new member gets v2 data in a Raft snapshot. Then the cluster leaves that data behind. */
export async function refuseSnapshot(old: OldCluster): Promise<void> {
  await v2(old, V2_USES.key.make);
  await old.put(6);
  await old.stop();
  await old.start(old.maker);
  const { newcomer } = await old.addLearner("skein");
  assert.match(await old.failure(newcomer), /Raft snapshot has data of etcd's v2 API/u);
  await old.restore(1);
  await old.start("skein");
  await old.put();
}
