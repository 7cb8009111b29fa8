import assert from "node:assert/strict";
import { EtcdLockFailedError, type Election, type Watcher } from "etcd3";
import { type ClientCase, next } from "./scene.ts";

/** TTL in seconds. On a busy machine, a keep-alive may be four seconds late. */
const KEPT_TTL = 6;

/** Cases for leases, locks, elections and watches of npm's etcd3. */
export const ETCD3_LEASE_CASES: readonly ClientCase[] = [
  {
    name: "Namespace.lease, Lease.grant, Lease.put, Lease.revoke, Lease.revoked",
    run: async ({ keys }) => {
      const lease = keys.lease(60);
      assert.notEqual(await lease.grant(), "0");
      await lease.put("a").value("1");
      assert.equal(lease.revoked(), false);
      await lease.revoke();
      assert.equal(lease.revoked(), true);
      assert.equal(await keys.get("a"), null);
    },
  },
  {
    name: "Lease.on, Lease.keepaliveOnce",
    run: async ({ etcd, keys }) => {
      const lease = keys.lease(KEPT_TTL);
      // The first keep-alive comes at once and the next ones every third of the TTL, so the fifth
      // comes after the lease would have ended.
      for (let i = 0; i < 5; i++) await next(lease, "keepaliveSucceeded");
      assert.equal((await lease.keepaliveOnce()).TTL, String(KEPT_TTL));
      const lost = next(lease, "lost");
      await etcd.leaseClient.leaseRevoke({ ID: await lease.grant() });
      await lost;
      assert.equal(lease.revoked(), true);
    },
  },
  {
    name: "Lease.release",
    run: async ({ keys }) => {
      const watcher = await keys.watch().key("a").create();
      const lease = keys.lease(KEPT_TTL);
      await lease.put("a").value("1");
      lease.release();
      await next(watcher, "delete");
      await watcher.cancel();
    },
  },
  {
    name:
      "Namespace.lock, Lock.ttl, Lock.options, Lock.acquire, Lock.leaseId, Lock.release, " +
      "Lock.do",
    run: async ({ keys }) => {
      const lock = keys.lock("a").ttl(60).options({});
      await lock.acquire();
      assert.equal((await keys.get("a").exec()).kvs[0]?.lease, await lock.leaseId());
      await assert.rejects(keys.lock("a").acquire(), EtcdLockFailedError);
      await lock.release();
      assert.equal(await keys.lock("a").do(() => "inside"), "inside");
    },
  },
  {
    name: "Namespace.election, Election.campaign, Campaign.wait, Campaign.resign, Campaign.on",
    run: async ({ keys }) => {
      const election = keys.election("boss");
      const one = await election.campaign("one").wait();
      const two = election.campaign("two");
      const elected = two.wait();
      await next(two, "_isWaiting");
      assert.equal(await election.leader(), "one");
      await one.resign();
      await elected;
      assert.equal(await election.leader(), "two");
      await two.resign();
    },
  },
  {
    name:
      "Election.leader, Election.observe, Campaign.proclaim, Campaign.getCampaignKey, " +
      "ElectionObserver.leader, ElectionObserver.on, ElectionObserver.cancel",
    run: async ({ etcd, keys }) => {
      const election: Election = keys.election("boss");
      const campaign = await election.campaign("one").wait();
      assert.equal(await etcd.get(await campaign.getCampaignKey()), "one");
      const observer = await election.observe();
      assert.equal(observer.leader(), "one");
      const changed = next(observer, "change");
      await campaign.proclaim("two");
      assert.equal(await changed, "two");
      await observer.cancel();
      await campaign.resign();
    },
  },
  {
    name:
      "Namespace.watch, WatchBuilder.key, WatchBuilder.create, WatchBuilder.watcher, " +
      "WatchBuilder.withPreviousKV, Watcher.on, Watcher.cancel, Watcher.lastRevision",
    run: async ({ keys }) => {
      const watcher = await keys.watch().key("a").withPreviousKV().create();
      const seen = events(watcher, 3);
      await keys.put("a").value("1");
      await keys.put("a").value("2");
      await keys.delete().key("a");
      assert.deepEqual(await seen, ["put a=1", "put a=2 was 1", "delete a= was 2"]);
      assert.ok(Number(watcher.lastRevision()) > 0);
      await watcher.cancel();
    },
  },
  {
    name:
      "WatchBuilder.prefix, WatchBuilder.inRange, WatchBuilder.only, WatchBuilder.ignore, " +
      "WatchBuilder.startRevision",
    run: async ({ keys }) => {
      const { header } = await keys.put("a/1").value("1");
      await keys.put("b").value("1");
      await keys.delete().prefix("a/");
      const from = (): ReturnType<typeof keys.watch> => keys.watch().startRevision(header.revision);
      const watchers = [
        from().prefix("a/").watcher(),
        from().inRange({ start: "a", end: "b" }).only("delete").watcher(),
        from().inRange({ start: "a", end: "c" }).ignore("put").watcher(),
      ];
      const seen = await Promise.all([
        events(watchers[0]!, 2),
        events(watchers[1]!, 1),
        events(watchers[2]!, 2),
      ]);
      assert.deepEqual(seen, [
        ["put a/1=1", "delete a/1="],
        ["delete a/1="],
        ["put a/1=1", "put b=1"],
      ]);
      await Promise.all(watchers.map((watcher) => watcher.cancel()));
    },
  },
];

/**
 * Waits for the next `count` changes that a watcher reports and returns each as text, such as `put
 * a=2 was 1`.
 */
function events(watcher: Watcher, count: number): Promise<string[]> {
  const seen: string[] = [];
  const { promise, resolve, reject } = Promise.withResolvers<string[]>();
  watcher.on("error", reject);
  watcher.on("data", ({ events: changes }) => {
    for (const { type, kv, prev_kv: earlier } of changes) {
      const was = earlier ? ` was ${earlier.value.toString()}` : "";
      seen.push(`${String(type).toLowerCase()} ${kv.key.toString()}=${kv.value.toString()}${was}`);
    }
    if (seen.length >= count) resolve(seen);
  });
  return promise;
}
