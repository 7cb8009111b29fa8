/** The packaged programs: a primary of three members, a standby of one, and a backup. */
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { Client, type TlsOptions } from "../../src/client/index.ts";
import { LISTENER_COPIES } from "../../src/platform/node/network.ts";
import { TestAuthority } from "../../src/platform/node/testing/authority.ts";
import { type Process, ProcessCluster, type StartOptions } from "../compat/cluster/processes.ts";
import { ask, CALL_MS, leaderOf } from "../compat/cluster/raft-snapshots.ts";
import { Place } from "../integration/backup/checks.ts";
import { Program } from "../integration/program.ts";
import { envOfProject } from "../linked-clone.ts";
import { output } from "../package/programs.ts";
import { waitFor } from "../until.ts";

/** The user of the load may read and write only these keys. */
export const PREFIX = "/registry/";
/** Ten seconds of the load, so that a member needs a Raft snapshot after a long outage. */
const SNAPSHOT_ENTRIES = 1000;
/**
 * Three backups are kept, unless a snapshot is so late that its predecessor alone covers the
 * retention. Snapshots are never early, so a retention of nearly two intervals is the steadiest.
 */
const BACKUP_SECONDS = { "snapshot-interval": 120, retention: 234, "hash-interval": 60 };
/**
 * A short run divides those periods by at most this factor. A kill can delay a snapshot by 15 s.
 * If that exceeds the interval, the directory shrinks for a moment, which later looks like growth.
 */
const BACKUP_SPEED_MAX = 4;

/** A process that the test kills and measures. */
export interface Part {
  readonly name: string;
  readonly dir: string;
  /** Null after `kill`. */
  child(): ChildProcess | null;
  log(): string;
  kill(): Promise<void>;
  /** Resolves when the process has caught up. */
  restart(): Promise<unknown>;
}

/**
 * A listener copies its descriptor once, after a number of connections. The load would reach that
 * number in the middle of the run, where the step looks like a leak.
 */
async function warmUpListeners({ endpoint, peerUrl }: Process): Promise<void> {
  for (const { hostname, port } of [new URL(`https://${endpoint}`), new URL(peerUrl)]) {
    for (let count = 0; count < LISTENER_COPIES.afterConnections; count++) {
      const socket = connect(Number(port), hostname);
      await once(socket, "connect");
      socket.destroy();
    }
  }
}

/** All connections use mutual TLS, whose certificates name the users. All files are encrypted. */
export class Deployment {
  members: readonly Process[] = [];
  standby!: Process;
  root!: Client;
  userTls!: TlsOptions;
  /** The members of the primary, then the standby, then the backup. */
  readonly parts: Part[] = [];
  readonly #dir: string;
  readonly #target: Place;
  readonly #stops: (() => unknown)[] = [];
  #common: StartOptions = {};

  /** The package is installed in `dir`. */
  constructor(dir: string) {
    this.#dir = dir;
    this.#target = new Place(`${dir}/backups`, dir);
    this.#target.keyFile = this.#newKey("backup");
  }

