/** A cluster with its proxies, and what an operator and a writer do to it. */
import { spawn } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import path from "node:path";
import type { HostedMember } from "../../../bench/outage/cluster.ts";
import { OWN_IP } from "../../../bench/outage/network.ts";
import { isListening } from "../../../bench/servers.ts";
import { Client } from "../../../src/client/index.ts";
import { until, waitFor } from "../../until.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { PROXY_ROUTES, titleOf, USERS } from "./plan.ts";
import type { Round, Route } from "./record.ts";

/** The password of every user. */
export const PASSWORD = "secret";
const START_FILE = path.join(import.meta.dirname, "..", "..", "..", "scripts", "start.cjs");
const FIRST_PROXY_PORT = 23790;
/** A short limit, so that a probe does not wait for an answer that a fault has swallowed. */
const PROBE_MS = 1000;
const VALUES_PER_MEGABYTE = 10;

/** Three members and four proxies, which serve all faults of a run. */
export class Stage implements Disposable {
  readonly members: readonly HostedMember[];
  readonly sick: HostedMember;
  /** The client that writes. It has the endpoints of the healthy members. */
  writer!: Client;
  hasUsers = false;
  /** A member of etcd can refuse a token that another member has only just issued. */
  readonly refusesFreshTokens: boolean;
  /** A client of each member, in their order. */
  #clients: Client[] = [];
  readonly #stack = new DisposableStack();
  #puts = 0;

  constructor(members: readonly HostedMember[], server: Round["server"]) {
    this.members = members;
    this.refusesFreshTokens = server === "etcd";
    this.sick = members[0]!;
    this.#connect();
  }

  #connect(): void {
    const login = this.hasUsers ? { auth: { username: "root", password: PASSWORD } } : {};
    const connect = (members: readonly HostedMember[]) =>
      this.#stack.use(new Client({ endpoints: members.map(({ address }) => address), ...login }));
    this.writer = connect(this.members.slice(1));
    this.#clients = this.members.map((member) => connect([member]));
  }

  /** Starts the proxies, with their logs in files whose paths begin with `logPrefix`. */
  async startProxies(logPrefix: string): Promise<void> {
    const commands = { skein: [process.execPath, START_FILE], etcd: [oraclePath("etcd", "3.7")!] };
    for (const route of PROXY_ROUTES) {
      const [file, ...args] = commands[route.proxy!];
      const endpoints = this.endpointsOf({ endpoints: route.endpoints });
      args.push("grpc-proxy", "start", `--endpoints=${endpoints.join()}`);
      args.push(`--listen-addr=${this.endpointsOf(route).join()}`);
      const log = openSync(`${logPrefix}-${route.proxy}-proxy-${route.endpoints}.log`, "w");
      this.#stack.use(spawn(file!, args, { stdio: ["ignore", log, log] }));
      closeSync(log);
    }
    for (const route of PROXY_ROUTES) {
      await until(() => isListening(this.endpointsOf(route)[0]!), { what: titleOf(route) });
    }
  }

  /** The endpoints that a consumer on `route` is given. */
  endpointsOf(route: Route): string[] {
    if (route.proxy !== undefined) {
      return [`${OWN_IP}:${FIRST_PROXY_PORT + PROXY_ROUTES.indexOf(route)}`];
    }
    return (route.endpoints === "one" ? [this.sick] : this.members).map(({ address }) => address);
  }

  /** Switches authentication on if it is off, and gives each user its first role and password. */
  async resetUsers(): Promise<void> {
    const { auth } = this.writer;
    if (!this.hasUsers) {
      for (const user of ["root", ...USERS]) await auth.userAdd(user, PASSWORD);
      await auth.userGrantRole("root", "root");
      await auth.roleAdd("reader");
      await auth.roleGrantPermission("reader", { type: "read", key: "/", prefix: true });
      await auth.enable();
      this.hasUsers = true;
      this.#connect();
    }
    for (const user of USERS) await this.writer.auth.userGrantRole(user, "reader");
    await this.writer.auth.userChangePassword("new-password", PASSWORD);
  }

  /** After this, two users could not create their watches again. */
  async changeUsers(): Promise<void> {
    await this.writer.auth.userRevokeRole("revoked", "reader");
    await this.writer.auth.userChangePassword("new-password", `another ${PASSWORD}`);
  }

  /** Moves the leadership to the sick member or away from it. Returns that member's id. */
  placeLeader(atSick: boolean): Promise<bigint> {
    return waitFor("the leader", async () => {
      const statuses = await Promise.all(this.#clients.map((each) => each.maintenance.status()));
      const ids = statuses.map(({ header }) => header.memberId);
      const leader = statuses.findIndex((status, at) => status.leader === ids[at]);
      if (leader < 0) return null;
      if ((leader === 0) === atSick) return ids[0]!;
      await this.#clients[leader]!.maintenance.moveLeader(ids[atSick ? 0 : 1]!);
      return null;
    });
  }

  /** Puts a new key below `prefix`, and returns its revision. */
  async put(prefix: string, value = ""): Promise<number> {
    this.#puts += 1;
    return (await this.writer.kv.put(`${prefix}${this.#puts}`, value)).header.revision;
  }

  /** Puts large values below `prefix`, one at a time. */
  async putMegabytes(prefix: string, megabytes: number): Promise<void> {
    const value = "x".repeat(1e6 / VALUES_PER_MEGABYTE);
    for (let at = 0; at < megabytes * VALUES_PER_MEGABYTE; at += 1) await this.put(prefix, value);
  }

  /** Repeats a linearizable read until `member` answers it. Returns the store's revision. */
  read(member: HostedMember): Promise<number> {
    const { kv } = this.#clients[this.members.indexOf(member)]!;
    const attempt = async () => (await kv.range("/", { timeoutMs: PROBE_MS })).header.revision;
    return waitFor(`a read at m${member.host}`, attempt);
  }

  /** Waits until every member has applied all writes. Returns the store's revision. */
  async readEverywhere(): Promise<number> {
    return Math.max(...(await Promise.all(this.members.map((member) => this.read(member)))));
  }

  [Symbol.dispose](): void {
    this.#stack.dispose();
  }
}
