/** Two clusters and a witness, each member in a process of its own. */
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { Client } from "../../../src/client/index.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { type Credentials, type Process, ProcessCluster } from "../../compat/cluster/processes.ts";
import { agree, ask, CALL_MS } from "../../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../../until.ts";
import { Relay } from "./relay.ts";

const ROOT = { username: "root", password: "root-password" } as const;
const NOTHING = new Uint8Array(0);
/** Longer than the server waits for a switch-over. */
const ADMIN_MS = 30_000;
const FLAGS = [
  // Warnings about slow calls would push the others out of the kept log.
  ...["--warning-unary-request-duration=1m", "--warning-apply-duration=1m"],
  // On a busy machine, a shorter time causes elections that no scenario asked for.
  ...["--election-timeout=2000", "--heartbeat-interval=200", "--bcrypt-cost=4"],
];

/** One cluster. Other clusters reach it only through its relays. */
export class Site {
  readonly name: string;
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly #relays: readonly Relay[];

  constructor(name: string, cluster: ProcessCluster, relays: readonly Relay[]) {
    this.name = name;
    this.cluster = cluster;
    this.#relays = relays;
    const { credentials } = cluster.members[0]!;
    this.client = new Client({ endpoints: this.endpoints, timeoutMs: ADMIN_MS, ...credentials });
    this.link(true);
  }

  get endpoints(): string[] {
    return this.cluster.members.map(({ endpoint }) => endpoint);
  }

  /** The endpoints for other clusters. */
  get relayed(): string[] {
    return this.#relays.map(({ endpoint }) => endpoint);
  }

  /** Opens or cuts the way from other clusters to this one. */
  link(isOpen: boolean): void {
    for (const [at, relay] of this.#relays.entries()) {
      relay.route(isOpen ? this.endpoints[at]! : null);
    }
  }

  async kill(): Promise<void> {
    await Promise.all(this.cluster.members.map((member) => this.cluster.end(member, "SIGKILL")));
  }

  /** Starts all members again, with the flags that they had. */
  restart(): void {
    for (const member of this.cluster.members) this.cluster.launch(member);
  }

  status(): Promise<pb.FederationStatus> {
    return callFederation(this.client, "Status");
  }

  configure(change: pb.ConfigureRequest["change"]): Promise<pb.FederationStatus> {
    const request = pb.encodeConfigureRequestToBytes({ change, force: false });
    return callFederation(this.client, "Configure", request);
  }

  /** Makes this standby the primary. The primary refuses that while the standby is behind. */
  async switchOver(): Promise<void> {
    const { epoch } = await this.status();
    await waitFor(`switch-over to ${this.name}`, async () => {
      const status = await this.status();
      return status.epoch > epoch || callFederation(this.client, "Switchover");
    });
    await this.serves("PRIMARY", epoch + 1);
  }

  /** Waits until every member serves in this role and epoch. */
  async serves(role: "PRIMARY" | "STANDBY", epoch: number): Promise<void> {
    for (const member of this.cluster.members) {
      await waitFor(`${this.name} as ${role} of epoch ${epoch}`, async () => {
        const status = await ask(member, CALL_MS, (client) => callFederation(client, "Status"));
        const hasRole = status.role === pb.FederationRole[role] && status.epoch === epoch;
        return hasRole && status.serving && !status.seeding;
      });
    }
  }

  async stop(): Promise<void> {
    this.client.close();
    for (const relay of this.#relays) relay.close();
    await this.cluster.stop();
  }
}

async function callFederation(client: Client, method: string, request: Uint8Array = NOTHING) {
  const reply = await client.call(`/skeinpb.Federation/${method}`, request);
  return pb.decodeFederationStatus(reply, 0, reply.length);
}

export interface SitesOptions {
  /** Of each of the two clusters. */
  readonly members: number;
  /**
   * Turns on authentication with these tokens, TLS, and encryption at rest with a key for each
   * cluster. A simple token is valid in one cluster only, so a client that spreads its calls over
   * both needs JWT.
   */
  readonly tokens?: "simple" | "jwt";
  readonly flags?: readonly string[];
}

/** `east` begins as the primary, and `west` as its asynchronous standby. */
export class Sites {
  east!: Site;
  west!: Site;
  witness!: Site;
  credentials: Credentials = {};
  readonly #dir = mkdtempSync(`${tmpdir()}/skein-federation-`);
  readonly #all: Site[] = [];
  #scheme: "http" | "https" = "http";
  #flags = FLAGS;

