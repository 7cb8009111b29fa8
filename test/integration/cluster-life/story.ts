/**
 * The life of a cluster from `skeinutl init`, under a steady load: it is created, backed up and
 * repaired, gets new certificates, loses all disks, and is restored. loopback.test.ts runs it with
 * processes, and test/hosts/systemd/life.ts with machines.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import path from "node:path";
import tls from "node:tls";
import { toByteString } from "../../../src/base/text.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { Client, type ClientOptions, EtcdError } from "../../../src/client/index.ts";
import { optionsFromEnv } from "../../../src/client/node-environment.ts";
import type { Replacements } from "../../hosts/machines/guide.ts";
import { Load } from "../../hosts/machines/load.ts";
import { until, waitFor } from "../../until.ts";
import { OUTAGE_MS_MAX, Watcher } from "./watcher.ts";

/** The first members, and the members after d has replaced c. */
export const FOUNDERS = ["a", "b", "c"] as const;
const SURVIVORS = ["a", "b", "d"] as const;
/** The prefix below which `Load` writes. */
const PREFIX = "load/";
const POLLING = { timeoutMs: OUTAGE_MS_MAX, intervalMs: 250 };

/** The name of a member, and of its host. */
export type Name = (typeof FOUNDERS | typeof SURVIVORS)[number];

/** Where a member listens. */
export interface Address {
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

/** The operator's machines. The admin machine also runs the backup. */
export interface Site {
  /** The root directory of the admin machine, as this process sees it. */
  readonly root: string;
  /** The working directory of `admin`, as this process sees it. */
  readonly home: string;
  /** The directory of the backups, as the admin machine sees it. */
  readonly backups: string;
  addressOf(name: Name): Address;
  /**
   * Runs a guide's command on the admin machine, and returns its output.
   * @throws Error if it fails.
   */
  admin(command: string, replacements?: Replacements): Promise<string>;
  /** Copies the member's folder to its host, and starts the member. */
  install(name: Name): Promise<void>;
  /** Copies the backup's folder, and starts the backup. */
  installBackup(): Promise<void>;
  /** Copies one file of a folder over the installed one, and restarts nothing. */
  overwrite(folder: Name | "backup", file: string): Promise<void>;
  /** Kills the host, and leaves an empty one in its place. */
  destroy(name: Name): Promise<void>;
  /** Copies the member's folder and prod.restore to an empty host, and applies that file. */
  applyRestore(name: Name): Promise<void>;
  /** Starts a member that has been restored. */
  start(name: Name): Promise<void>;
}

/** Runs a part of the story, and returns false if it has failed. */
export type Chapter = (title: string, body: () => Promise<void>) => Promise<boolean>;

/** Runs the chapters in their order, until one fails. */
export async function tellStory(site: Site, chapter: Chapter): Promise<void> {
  await using story = new Story(site);
  const chapters = {
    "the cluster starts from its folders": () => story.create(),
    "an application gets access to its prefix": () => story.grant(),
    "the backup follows the load": () => story.backUp(),
    "a dead member is replaced": () => story.replace(),
    "the members present renewed certificates": () => story.renew(),
    "all disks are lost, and the time before a mistake is restored": () => story.restore(),
    "the watcher and the backup continue": () => story.recover(),
  };
  for (const [title, body] of Object.entries(chapters)) {
    if (!(await chapter(title, body))) return;
  }
}

class Story {
  readonly #site: Site;
  readonly #load = new Load();
  #watcher!: Watcher;

  constructor(site: Site) {
    this.#site = site;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#load.stop();
    await this.#watcher?.close();
  }

