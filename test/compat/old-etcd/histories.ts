/** Histories of membership changes, whose directories Skein must read as their own etcd does. */
import assert from "node:assert/strict";
import { globSync, readFileSync, rmSync } from "node:fs";
import type { Prng } from "../../../src/base/prng.ts";
import { waitFor } from "../../until.ts";
import type { OldCluster } from "./old-cluster.ts";

const MEMBERS_MAX = 3;
const RANDOM_STEPS = 6;

const STEPS = {
  put: (old: OldCluster) => old.put(6),
  promote: async (old: OldCluster) => {
    if (old.members.length < MEMBERS_MAX) await old.grow();
  },
  remove: async (old: OldCluster) => {
    if (old.members.length === 1) return;
    await old.lead(old.members[0]);
    const member = old.members.pop()!;
    const id = await old.idOf(member);
    await old.call(({ cluster }) => cluster.memberRemove(id));
    await old.processes.end(member, "SIGKILL");
  },
  /** Moves a member to another name of its address. */
  update: async (old: OldCluster) => {
    const member = old.members.at(-1)!;
    const id = await old.idOf(member);
    const known = (await old.view()).members.find((each) => each.id === id)!.peerURLs;
    const { peerUrl } = member;
    const url = known[0] === peerUrl ? peerUrl.replace("127.0.0.1", "localhost") : peerUrl;
    await old.call(({ cluster }) => cluster.memberUpdate(id, [url]));
  },
  /** Leaves entries in the log that were refused when they were applied. */
  refused: (old: OldCluster) =>
    old.call(async ({ cluster }) => {
      // A member's id is a hash of its URL and the present second, and a removed id is refused.
      const host = `127.0.1.${old.nextSerial()}`;
      const add = (port: number) =>
        cluster.memberAdd([`http://${host}:${port}`], { isLearner: true });
      const { member } = await add(1);
      await assert.rejects(add(1), /already exist/u);
      await assert.rejects(add(2), /too many learner/u);
      await cluster.memberRemove(member!.id);
    }),
  restore: async (old: OldCluster) => {
    await old.restore(Math.max(1, old.members.length - 1));
    await old.start(old.maker);
  },
  force: async (old: OldCluster) => {
    await old.stop();
    old.members = old.members.slice(0, 1);
    await old.start(old.maker, old.members, ["--force-new-cluster"]);
  },
} as const;

export type Step = keyof typeof STEPS;

export function randomSteps(random: Prng): Step[] {
  const names = [...Object.keys(STEPS), "promote"] as Step[];
  return [
    "promote",
    ...Array.from({ length: RANDOM_STEPS }, () => names[random.below(names.length)]),
  ];
}

/** etcd's own way up leads through the last 3.5, which repairs the database for 3.6. */
async function passThroughLast35(old: OldCluster): Promise<void> {
  await old.start("etcd-3.5");
  for (const { endpoint } of old.members) {
    const version = async () => (await fetch(`http://${endpoint}/version`)).text();
    await waitFor("version 3.5", async () => (await version()).includes('"3.5.0"'));
  }
  await old.stop();
}

/** Runs `steps` on the old etcd. Then all members move to Skein, and back. */
export async function moveAfter(
  old: OldCluster,
  steps: readonly Step[],
  signal: "SIGTERM" | "SIGKILL",
): Promise<void> {
  await old.put();
  for (const step of steps) await STEPS[step](old);
  let expected = await old.view();
  const compare = async (who: string): Promise<void> => {
    for (const member of old.members) assert.deepEqual(await old.view(member), expected, who);
  };
  await compare(old.maker);
  await old.stop(old.members, signal);
  await old.onCopies(async () => {
    // etcd 3.4 stores its consistent index only with a key. The last 3.5 applies the membership
    // changes after that index again, and meanwhile records later members as removed. etcd 3.6
    // would believe that.
    await old.start(old.maker);
    await waitFor("put", () => old.call(({ kv }) => kv.put("not compared", "")));
    await compare(old.maker);
    await old.stop();
    await passThroughLast35(old);
    await old.start("etcd-3.6");
    await compare("etcd 3.6");
  });
  if (old.maker !== "etcd-3.5") {
    await old.onCopies(async () => {
      await passThroughLast35(old);
      await old.start("skein");
      await compare("Skein, after the last 3.5");
    });
  }
  await old.start("skein");
  await compare("Skein");
  await old.put();
  expected = await old.view();
  // This start reads the members from the database that Skein has corrected.
  await old.stop([old.members[0]]);
  await old.start("skein", [old.members[0]]);
  await compare("Skein, restarted");
  await old.stop();
  await old.start(old.maker);
  await compare("the way back");
  await old.put();
}

/** Skein is the first server on a directory that etcdctl 3.4 has restored. */
export async function startRestored(old: OldCluster): Promise<void> {
  await old.put();
  const { kvs } = await old.view();
  // The second snapshot is Skein's own, with storage version 3.7.
  for (let round = 0; round < 2; round += 1) {
    await old.restore(1);
    await old.start("skein", old.members, ["--max-cluster-version=3.7"]);
    const found = await old.view();
    assert.deepEqual(found.kvs, kvs);
    assert.deepEqual(
      found.members.map(({ name }) => name),
      ["m0"],
    );
    await waitFor("version 3.7", () =>
      old.call(async ({ maintenance }) => (await maintenance.status()).storageVersion === "3.7.0"),
    );
  }
}

/** A new Skein member gets a Raft snapshot from the old etcd, with that etcd's wrong rows. */
export async function joinBySnapshot(old: OldCluster): Promise<void> {
  await old.grow();
  await old.put(6);
  // After a restart, etcd has no entries from before its last snapshot.
  await old.stop();
  await old.start(old.maker);
  await old.grow("skein");
  assert.deepEqual(await old.view(old.members.at(-1)), await old.view());
}

/** Skein does not start beside etcd 3.4, which goes on. The remedy is to move all at once. */
export async function besideEtcd34(old: OldCluster): Promise<void> {
  await old.etcdctl(3, "user", "add", "ann:secret");
  await old.put();
  await old.grow();
  const last = old.members.at(-1)!;
  await old.stop([last]);
  old.launch("skein", last);
  assert.match(await old.failure(last), /runs etcd 3\.4.*Stop all members/u);
  await old.put();
  await old.stop();
  await old.start("skein");
  // The newcomer could not apply the entry with the password.
  await old.grow("skein");
  assert.match(await old.plan(), /Back to etcd:.*all of .* etcd 3\.4.*twice/su);
  await old.stop();
  await old.start(old.maker);
  await old.dropEntries();
  await old.grow();
  await old.put();
}

/** etcd 3.4 ignores the record that keeps later versions off a directory with a feature. */
export async function keepOutEtcd34(old: OldCluster): Promise<void> {
  const [member] = old.members;
  await old.stop();
  rmSync(member.dataDir, { recursive: true });
  await old.start("skein");
  await waitFor("the feature", () => old.call((each) => each.settings.featureEnable("federation")));
  const snapshots = (): string[] => globSync(`${member.dataDir}/member/snap/*.snap`);
  const hasVersion = (file: string): boolean => /"3\.[5-9]\.0"/u.test(readFileSync(file, "utf8"));
  await waitFor("a log snapshot with the version", async () => snapshots().some(hasVersion));
  await old.put();
  await old.stop();
  old.launch("etcd-3.4", member);
  assert.match(await old.failure(member), /invalid downgrade|cannot be downgraded/u);
  await old.start("skein");
}