  /** The members of both clusters. */
  get members(): Process[] {
    return [...this.east.cluster.members, ...this.west.cluster.members];
  }

  /** Resolves when the standby follows and the primary has its lease. */
  async start({ members, tokens, flags = [] }: SitesOptions): Promise<void> {
    if (tokens !== undefined) await this.#secure(tokens);
    const [east, witness] = await Promise.all([
      this.#startSite("east", members, flags),
      this.#startSite("witness", 1, []),
    ]);
    this.east = east;
    this.witness = witness;
    for (const site of [east, witness]) await this.#prepare(site);
    const standbyOf = `--standby-of=${this.#urls(east.relayed).join()}`;
    this.west = await this.#startSite("west", members, [...flags, standbyOf]);
    await this.west.serves("STANDBY", 1);
    const endpoints = this.#urls(witness.endpoints);
    await east.configure({ case: "witness", value: { endpoints, ttlSeconds: 0 } });
    await east.serves("PRIMARY", 1);
    await waitFor("the witness at the standby", async () => !!(await this.west.status()).witness);
  }

  /** Waits until the members of both clusters have the newest revision, and compares hashes. */
  async agree(): Promise<void> {
    const { header } = await waitFor("a read", () => this.east.client.kv.range("any"));
    await agree(this.members, header.revision);
  }

  /** The end of each member's log. */
  logs(): string {
    const logOf = ({ name, cluster }: Site): string[] =>
      cluster.members.map(({ id, log }) => `${name} ${id}\n${log.slice(-2000)}`);
    return this.#all.flatMap(logOf).join("\n");
  }

  async stop(): Promise<void> {
    await Promise.all(this.#all.map((site) => site.stop()));
    rmSync(this.#dir, { recursive: true, force: true });
  }

  #urls(endpoints: readonly string[]): string[] {
    return endpoints.map((endpoint) => `${this.#scheme}://${endpoint}`);
  }

  async #secure(tokens: "simple" | "jwt"): Promise<void> {
    const authority = await TestAuthority.create(this.#dir);
    const { certFile, keyFile } = await authority.issue("member");
    const caFile = authority.own.certFile;
    writeFileSync(`${this.#dir}/password`, ROOT.password);
    const serving = (prefix: string): string[] => [
      `--${prefix}cert-file=${certFile}`,
      `--${prefix}key-file=${keyFile}`,
    ];
    const calling = (prefix: string): string[] => [
      `--${prefix}-trusted-ca-file=${caFile}`,
      `--${prefix}-user=${ROOT.username}`,
      `--${prefix}-password-file=${this.#dir}/password`,
    ];
    this.#flags = [
      ...[...FLAGS, ...serving(""), ...serving("peer-"), `--peer-trusted-ca-file=${caFile}`],
      ...[...calling("federation"), ...calling("witness")],
    ];
    if (tokens === "jwt") {
      writeFileSync(`${this.#dir}/jwt.key`, randomBytes(32).toString("hex"));
      this.#flags.push(`--auth-token=jwt,priv-key=${this.#dir}/jwt.key,sign-method=HS256`);
    }
    this.#scheme = "https";
    this.credentials = { tls: { caFile }, auth: ROOT };
  }

  async #startSite(name: string, members: number, more: readonly string[]): Promise<Site> {
    const relays = await Promise.all(Array.from({ length: members }, () => Relay.start()));
    const advertised = this.#urls(relays.map(({ endpoint }) => endpoint)).join();
    const flags = [...this.#flags, ...more, `--federation-name=${name}`];
    flags.push(`--federation-advertise-urls=${advertised}`);
    if (this.#scheme === "https") {
      const keyFile = `${this.#dir}/${name}.key`;
      writeFileSync(keyFile, randomBytes(32).toString("base64"), { mode: 0o600 });
      flags.push(`--encryption-key-file=${keyFile}`);
    }
    const options = { flags, scheme: this.#scheme, credentials: this.credentials };
    const cluster = await ProcessCluster.start(
      relays.map(() => "skein"),
      options,
    );
    const site = new Site(name, cluster, relays);
    this.#all.push(site);
    return site;
  }

  async #prepare({ name, client }: Site): Promise<void> {
    await waitFor(`start of ${name}`, () => client.kv.range("any"));
    if (this.credentials.auth === undefined) return;
    await client.auth.userAdd(ROOT.username, ROOT.password);
    await client.auth.userGrantRole(ROOT.username, "root");
    await client.auth.enable();
  }
}
