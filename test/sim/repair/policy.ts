// Crosses the place of a flipped bit, the work that finds it, and the state of the cluster. Each
// case follows the remedy until a write succeeds. In some cases the cluster first lives with the
// damage for a while. See docs/design/damage.md#damaged-pages.

import assert from "node:assert/strict";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { probe } from "../probe.ts";
import type { Outcome } from "../sim-member.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { contentOf, DATABASE } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { flipBranch, flipValue } from "./damage.ts";
import { writesThatRead } from "./needy-writes.ts";
import { OUTLINED_PAGES_MIN } from "../../../src/replica/storage/index-file.ts";
import { Remedies } from "./remedies.ts";
import { explainStartFailure } from "../../../src/cli/server/start-failure.ts";
import { encodeLeaderRequestToBytes } from "../../../src/proto/gen/v3electionpb.ts";

/** The sizes give a value a leaf of its own, a long leaf with others, and a page with others. */
const PLACES = {
  "an old large value": { bytes: 200_000, isCurrent: false },
  "a current large value": { bytes: 200_000, isCurrent: true },
  "an old medium value": { bytes: 5000, isCurrent: false },
  "a current medium value": { bytes: 5000, isCurrent: true },
  "an old small value": { bytes: 900, isCurrent: false },
  "a current small value": { bytes: 900, isCurrent: true },
  "a branch page": { bytes: 900, isCurrent: true },
} as const;
const FINDERS = [
  "a get",
  "a list",
  "a transaction",
  "a watch",
  "an election",
  "a backup",
  "a start",
  "HashKV",
  "Hash",
  "a snapshot",
  "a compaction",
  "a defragmentation",
  "the scrubber",
  "a Raft snapshot",
] as const;
const STATES = {
  "a single member": { voters: 1, away: 0, damaged: 1 },
  "two members": { voters: 2, away: 0, damaged: 1 },
  "three members": { voters: 3, away: 0, damaged: 1 },
  "three members, one down": { voters: 3, away: 1, damaged: 1 },
  "three members, two damaged": { voters: 3, away: 0, damaged: 2 },
  "five members, two damaged": { voters: 5, away: 0, damaged: 2 },
  "five members, one down": { voters: 5, away: 1, damaged: 1 },
  "five members, one frozen": { voters: 5, away: 1, damaged: 1 },
  "five members, two down": { voters: 5, away: 2, damaged: 1 },
  "five members, one down, two damaged": { voters: 5, away: 1, damaged: 2 },
} as const;
/** What happens after the damage was found, and before an operator acts. */
const SEQUELS = ["writes past the quota", "writes that read the key", "restarts"] as const;

/** One combination. The damaged member is the leader, unless `isFollower` is set. */
export interface PolicyCase {
  readonly place: keyof typeof PLACES;
  readonly finder: (typeof FINDERS)[number];
  readonly state: keyof typeof STATES;
  readonly sequel?: (typeof SEQUELS)[number];
  readonly isFollower?: boolean;
}

/** The key is also that of the leader of an election. */
const ELECTION = "victim";
const KEY = `${ELECTION}/1`;
const MARKER = "damaged-here";
/** The values before and after the damaged one. They keep later writes away from its page. */
const NEIGHBOURS = 4;
const REVISION = NEIGHBOURS + 2;
/** More leaves than one branch page has children, so that writes do not pass the first branch. */
const BRANCH_LEAVES = 160;
const SCRUB_MS = 3000;
/** Longer than two repairs, and shorter than the default interval of the scrubber. */
const PATIENCE_MS = 60_000;
const QUOTA_BYTES = 4 * 1024 * 1024;
/** Clients write the size of the quota in this many rounds, and compact after each. */
const QUOTA_ROUNDS = 20;
/** The quota is then reached before the wait for an absent voter ends by its time limit. */
const ROUND_MS = 400;
const LEADER_REQUEST = encodeLeaderRequestToBytes({ name: Buffer.from(ELECTION) });
const EMPTY = new Uint8Array(0);

