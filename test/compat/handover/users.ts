import assert from "node:assert/strict";
import type { Prng } from "../../../src/base/prng.ts";
import { message, parse, type Value } from "../errors/proto-writer.ts";
import { frame, type RawAnswer, RawClient } from "../errors/raw-client.ts";

/** Few names, so that requests meet. There is no user root, so every AuthEnable fails. */
const USERS = ["", "ann", "bob", "cy", "zoë"];
/** The last two have another order in UTF-16 than in UTF-8. */
const ROLES = ["", "root", "reader", "\uff21", "\u{1f511}"];
const KEYS = ["", "a", "b"];
const RANGE_ENDS = ["", "\0", "b"];
/** In base64: a hash of no password, and three that are malformed. */
const HASHES = ["aGFzaA==", "aGFzaA", "a-_A", "!"];
/** Status codes of requests that the rules refuse: Unknown, InvalidArgument, FailedPrecondition. */
const REFUSALS = [2, 3, 9];
/** Beyond this, etcd's order of a role's permissions with the same key is not defined. */
const PERMISSIONS_MAX = 12;
/** Requests that are in flight when etcd is killed. */
const RUSHED = 30;

type Fields = readonly (readonly [number, Value])[];

/** What a server reports about users and roles. */
interface Report {
  revision: number;
  readonly users: Set<string>;
  readonly roles: Set<string>;
  /** The answers to UserGet and RoleGet for each name, errors included. */
  readonly details: readonly string[];
}

/** Users and roles in a directory that several servers use and change in turn. */
export class HandedUsers {
  readonly #prng: Prng;
  readonly #passwords = new Map<string, string>();
  #expected: Report | null = null;
  /** Users that were being added at the last kill. */
  #doubtful: string[] = [];
  #client: RawClient | null = null;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** The auth revision that the next server has at least. */
  get revision(): number {
    return this.#expected?.revision ?? 1;
  }