  /** All periods are divided by `speed`. */
  async start(speed: number): Promise<void> {
    const authority = await TestAuthority.create(this.#dir);
    const caFile = authority.own.certFile;
    const server = await authority.issue("member");
    const root = await authority.issue("root");
    const user = await authority.issue("apiserver");
    this.userTls = { caFile, certFile: user.certFile, keyFile: user.keyFile };
    const tls = { caFile, certFile: root.certFile, keyFile: root.keyFile };
    const entries = Math.ceil(SNAPSHOT_ENTRIES / speed);
    const flags = [
      ...authority.serverFlags(server),
      ...authority.serverFlags(server, "peer-"),
      `--federation-cert-file=${root.certFile}`,
      `--federation-key-file=${root.keyFile}`,
      `--federation-trusted-ca-file=${caFile}`,
      `--snapshot-count=${entries}`,
      `--snapshot-catchup-entries=${entries}`,
      // The default of five files would not be reached in the first third of the run.
      "--max-wals=2",
      "--io-threads=2",
      // Warnings about slow calls would push the others out of the kept log.
      "--warning-unary-request-duration=1m",
      "--warning-apply-duration=1m",
    ];
    const skein = { label: "skein", command: process.execPath, prefix: [this.#bin("skein")] };
    this.#common = { flags, scheme: "https", credentials: { tls }, skein };
    this.members = await this.#startSite("primary", 3, []);
    const endpoints = this.members.map(({ endpoint }) => `https://${endpoint}`);
    this.root = new Client({ endpoints, tls, timeoutMs: CALL_MS });
    this.#stops.push(() => this.root.close());
    await this.#addUsers();
    this.standby = (await this.#startSite("standby", 1, [`--standby-of=${endpoints.join()}`]))[0]!;
    const divisor = Math.min(speed, BACKUP_SPEED_MAX);
    await this.#startBackup([
      `--endpoints=${endpoints.join()}`,
      ...authority.clientFlags(root),
      ...Object.entries(BACKUP_SECONDS).map(([name, seconds]) => `--${name}=${seconds / divisor}s`),
    ]);
  }

  /** The primary's newest revision. */
  async revision(): Promise<number> {
    return (await waitFor("read", () => this.root.kv.range(PREFIX))).header.revision;
  }

  /** Makes `member` the leader of the primary. */
  async elect(member: Process): Promise<void> {
    await waitFor(`${member.id} as leader`, async () => {
      const leader = await leaderOf(this.members);
      if (leader === member || leader === null) return leader;
      const { header } = await ask(member, CALL_MS, ({ maintenance }) => maintenance.status());
      await ask(leader, CALL_MS, ({ maintenance }) => maintenance.moveLeader(header.memberId));
      return null;
    });
  }

  /** Kills all processes once the backup has `revision`. Returns the backup's oldest revision. */
  async killAll(revision: number): Promise<number> {
    await this.#target.reached(revision);
    await Promise.all(this.parts.map((part) => part.kill()));
    return (await this.#target.backups())[0]!.start.revision;
  }

  /** Runs `skeinutl backup COMMAND`. @throws Error if it fails. */
  skeinutl(command: string, ...flags: string[]): Promise<string> {
    const from = [`--from=${this.#target.location}`, ...this.#target.keyFlags];
    const line = [this.#bin("skeinutl"), "backup", command, ...from, ...flags];
    return output(this.#dir, line, envOfProject(this.#dir));
  }

  /** Restores the backup to `revision`, and starts a member on the result. */
  async restore(revision: number): Promise<Process> {
    const options = { ...this.#common, newcomers: 1, newcomerMaker: "skein" } as const;
    const cluster = await ProcessCluster.start([], options);
    this.#stops.push(() => cluster.stop());
    const member = cluster.members[0]!;
    member.initialCluster = `${member.id}=${member.peerUrl}`;
    await this.skeinutl(
      "restore",
      "--no-bump",
      `--to-revision=${revision}`,
      `--data-dir=${member.dataDir}`,
      `--name=${member.id}`,
      `--initial-cluster=${member.initialCluster}`,
      `--initial-advertise-peer-urls=${member.peerUrl}`,
    );
    cluster.launch(member);
    return member;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const stop of this.#stops.toReversed()) await stop();
  }

  #bin(name: string): string {
    return `${this.#dir}/node_modules/.bin/${name}`;
  }

  #newKey(name: string): string {
    const file = `${this.#dir}/${name}.secret`;
    writeFileSync(file, randomBytes(32).toString("base64"), { mode: 0o600 });
    return file;
  }

  async #startSite(name: string, length: number, more: string[]): Promise<readonly Process[]> {
    const own = [`--federation-name=${name}`, `--encryption-key-file=${this.#newKey(name)}`];
    const options = { ...this.#common, flags: [...this.#common.flags!, ...own, ...more] };
    const makers = Array.from({ length }, () => "skein" as const);
    const cluster = await ProcessCluster.start(makers, options);
    this.#stops.push(() => cluster.stop());
    const serves = async (member: Process): Promise<void> => {
      const what = `read at ${name} ${member.id}`;
      await ask(member, CALL_MS, ({ kv }) => waitFor(what, () => kv.range("a")));
      await warmUpListeners(member);
    };
    for (const member of cluster.members) {
      this.parts.push({
        name: `${name} ${member.id}`,
        dir: member.dataDir,
        child: () => member.child,
        log: () => member.log,
        kill: () => cluster.end(member, "SIGKILL"),
        restart() {
          cluster.launch(member);
          return serves(member);
        },
      });
    }
    await Promise.all(cluster.members.map(serves));
    return cluster.members;
  }

  async #addUsers(): Promise<void> {
    const { auth } = this.root;
    await auth.roleAdd("apiserver");
    await auth.roleGrantPermission("apiserver", { type: "readwrite", key: PREFIX, prefix: true });
    for (const name of ["root", "apiserver"]) {
      await auth.userAdd(name, randomBytes(8).toString("hex"));
      await auth.userGrantRole(name, name);
    }
    await auth.enable();
    const asUser = { ...this.members[0]!, credentials: { tls: this.userTls } };
    const outside = ask(asUser, CALL_MS, ({ kv }) => kv.put("outside", ""));
    await assert.rejects(outside, { code: "PermissionDenied" });
  }

  async #startBackup(flags: readonly string[]): Promise<void> {
    const { location, keyFlags } = this.#target;
    // Without the status key, every revision comes from the load.
    const command = [this.#bin("skein"), "backup", `--to=${location}`, "--status-key="];
    let program: Program;
    let child: ChildProcess | null = null;
    const backup: Part = {
      name: "backup",
      dir: location,
      child: () => child,
      log: () => program.stderr,
      async kill() {
        child?.kill("SIGKILL");
        child = null;
        await program.exited;
      },
      restart: async () => {
        const env = envOfProject(this.#dir);
        program = new Program([...command, ...keyFlags, ...flags], env, this.#dir);
        child = program.child;
        await this.#target.reached(await this.revision());
      },
    };
    this.parts.push(backup);
    this.#stops.push(() => backup.kill());
    await backup.restart();
  }
}