/** All combinations in which the finder reads the damaged bytes. Sequels have one finder. */
export function policyCases(): PolicyCase[] {
  const places = Object.keys(PLACES) as PolicyCase["place"][];
  const states = Object.keys(STATES) as PolicyCase["state"][];
  const found = places
    .flatMap((place) =>
      FINDERS.flatMap((finder) => states.map((state) => ({ place, finder, state }))),
    )
    .filter(({ place, finder }) => finder !== "a compaction" || !/large|old medium/u.test(place))
    .filter(({ place, finder }) => finder !== "an election" || PLACES[place].isCurrent)
    .filter(
      ({ finder, state }) => finder !== "a Raft snapshot" || state === "three members, one down",
    );
  const lasting = found
    .filter(({ finder }) => finder === "a get")
    .flatMap((each) => SEQUELS.map((sequel) => ({ ...each, sequel })))
    .filter(({ sequel, state }) => sequel === "writes past the quota" || isNeededIn(state))
    .filter(({ sequel, place }) => sequel !== "restarts" || /large|medium/u.test(place))
    .filter(({ sequel, place }) => sequel !== "writes that read the key" || PLACES[place].isCurrent)
    .flatMap((each) => [each, { ...each, isFollower: true }])
    .filter((each: PolicyCase) => each.isFollower !== true || STATES[each.state].voters > 1);
  return [...found, ...lasting];
}

/** True if the running voters are no majority without `stopped` of them. */
function isNeededIn(state: PolicyCase["state"], stopped = 1): boolean {
  const { voters, away } = STATES[state];
  return voters - away - stopped <= voters / 2;
}

/** A case as a sentence. */
export function caseName({ place, finder, state, sequel, isFollower }: PolicyCase): string {
  const role = isFollower === true ? ", on a follower" : "";
  const later = sequel === undefined ? "" : `, and ${sequel} follow`;
  return `${finder} finds damage in ${place} of ${state}${role}${later}`;
}

/** Runs one case. @throws AssertionError, Violation */
export function runPolicyCase(given: PolicyCase, seed: number): void {
  new PolicyRun(given, seed).run();
}

class PolicyRun {
  readonly #case: PolicyCase;
  readonly #world: ClusterWorld;
  readonly #cluster: RepairCluster;
  readonly #value: string;
  readonly #remedies: Remedies;
  #current: string;
  #isOutOfSpace = false;

  constructor(given: PolicyCase, seed: number) {
    const config = {
      quotaBackendBytes: QUOTA_BYTES,
      snapshotCount: 5,
      snapshotCatchupEntries: given.finder === "a Raft snapshot" ? 1 : 500,
      selfRepairIntervalMs: given.finder === "the scrubber" ? SCRUB_MS : 5 * PATIENCE_MS,
    };
    this.#case = given;
    this.#world = new ClusterWorld(seed, STATES[given.state].voters, { config });
    this.#world.hasColdReads = seed % 2 === 0;
    this.#cluster = new RepairCluster(this.#world);
    this.#remedies = new Remedies(this.#cluster);
    this.#value = MARKER.padStart(PLACES[given.place].bytes, "v");
    this.#current = this.#value;
  }