  async create(): Promise<void> {
    const site = this.#site;
    const inGuide = "a=127.0.0.1 b=127.0.0.2 c=127.0.0.3";
    await site.admin(`skeinutl init prod ${inGuide} --backup-to $PWD/backups`, {
      [inGuide]: FOUNDERS.map((name) => this.#argumentFor(name)).join(" "),
      "$PWD/backups": site.backups,
    });
    for (const name of FOUNDERS) await site.install(name);
    await this.#untilVoters(FOUNDERS);
    await site.admin("skeinctl endpoint health");
  }

  async grant(): Promise<void> {
    await this.#site.admin("skeinctl auth enable");
    await this.#site.admin("skeinctl grant app app/", { "app/": PREFIX });
    this.#load.start(this.#connection("app"));
    this.#watcher = new Watcher(this.#connection("app"), PREFIX);
    await this.#assertNothingLost(FOUNDERS);
    await this.#assertConfined();
  }

  async backUp(): Promise<void> {
    await this.#site.installBackup();
    await this.#load.progress();
    await this.#untilBackedUp(this.#load.lastRevision);
  }

  async replace(): Promise<void> {
    const site = this.#site;
    await site.destroy("c");
    await this.#load.progress();
    await site.admin("skeinctl member provision d=127.0.0.4 --replace c", {
      "d=127.0.0.4": this.#argumentFor("d"),
    });
    await site.install("d");
    await site.overwrite("backup", "endpoints");
    await this.#untilVoters(SURVIVORS);
    await this.#assertNothingLost(SURVIVORS);
  }

  async renew(): Promise<void> {
    const site = this.#site;
    const before = await this.#presentedCertificates();
    const output = await site.admin("skeinutl renew prod");
    // The operator and the application use their folders in place.
    for (const [, folder, file] of output.matchAll(/prod\/([abd]|backup)\/(\S+) is valid/gu)) {
      await site.overwrite(folder as Name | "backup", file!);
    }
    for (const [file, fingerprint] of await this.#presentedCertificates()) {
      assert.notEqual(fingerprint, before.get(file), file);
      assert.equal(fingerprint, new X509Certificate(this.#read(file)).fingerprint256, file);
    }
    await this.#assertNothingLost(SURVIVORS);
  }

  async restore(): Promise<void> {
    const site = this.#site;
    const load = this.#load;
    const saved = load.lastRevision;
    await this.#untilBackedUp(saved);
    const point = new Date().toISOString();
    await load.progress();
    await using application = new Client(this.#connection("app"));
    const deleteAll = () => application.kv.delete(PREFIX, { prefix: true });
    const mistake = (await waitFor("the mistake", deleteAll, OUTAGE_MS_MAX)).header.revision;
    await load.progress();
    await this.#watcher.assertCurrent();
    await this.#untilBackedUp(mistake);
    assert.equal(this.#watcher.rereadCount, 0);
    await Promise.all(SURVIVORS.map((name) => site.destroy(name)));

    const prepare = "skeinutl restore prepare prod.restore --from /var/lib/skein-backup";
    const output = await site.admin(prepare, {
      "/var/lib/skein-backup": `${site.backups} --to-time ${point}`,
    });
    const restored = Number(/^Prepared revision (\d+)/mu.exec(output)![1]);
    const completeMs = Date.parse(/^It has every change before (.*)\.$/mu.exec(output)![1]!);
    assert.ok(restored >= saved && restored >= load.lastRevisionBefore(completeMs), output);
    assert.ok(restored < mistake, output);
    load.forgetAfter(restored);
    for (const name of SURVIVORS) await site.applyRestore(name);
    await Promise.all(SURVIVORS.map((name) => site.start(name)));
    await this.#untilVoters(SURVIVORS);
    await load.progress();
    for (const name of SURVIVORS) await load.verify(this.#connection("app", name));
    await this.#assertConfined();
  }

  async recover(): Promise<void> {
    await this.#watcher.assertCurrent();
    assert.equal(this.#watcher.rereadCount, 1);
    await this.#assertNothingLost(SURVIVORS);
    await this.#untilBackedUp(this.#load.lastRevision);
  }

  #argumentFor(name: Name): string {
    const { host, clientPort, peerPort } = this.#site.addressOf(name);
    return clientPort === 2379 ? `${name}=${host}` : `${name}=${host}:${clientPort}:${peerPort}`;
  }

  #read(file: string): Buffer {
    return readFileSync(path.join(this.#site.home, "prod", file));
  }

  /** The options of `Client.fromEnv()` with a folder, for all members or only for one. */
  #connection(folder: string, only?: Name): ClientOptions {
    const env = { ETCDCTL_FOLDER: path.join(this.#site.home, "prod", folder) };
    const options = optionsFromEnv({ timeoutMs: OUTAGE_MS_MAX }, env);
    if (only === undefined) return options;
    const { host, clientPort } = this.#site.addressOf(only);
    return { ...options, endpoints: `https://${host}:${clientPort}` };
  }

  async #untilVoters(names: readonly Name[]): Promise<void> {
    await using admin = new Client(this.#connection("admin"));
    const areVoters = async (): Promise<boolean> => {
      const { members } = await admin.cluster.memberList();
      if (members.some((each) => each.isLearner || each.clientURLs.length === 0)) return false;
      const voters = members.map(({ name }) => name);
      return voters.sort().join() === names.join();
    };
    await until(areVoters, { ...POLLING, retryOn: (error) => error instanceof EtcdError });
  }

  /** It runs `backup list` in this process, because each poll would start a program. */
  async #untilBackedUp(revision: number): Promise<void> {
    const target = toByteString(path.join(this.#site.root, this.#site.backups));
    const hasRevision = async (): Promise<boolean> => {
      let json = "";
      const out = (text: string): void => void (json += text);
      const world = { ...realWorld(), env: {}, out, err: () => {} };
      const code = await runUtl(["backup", "list", "--from", target, "-w", "json"], world, "0");
      // The command fails until the first snapshot is stored.
      if (code !== 0) return false;
      const backups = JSON.parse(json) as { to: { revision: number } }[];
      return backups.some(({ to }) => to.revision >= revision);
    };
    await until(hasRevision, POLLING);
  }

  async #assertNothingLost(names: readonly Name[]): Promise<void> {
    await this.#load.progress();
    for (const name of names) await this.#load.verify(this.#connection("app", name));
    await this.#watcher.assertCurrent();
  }

  async #assertConfined(): Promise<void> {
    await using application = new Client(this.#connection("app"));
    await assert.rejects(application.kv.get("secret"), /permission denied/u);
  }

  /** The fingerprint that each port presents, by the file in `prod` that should have it. */
  async #presentedCertificates(): Promise<Map<string, string>> {
    const presented = new Map<string, string>();
    const fetch = async (host: string, port: number, ca: string, own: string): Promise<string> => {
      const identity = { cert: this.#read(`${own}.crt`), key: this.#read(`${own}.key`) };
      const socket = tls.connect({ host, port, ca: this.#read(ca), ...identity });
      await once(socket, "secureConnect");
      const { fingerprint256 } = socket.getPeerCertificate();
      socket.destroy();
      return fingerprint256;
    };
    for (const name of SURVIVORS) {
      const { host, clientPort, peerPort } = this.#site.addressOf(name);
      const server = await fetch(host, clientPort, "app/ca.crt", "app/client");
      const peer = await fetch(host, peerPort, "a/tls/peer-ca.crt", "a/tls/peer");
      presented.set(`${name}/tls/server.crt`, server).set(`${name}/tls/peer.crt`, peer);
    }
    return presented;
  }
}
