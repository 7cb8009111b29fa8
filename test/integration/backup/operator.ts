/**
 * What operators do to a cluster, its backup process and the target. After each event it checks:
 *
 * - the backup becomes healthy, and then restores the cluster's state under the right revision;
 * - every backup in the list can be restored, unless the operator has damaged one of its files;
 * - the last state of each history that has ended can still be restored, in spite of retention.
 */
import assert from "node:assert/strict";
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { Prng } from "../../../src/base/prng.ts";
import type { BackupService } from "../../../src/programs/backup/backup-service.ts";
import { changesFiles, snapshotFiles } from "../../../src/programs/backup/catalog.ts";
import { waitFor } from "../../until.ts";
import { type State, stateOf } from "./checks.ts";
import { HOUR_MS, Rig, type Scope, write } from "./rig.ts";
import { Site } from "./site.ts";

/** These can happen while the backup runs, or while it is stopped. */
const CLUSTER_EVENTS = ["restart", "wipe", "rollBack", "restore", "force", "seedAgain"] as const;
const OTHER_EVENTS = ["freeze", "unmount", "loseFile", "damageFile", "rollBackCatalog"] as const;
const EVENTS = [...CLUSTER_EVENTS, ...OTHER_EVENTS] as const;
type Event = (typeof EVENTS)[number];
/**
 * What the backup process does during an event. `overdue` begins with a snapshot afterwards, and so
 * does `gap`, in which the log no longer proves anything.
 */
const MODES = ["running", "stopped", "overdue", "gap"] as const;
type Mode = (typeof MODES)[number];

export class Operator {
  readonly rig: Rig;
  site!: Site;
  readonly #prng: Prng;
  readonly #sites: Site[] = [];
  /** The last states of the histories that have ended. */
  readonly #ended: State[] = [];
  readonly #damagedIds = new Set<string>();
  #service!: BackupService;
  #state!: State;
  /** A federation has procedures of its own for a cluster that loses data. */
  #primary: Site | null = null;