  run(): void {
    const { state, finder, place, isFollower } = this.#case;
    const cluster = this.#cluster;
    const { voters } = STATES[state];
    const away = cluster.machines.slice(voters - STATES[state].away);
    // A returning member applies the writes that it has missed faster than it compacts them.
    this.#world.flagsOf = (name) =>
      away.some((host) => host.name === name) ? { quotaBackendBytes: 2 * QUOTA_BYTES } : {};
    this.#prepare(away);
    const leader = cluster.leader()!;
    const followers = cluster.machines.filter((host) => host !== leader);
    const candidates = isFollower === true ? followers : [leader, ...followers];
    const damaged = candidates.slice(0, STATES[state].damaged);
    const first = damaged[0]!;
    const snapshot = contentOf(first.disk, DATABASE);
    for (const host of damaged) (place === "a branch page" ? flipBranch : flipValue)(host, MARKER);
    if (finder === "a start") this.#restart(damaged);
    else for (const host of damaged) this.#find(host);
    const isLong = /large|medium/u.test(place);
    if (finder === "a start" && !isLong) {
      const isStuck = voters - damaged.length <= voters / 2;
      const isRefused = isNeededIn(state, damaged.length);
      if (isRefused) this.#refusesToStart(damaged);
      if (isRefused) this.#bringBack(away);
      if (!isStuck) this.#awaitRepairs(damaged, isRefused);
      else if (voters === 1) this.#remedies.restore(first, snapshot);
      else this.#remedies.forceWithout(damaged);
    } else {
      // A member with a damaged branch has no hash, so it confirms no other member.
      const isNeeded = isNeededIn(state, place === "a branch page" ? damaged.length : 1);
      if (isNeeded && finder !== "a Raft snapshot") this.#servesAndReports(first);
      const isCured = this.#liveWith(damaged, isNeeded);
      if (isNeeded) this.#bringBack(away);
      if (!isCured && voters >= 3) this.#repairOrReplace(damaged);
      else if (!isCured) this.#compactAway(first, isLong, snapshot);
    }
    this.#bringBack(away);
    this.#until("all members", () => cluster.machines.every((host) => host.isServing));
    if (this.#isOutOfSpace) this.#disarm();
    for (const host of damaged) this.#assertIntact(host);
    this.#put("last", "write");
    for (const host of cluster.machines)
      assert.deepEqual(replicaOf(host)?.alarms.list(0) ?? [], []);
  }

  #bringBack(away: readonly RepairHost[]): void {
    for (const host of away) {
      host.resume();
      host.start();
    }
  }