  /** Switches to the next server, and checks that it reports what the one before has left. */
  async meet(endpoint: string): Promise<void> {
    this.#connect(endpoint);
    const found = await this.#report();
    this.#expected ??= found;
    for (const name of this.#doubtful.splice(0)) if (found.users.has(name)) this.#expectUser(name);
    assert.deepEqual(found, this.#expected);
  }

  /** Sends requests of all kinds, one by one, for as long as `goesOn` says; many fail. */
  async change(goesOn: (done: number) => boolean): Promise<void> {
    for (let done = 0; goesOn(done); done += 1) await this.#step();
    this.#expected = await this.#report();
  }

  /**
   * Adds many users at once, and returns when a few are answered: the moment to kill etcd. Newer
   * ones commit such a change before they answer, so only unanswered ones are left to replay.
   */
  async rush(): Promise<void> {
    this.#doubtful = Array.from({ length: RUSHED }, (_, at) => `<late ${this.revision} ${at}>`);
    const calls = this.#doubtful.map((name) =>
      this.#call("UserAdd", [1, name], [3, message([1, true])]),
    );
    await Promise.race(calls.slice(RUSHED / 3));
  }

  /**
   * After that kill: all users whose names are in the bytes of the log have to be found, except for
   * the last one, whose record may be torn.
   */
  expectLogged(log: Buffer): void {
    const places = this.#doubtful.map((name) => ({ name, at: log.indexOf(name) }));
    const logged = places.filter(({ at }) => at >= 0).toSorted((a, b) => a.at - b.at);
    for (const { name } of logged.slice(0, -1)) this.#expectUser(name);
  }

  /** Adds root and switches authentication on. */
  async enable(): Promise<void> {
    assert.ok(await this.#add("root"));
    await this.#must("UserGrantRole", [1, "root"], [2, "root"]);
    await this.#must("AuthEnable");
  }

  /** Checks that a server lets each user in with the right password only. Returns their number. */
  async logIn(endpoint: string): Promise<number> {
    this.#connect(endpoint);
    assert.ok(!(await this.#try("UserList")), "a call without a token must be refused");
    for (const [name, password] of this.#passwords) {
      await this.#must("Authenticate", [1, name], [2, password]);
      assert.ok(!(await this.#try("Authenticate", [1, name], [2, "wrong"])));
    }
    return this.#passwords.size;
  }

  /** Closes the connection to the present server. */
  close(): void {
    this.#client?.close();
  }

  #expectUser(name: string): void {
    const expected = this.#expected!;
    if (!expected.users.has(name)) expected.revision += 1;
    expected.users.add(name);
  }

  #connect(endpoint: string): void {
    this.close();
    this.#client = new RawClient(endpoint);
  }

  async #step(): Promise<void> {
    const pick = <T>(list: readonly T[]): T => list[this.#prng.below(list.length)]!;
    const user = pick(USERS);
    const role = pick(ROLES);
    const range: Fields = [
      [2, pick(KEYS)],
      [3, pick(RANGE_ENDS)],
    ];
    const building = [
      () => this.#add(user),
      () => this.#try("RoleAdd", [1, role]),
      () => this.#try("UserGrantRole", [1, user], [2, role]),
      () => this.#grant(role, message([1, this.#prng.below(3)], ...range)),
    ];
    const others = [
      () => this.#try("UserAdd", [1, user], [2, "unused"], [3, message([1, true])]),
      () => this.#changePassword(user),
      () => this.#lockOut("UserChangePassword", user, [3, pick(HASHES)]),
      () => this.#lockOut("UserDelete", user),
      () => this.#try("UserRevokeRole", [1, user], [2, role]),
      () => this.#try("RoleRevokePermission", [1, role], ...range),
      () => this.#try("RoleDelete", [1, role]),
      () => this.#try(pick(["AuthEnable", "AuthDisable", "RoleGrantPermission"])),
    ];
    await pick(this.#prng.chance(0.6) ? building : others)();
  }

  async #add(name: string): Promise<boolean> {
    const password = `secret ${this.#prng.uint32()}`;
    const isDone = await this.#try("UserAdd", [1, name], [2, password]);
    if (isDone) this.#passwords.set(name, password);
    return isDone;
  }

  async #changePassword(name: string): Promise<boolean> {
    const password = `changed ${this.#prng.uint32()}`;
    const isDone = await this.#try("UserChangePassword", [1, name], [2, password]);
    if (isDone && this.#passwords.has(name)) this.#passwords.set(name, password);
    return isDone;
  }

  /** Sends a request after whose success the user cannot log in any more. */
  async #lockOut(method: string, name: string, ...fields: Fields): Promise<boolean> {
    const isDone = await this.#try(method, [1, name], ...fields);
    if (isDone) this.#passwords.delete(name);
    return isDone;
  }

  async #grant(role: string, permission: Uint8Array): Promise<boolean> {
    // Root does not show how many it has.
    if (role === "root") return false;
    const held = listOf(await this.#call("RoleGet", [1, role]), "hex");
    return (
      held.length < PERMISSIONS_MAX && this.#try("RoleGrantPermission", [1, role], [2, permission])
    );
  }

  async #report(): Promise<Report> {
    const get = async (method: string, name: string): Promise<string> => {
      const answer = await this.#call(method, [1, name]);
      return `${method} ${name}: ${answer.code} ${answer.message} ${listOf(answer, "hex").join()}`;
    };
    const [status, users, roles, ...details] = await Promise.all([
      this.#must("AuthStatus"),
      this.#must("UserList"),
      this.#must("RoleList"),
      ...USERS.map((name) => get("UserGet", name)),
      // About the role root, etcd 3.5 answers differently from later versions.
      ...ROLES.filter((name) => name !== "root").map((name) => get("RoleGet", name)),
    ]);
    return {
      revision: Number(parse(status.messages[0]!).get(3)![0]),
      users: new Set(listOf(users, "utf8")),
      roles: new Set(listOf(roles, "utf8")),
      details,
    };
  }

  /** False when the rules refuse the request. @throws Error when it fails for another reason. */
  async #try(method: string, ...fields: Fields): Promise<boolean> {
    const answer = await this.#call(method, ...fields);
    assert.ok(answer.code === 0 || REFUSALS.includes(answer.code), `${method}: ${answer.message}`);
    return answer.code === 0;
  }

  async #must(method: string, ...fields: Fields): Promise<RawAnswer> {
    const answer = await this.#call(method, ...fields);
    assert.equal(answer.code, 0, `${method}: ${answer.message}`);
    return answer;
  }

  #call(method: string, ...fields: Fields): Promise<RawAnswer> {
    const body = frame(message(...fields));
    return this.#client!.call({ path: `/etcdserverpb.Auth/${method}`, body });
  }
}

/** The list that follows the header of an answer; empty after an error. */
function listOf({ messages }: RawAnswer, encoding: "hex" | "utf8"): string[] {
  const items = messages.flatMap((each) => parse(each).get(2) ?? []);
  return items.map((item) => Buffer.from(item as Uint8Array).toString(encoding));
}