  private constructor(scope: Scope, seed: number) {
    this.#prng = new Prng(seed);
    const after = (removeFiles: () => Promise<void>): void =>
      scope.after(async () => {
        await this.rig.stop();
        for (const site of this.#sites) await site.close();
        await removeFiles();
      });
    this.rig = new Rig({ after });
    this.rig.probeTimeoutMs = 1000;
  }

  /** Starts a cluster and its backup. They end with `scope`. */
  static async start(scope: Scope, seed: number): Promise<Operator> {
    const operator = new Operator(scope, seed);
    operator.site = await operator.newSite();
    await operator.#startBackup(HOUR_MS);
    await operator.#settle();
    return operator;
  }

  async newSite(primary?: Site): Promise<Site> {
    this.#sites.push(await Site.start(this.rig.dir, `site${this.#sites.length}`, primary));
    return this.#sites.at(-1)!;
  }

  async actRandomly(count: number): Promise<void> {
    const pick = <T>(list: readonly T[]): T => list[this.#prng.uint32() % list.length]!;
    for (let at = 0; at < count; at += 1) {
      const event = pick(EVENTS);
      const mode = pick(MODES);
      console.log(`    ${event}, backup ${mode}`);
      await this.act(event, mode);
    }
  }

  async act(event: Event, mode: Mode): Promise<void> {
    const isOfCluster = CLUSTER_EVENTS.some((each) => each === event);
    if (this.#primary !== null && isOfCluster && !["wipe", "restore", "restart"].includes(event)) {
      await this.act("wipe", mode);
    }
    const isStopped = isOfCluster && mode !== "running";
    try {
      await this[event](async () => (isStopped ? this.rig.stop() : undefined));
      if (isStopped) {
        // The new history passes the old position before the backup sees it.
        const { index } = (await this.rig.backups()).at(-1)!.end;
        const puts = Array.from({ length: index + 1 }, (_, at) => at);
        const { raftIndex } = await this.site.client.maintenance.status();
        if (raftIndex <= index)
          await Promise.all(puts.map((at) => this.site.client.kv.put("passing", `${at}`)));
        if (mode === "gap") await this.rig.loseProof();
        await (mode === "stopped" ? this.#startBackup(HOUR_MS) : this.#takeSnapshot());
      }
      await this.#settle();
      await this.#check();
    } catch (error) {
      console.log(this.rig.log);
      throw error;
    }
  }

  // Each event of the cluster calls `begin` at the moment at which the backup may be stopped.

  async restart(begin: () => Promise<void>): Promise<void> {
    await begin();
    await this.site.stop();
    await this.site.run();
  }

  async force(begin: () => Promise<void>): Promise<void> {
    await this.rollBack(begin, { "force-new-cluster": true });
  }

  async wipe(begin: () => Promise<void>): Promise<void> {
    await this.#loseData(begin);
    await this.site.run();
  }

  async rollBack(begin: () => Promise<void>, flags = {}): Promise<void> {
    const { dataDir } = this.site;
    await this.site.stop();
    cpSync(dataDir, `${dataDir}.copy`, { recursive: true });
    await this.site.run();
    await this.#settle();
    await this.#loseData(begin);
    renameSync(`${dataDir}.copy`, dataDir);
    await this.site.run(flags);
  }

  async restore(begin: () => Promise<void>): Promise<void> {
    const { dataDir } = this.site;
    const flags = [`--data-dir=${dataDir}.copy`, "--no-bump", ...(await this.rig.newest())];
    const { code, err } = await this.rig.utl("restore", ...flags);
    assert.equal(code, 0, err);
    await this.#settle();
    await this.#loseData(begin);
    renameSync(`${dataDir}.copy`, dataDir);
    await this.site.run();
  }

  /** A fail-over loses this cluster's last writes, and it becomes a standby of the new primary. */
  async seedAgain(begin: () => Promise<void>): Promise<void> {
    const { site } = this;
    const next = await this.newSite(site);
    for (const { link } of [site, next]) link.route(null);
    await this.#settle();
    this.#ended.push(this.#state);
    await begin();
    await next.client.federation.promote({ force: true });
    const { header } = await waitFor("put", () => next.client.kv.put("promoted", ""));
    for (const each of [site, next]) each.connect(each.link);
    await site.serving(header.revision);
    this.#primary = next;
  }

  async freeze(): Promise<void> {
    for (const relay of this.site.relays.slice(0, 2)) {
      relay.freeze();
      await this.#settle();
      this.site.connect(relay);
    }
  }

  async unmount(): Promise<void> {
    const { location } = this.rig;
    renameSync(location, `${location}.away`);
    await waitFor("bad health", async () => this.#service.monitor.problem(Date.now()) !== null);
    renameSync(`${location}.away`, location);
  }

  async loseFile(): Promise<void> {
    const newest = (await this.rig.backups()).at(-1)!;
    this.#damagedIds.add(newest.id);
    rmSync(`${this.rig.location}/${snapshotFiles(newest)[0]}`);
    await this.rig.reached(1, ({ id }) => id !== newest.id);
  }

  async damageFile(): Promise<void> {
    const newest = (await this.rig.backups()).at(-1)!;
    this.#damagedIds.add(newest.id);
    this.rig.damage(this.#prng.pick([...snapshotFiles(newest), ...changesFiles(newest)]));
    await this.rig.reached(1, ({ id }) => id !== newest.id);
  }

  /** The old catalog lacks the only backup of a whole history. */
  async rollBackCatalog(): Promise<void> {
    const path = `${this.rig.location}/catalog`;
    const catalog = readFileSync(path);
    await this.wipe(async () => {});
    await this.#settle();
    await this.wipe(() => this.rig.stop());
    writeFileSync(path, catalog);
    await this.#takeSnapshot();
  }

  async #loseData(begin: () => Promise<void>): Promise<void> {
    this.#ended.push(this.#state);
    await begin();
    await this.#primary?.stop();
    this.#primary = null;
    await this.site.stop();
    rmSync(this.site.dataDir, { recursive: true });
  }

  async #startBackup(snapshotIntervalMs: number): Promise<void> {
    const options = { snapshotIntervalMs, retentionMs: 1 };
    this.#service = (await this.rig.start(this.site.endpoints, options)).service;
  }

  /** Waits for two snapshots, so that retention has run between them. */
  async #takeSnapshot(): Promise<void> {
    const count = (): number => this.rig.log.split("stored a snapshot").length;
    const before = count();
    await this.#startBackup(50);
    await waitFor("snapshots", async () => count() >= before + 2);
    await this.rig.stop();
    await this.#startBackup(HOUR_MS);
  }

  /** Writes, and waits until the backup is healthy and claims to have those writes. */
  async #settle(): Promise<void> {
    const { client } = this.site;
    await this.site.serving();
    await write(client, this.#prng, 8);
    const sinceMs = Date.now();
    await client.kv.put("unique", String(this.#prng.uint32()));
    this.#state = await stateOf(client);
    const isHealthy = (): boolean => this.#service.monitor.problem(Date.now()) === null;
    await this.rig.reached(this.#state.revision, ({ end }) => end.timeMs >= sinceMs && isHealthy());
  }

  async #check(): Promise<void> {
    const { rig } = this;
    await rig.restored(["--no-bump", ...(await rig.newest())], async (client, { out }) => {
      assert.deepEqual(await stateOf(client), this.#state);
      assert.match(out, new RegExp(`^Restored revision ${this.#state.revision} `));
    });
    const restorable: State[] = [];
    for (const { id, end } of await rig.backups()) {
      if (this.#damagedIds.has(id)) continue;
      try {
        restorable.push(
          await rig.restored(["--no-bump", `--backup=${id}`], (client) => stateOf(client)),
        );
        assert.ok(restorable.at(-1)!.revision >= end.revision);
      } catch (error) {
        const hasExpired = !(await rig.backups()).some((each) => each.id === id);
        if (!hasExpired) throw error;
      }
    }
    for (const state of this.#ended) {
      const isKept = restorable.some((each) => isDeepStrictEqual(each, state));
      assert.ok(isKept, `no backup has the history that ended at revision ${state.revision}`);
    }
  }
}