  /** Runs the sequel of the case. Returns true if the damage is gone afterwards. */
  #liveWith(damaged: readonly RepairHost[], isNeeded: boolean): boolean {
    const { sequel } = this.#case;
    if (sequel === "restarts") this.#restartOften(damaged[0]!);
    if (sequel === "writes that read the key") this.#refusesWrites(damaged[0]!);
    if (sequel !== "writes past the quota") return false;
    this.#writePastQuota(damaged[0]!, isNeeded);
    return damaged.every((host) => replicaOf(host)?.store.hasDamage === false);
  }

  /** Space may run out only if the cluster needs the member, and only after an early warning. */
  #writePastQuota(host: RepairHost, isNeeded: boolean): void {
    const value = "q".repeat(QUOTA_BYTES / QUOTA_ROUNDS);
    let hasWarned = false;
    for (let round = 0; round < 1.5 * QUOTA_ROUNDS; round += 1) {
      const { machine } =
        this.#cluster.machines.findLast(
          (each) => each.isServing && !each.isStalled && !replicaOf(each)!.store.hasDamage,
        ) ?? host;
      const outcome = this.#world.put(machine, "churn", value);
      if (!outcome.ok) {
        assert.match(outcome.text, /database space exceeded/u);
        assert.ok(isNeeded, "a member that can be spared does not stop the cluster's writes");
        assert.ok(hasWarned, "the status has warned");
        assert.ok(!this.#world.call(host.machine, "Maintenance/Defragment", EMPTY).ok);
        this.#isOutOfSpace = true;
        return;
      }
      const revision = machine.member!.replica.store.currentRevision;
      const request = pb.encodeCompactionRequestToBytes({ revision, physical: false });
      assert.ok(this.#world.call(machine, "Compact", request).ok);
      this.#cluster.run(ROUND_MS);
      if (round === 0 && isNeeded) hasWarned = this.#warnsOfSpace(host);
    }
    assert.ok(!hasWarned, "the status does not warn without a cause");
  }

  #warnsOfSpace({ machine }: RepairHost): boolean {
    const status = this.#world.call(machine, "Maintenance/Status", EMPTY);
    assert.ok(status.ok);
    const { errors } = pb.decodeStatusResponse(status.message, 0, status.message.length);
    return /space will run out.*alarm disarm/u.test(errors.join());
  }

  #disarm(): void {
    const leader = this.#world.newLeader();
    for (const { memberId: memberID, type: alarm } of leader.member!.replica.alarms.list(0)) {
      const action = pb.AlarmRequestAlarmAction.DEACTIVATE;
      const request = pb.encodeAlarmRequestToBytes({ action, memberID, alarm });
      assert.ok(this.#world.call(leader, "Maintenance/Alarm", request).ok);
    }
    this.#cluster.run(500);
  }

  /** The member refuses the writes that it could not apply, and takes them for an intact key. */
  #refusesWrites(host: RepairHost): void {
    const { group } = replicaOf(host)!;
    const { lastIndex } = group;
    for (const { name, method, request } of writesThatRead(KEY)) {
      const outcome = this.#world.call(host.machine, method, request);
      assert.match(outcome.ok ? "" : outcome.text, /DAMAGED_PAGE: nothing was written/u, name);
    }
    assert.equal(group.lastIndex, lastIndex);
    for (const { name, method, request } of writesThatRead("during")) {
      assert.ok(this.#world.call(host.machine, method, request).ok, name);
    }
  }

  /** The member reports its damage after each kind of restart, before any read. */
  #restartOften(host: RepairHost): void {
    for (const end of ["shutdown", "shutdown", "power", "shutdown", "kill"] as const) {
      if (end === "shutdown") {
        // As with a database of over 1 GiB, the next start does not read the large values.
        replicaOf(host)!.storage.backend.outlines.pages += OUTLINED_PAGES_MIN;
        let isClosed = false;
        host.machine.member!.close(() => (isClosed = true));
        this.#until("the shutdown", () => isClosed);
        assert.ok(host.disk.existsSync("data/member/db.index"));
      }
      host.crash(end === "power" ? end : "kill");
      host.start();
      this.#until("the restart", () => host.isServing);
      assert.match(this.#probe(host, "/health"), /^503.*DAMAGED_PAGE/u, `after ${end}`);
    }
  }

  /** Writes the keys, and restarts the members so that none has a page in memory. */
  #prepare(away: readonly RepairHost[]): void {
    const { machines } = this.#cluster;
    const { bytes, isCurrent } = PLACES[this.#case.place];
    const up = machines.filter((host) => !away.includes(host));
    for (const host of machines) host.start();
    this.#until("the start", () => machines.every((host) => host.isServing));
    for (const host of away) host.crash("kill");
    const other = "n".repeat(Math.min(bytes, 5000));
    // A defragmentation moves the damaged page into the space that the first value leaves.
    const isMoved = this.#case.finder === "a defragmentation";
    this.#put("other", isMoved ? "n".repeat(900_000) : other);
    for (let at = 1; at < NEIGHBOURS; at += 1) this.#put("other", other);
    this.#put(KEY, this.#value);
    for (let at = 0; at < 3 * NEIGHBOURS; at += 1) this.#put("other", other);
    if (this.#case.place === "a branch page") {
      for (let at = 0; at < BRANCH_LEAVES; at += 1) this.#put("wide", "w".repeat(3900));
      this.#put("other", other);
      // A replay of these writes would bring the branch into the cache.
      this.#cluster.run(2000);
    }
    if (!isCurrent) this.#overwrite();
    this.#cluster.run(500);
    if (isMoved) assert.ok(this.#compact(this.#cluster.leader()!, 3).ok);
    this.#cluster.run(500);
    for (const host of up) host.crash("kill");
    for (const host of up) host.start();
    this.#until("the restart", () => up.every((host) => host.isServing));
    if (!this.#case.state.endsWith("frozen")) return;
    for (const host of away) host.start();
    this.#until("the last member", () => away.every((host) => host.isServing));
    for (const host of away) host.stall();
    this.#cluster.run(3 * SCRUB_MS);
  }

  #restart(hosts: readonly RepairHost[]): void {
    for (const host of hosts) host.crash("kill");
    for (const host of hosts) host.start();
  }

  #refusesToStart(damaged: readonly RepairHost[]): void {
    this.#until("the refusal", () => damaged.every(({ exit }) => exit !== null));
    for (const { exit } of damaged) {
      assert.match(explainStartFailure(exit).remedy, /self-repair.*skeinutl recover/u);
    }
  }

  #find(host: RepairHost): void {
    const { finder } = this.#case;
    if (finder === "the scrubber" || finder === "a Raft snapshot") return;
    if (finder === "a watch") return this.#watch(host);
    if (finder === "an election") this.#observe(host);
    const outcome = this.#request(host);
    assert.match(outcome.ok ? "success" : outcome.text, /DAMAGED_PAGE|its checksum/u);
  }

  #request(host: RepairHost): Outcome {
    const call = (method: string, request: Uint8Array = EMPTY): Outcome =>
      this.#world.call(host.machine, method, request);
    const revision = PLACES[this.#case.place].isCurrent ? 0 : REVISION;
    const get = { ...pb.createRangeRequest(), key: Buffer.from(KEY), revision };
    const list = { ...get, key: Buffer.from("a"), rangeEnd: Buffer.from("z") };
    const success = [{ request: { case: "requestRange", value: list } } as const];
    switch (this.#case.finder) {
      case "a get":
        return call("Range", pb.encodeRangeRequestToBytes(get));
      case "a list":
        return call("Range", pb.encodeRangeRequestToBytes(list));
      case "a transaction":
        return call("Txn", pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] }));
      case "a compaction":
        return this.#compact(host);
      case "a defragmentation":
        return call("Maintenance/Defragment");
      case "an election":
        return call("v3electionpb.Election/Leader", LEADER_REQUEST);
      case "a backup":
        return call("skeinpb.Changes/Snapshot");
      case "a snapshot":
        return call("Maintenance/Snapshot");
      default:
        return call(`Maintenance/${this.#case.finder}`);
    }
  }

  #observe({ machine }: RepairHost): void {
    const outcome = this.#world.call(machine, "v3electionpb.Election/Observe", LEADER_REQUEST);
    assert.match(outcome.ok ? "success" : outcome.text, /DAMAGED_PAGE/u);
  }

  /** The watcher that needs the damaged event ends without it. One that begins later goes on. */
  #watch(host: RepairHost): void {
    const member = host.machine.member!;
    const responses: pb.WatchResponse[] = [];
    const callId = member.open("Watch/Watch", (bytes) => {
      responses.push(pb.decodeWatchResponse(bytes, 0, bytes.length));
    });
    const wide = this.#case.place === "a branch page" ? BRANCH_LEAVES + 1 : 0;
    const later = REVISION + 3 * NEIGHBOURS + wide;
    for (const [key, startRevision] of [
      [KEY, 2],
      ["other", later],
    ] as const) {
      const value = { ...pb.createWatchCreateRequest(), key: Buffer.from(key), startRevision };
      const requestUnion = { case: "createRequest", value } as const;
      member.send(callId, pb.encodeWatchRequestToBytes({ requestUnion }));
    }
    const revisions = () => responses.flatMap((it) => it.events.map(({ kv }) => kv!.modRevision));
    const reasons = () => responses.filter((it) => it.canceled).map((it) => it.cancelReason);
    this.#until("both watchers", () => revisions().length > 0 && reasons().length > 0);
    assert.match(reasons().join(), /DAMAGED_PAGE/u);
    assert.deepEqual(revisions(), [later]);
  }

  #servesAndReports(host: RepairHost): void {
    const { running } = host;
    this.#cluster.run(3 * SCRUB_MS);
    assert.ok(host.running === running, "the member has not stopped");
    assert.match(this.#probe(host, "/health"), /^503.*DAMAGED_PAGE/u);
    for (const path of ["/livez", "/readyz"]) assert.match(this.#probe(host, path), /^200/u, path);
    this.#put("during", "damage");
    assert.equal(this.#world.get(host.machine, "during"), "damage");
  }

  /** The remedy of a member that no majority can repair. */
  #compactAway(host: RepairHost, isCurable: boolean, snapshot: Uint8Array): void {
    if (this.#isOutOfSpace) return this.#giveUp(host, snapshot);
    if (PLACES[this.#case.place].isCurrent) {
      this.#compact(host);
      this.#servesAndReports(host);
      this.#overwrite();
    }
    assert.equal(this.#compact(host).ok, isCurable, "the compaction finishes");
    const { store } = replicaOf(host)!;
    assert.equal(store.checkRevision(REVISION), "compacted");
    if (!isCurable) {
      this.#servesAndReports(host);
      return this.#giveUp(host, snapshot);
    }
    assert.equal(store.compactedHash(store.compactRevision), null);
    this.#cluster.run(500);
    this.#assertIntact(host);
    host.crash("kill");
    host.start();
    this.#until("a start on the cured file", () => host.isServing);
  }

  /** The last remedy: replaces the member, or restores a single one. */
  #giveUp(host: RepairHost, snapshot: Uint8Array): void {
    if (this.#cluster.machines.length > 1) return this.#remedies.replace(host);
    if (PLACES[this.#case.place].isCurrent) this.#current = this.#value;
    this.#remedies.restore(host, snapshot);
  }

  /** A member with a damaged branch has no hash. Only intact originals can then repair it. */
  #repairOrReplace(damaged: readonly RepairHost[]): void {
    const { place, finder, state } = this.#case;
    const lacksOriginals = finder === "a Raft snapshot" || state === "three members, two damaged";
    if (place !== "a branch page" || !lacksOriginals) return this.#awaitRepairs(damaged);
    if (!this.#isOutOfSpace) this.#servesAndReports(damaged[0]!);
    for (const host of damaged) this.#remedies.replace(host);
  }

  #awaitRepairs(damaged: readonly RepairHost[], wasRefused = false): void {
    const cluster = this.#cluster;
    const { finder, place } = this.#case;
    const canServe = finder !== "a start" || /large|medium/u.test(place);
    this.#until("the repairs", () => {
      const repairing = damaged.filter((host) => host.isRepairing).length;
      assert.ok(repairing <= 1 || !canServe, "one member goes first");
      const repairs = cluster.tally.counts.get("database replaced");
      return repairs === damaged.length && damaged.every((host) => host.isServing);
    });
    assert.equal(cluster.tally.counts.has("repair refused"), wasRefused);
  }

  #assertIntact(host: RepairHost): void {
    assert.match(this.#probe(host, "/health"), /^200/u);
    assert.ok(this.#world.get(host.machine, KEY) === this.#current, "the value is right");
    assert.ok(this.#world.call(host.machine, "Maintenance/HashKV", EMPTY).ok);
  }

  #compact(host: RepairHost, at?: number): Outcome {
    this.#put("before", "compaction");
    const revision = at ?? replicaOf(this.#cluster.leader()!)!.store.currentRevision;
    const request = pb.encodeCompactionRequestToBytes({ revision, physical: true });
    return this.#world.call(host.machine, "Compact", request);
  }

  #overwrite(): void {
    this.#current = "new";
    this.#put(KEY, this.#current);
  }

  #put(key: string, value: string): void {
    const outcome = this.#world.put(this.#world.newLeader(), key, value);
    if (!outcome.ok) assert.fail(`the put of ${key}: ${outcome.text}`);
  }

  #probe({ machine }: RepairHost, path: string): string {
    let answer = "";
    probe(machine.member!, path, (text) => (answer = text));
    this.#until(path, () => answer !== "");
    return answer;
  }

  #until(what: string, isDone: () => boolean): void {
    this.#cluster.run(PATIENCE_MS, isDone);
    assert.ok(isDone(), `waited in vain for ${what}`);
  }
}
