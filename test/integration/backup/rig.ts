/** Runs the backup service in this process. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { Client, type ClientOptions, EtcdError } from "../../../src/client/index.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { unchangedKeysMatch } from "../../../src/offline/backup/same-history.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import {
  BackupService,
  type BackupServiceOptions,
} from "../../../src/programs/backup/backup-service.ts";
import type { Backup } from "../../../src/programs/backup/catalog.ts";
import { Members } from "../../../src/programs/backup/members.ts";
import { waitFor } from "../../until.ts";
import { Place, randomWrite } from "./checks.ts";

/** A test, or anything else that runs steps at its end. */
export interface Scope {
  after(step: () => Promise<void>): void;
}

export const HOUR_MS = 3_600_000;

/** A directory target, and services that end with the test. */
export class Rig extends Place {
  log = "";
  probeTimeoutMs = 5000;
  metrics = new MetricsRegistry();
  readonly #stops: (() => Promise<void>)[] = [];

  constructor(t: Scope) {
    const dir = mkdtempSync(`${tmpdir()}/skein-backup-`);
    super(`${dir}/target`, dir);
    t.after(async () => {
      await this.stop();
      rmSync(dir, { recursive: true });
    });
  }

  async start(
    endpoints: readonly string[],
    options: Partial<BackupServiceOptions> = {},
    login: ClientOptions = {},
  ): Promise<{ service: BackupService; running: Promise<unknown> }> {
    const logger: Logger = {
      enabled: () => true,
      log: (_, message, fields) => void (this.log += `${message} ${JSON.stringify(fields)}\n`),
      with: () => logger,
    };
    const clients = endpoints.map((endpoint) => ({
      endpoint,
      client: new Client({ endpoints: endpoint, ...login }),
    }));
    const members = new Members(clients, this.probeTimeoutMs);
    this.#stops.unshift(async () => clients.forEach(({ client }) => client.close()));
    this.metrics = new MetricsRegistry();
    const repository = await this.repository();
    const stopping = new AbortController();
    const comparison = { world: realWorld(), repository, signal: stopping.signal };
    const service = await BackupService.open({
      members,
      logger,
      metrics: this.metrics,
      repository,
      compareKeys: (previous, next) => unchangedKeysMatch(comparison, previous, next),
      flushIntervalMs: 20,
      snapshotIntervalMs: HOUR_MS,
      hashIntervalMs: HOUR_MS,
      retentionMs: 0,
      statusKey: "",
      ...options,
    });
    const running = service.run(stopping.signal).catch((error: unknown) => error);
    this.#stops.unshift(async () => {
      stopping.abort();
      await running;
    });
    await this.reached(1);
    return { service, running };
  }

  async stop(): Promise<void> {
    for (const stop of this.#stops.splice(0)) await stop();
  }

  /** Puts a key, and waits until the target has it. */
  async put({ kv }: Client, key: string, value = "v"): Promise<Backup> {
    return this.reached((await waitFor("put", () => kv.put(key, value))).header.revision);
  }

  /** Makes the stopped backup meet a gap, as if the members had purged their logs. */
  async loseProof(): Promise<void> {
    const backups = await this.backups();
    const newest = backups.at(-1)!;
    const { index, term } = newest.end;
    newest.end = { ...newest.end, anchor: { index, term, checksum: 0 } };
    const catalog = Buffer.from(JSON.stringify({ writer: "", backups }));
    await (await this.repository()).write("catalog", catalog);
  }

  /** Overwrites four bytes in the middle of a file of the target. */
  damage(name: string): void {
    const bytes = readFileSync(`${this.location}/${name}`);
    const at = bytes.length >> 1;
    bytes.writeInt32LE(~bytes.readInt32LE(at), at);
    writeFileSync(`${this.location}/${name}`, bytes);
  }

  metric(name: string): number {
    const lines = Buffer.from(this.metrics.expose()).toString().split("\n");
    return Number(lines.find((line) => line.startsWith(`skein_backup_${name} `))!.split(" ")[1]);
  }

  newKeyFile(name: string, older = ""): string {
    const file = `${this.dir}/${name}`;
    const rest = older === "" ? "" : readFileSync(older, "utf8");
    writeFileSync(file, `${randomBytes(32).toString("base64")}\n${rest}`);
    return file;
  }

  async failure(command: string, ...flags: string[]): Promise<string> {
    const place = command === "restore" ? ["--data-dir", `${this.dir}/unused`] : [];
    const { code, err } = await this.utl(command, ...place, ...flags);
    assert.equal(code, 1, err);
    return err;
  }
}

/** Makes `count` random writes, of which some are refused. */
export async function write(client: Client, prng: Prng, count: number): Promise<void> {
  for (let at = 0; at < count; at += 1) {
    await randomWrite(client, prng).catch((error) => assert.ok(error instanceof EtcdError));
  }
}
