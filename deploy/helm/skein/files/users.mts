/** Makes the cluster's users match the chart's `auth` values. */
import { isDeepStrictEqual } from "node:util";
import { log, run } from "./pod.mts";

interface User {
  readonly name: string;
  readonly permissions?: readonly { readonly prefix: string; readonly access: string }[];
}

/** Each user of the chart has one role with this prefix. Other users and roles are left alone. */
const ROLE_PREFIX = "chart:";
/** By the number that etcd's API has for each. */
const ACCESS_NAMES = ["read", "write", "readwrite"];

/** `auth.users`; null without `auth.enabled`. User `i` has its password in `PASSWORD_i`. */
export const USERS = JSON.parse(process.env["AUTH_USERS"] ?? "null") as readonly User[] | null;

/** Why the password from a user's Secret cannot be set, with the remedy; otherwise undefined. */
export function passwordProblem(name: string, password: string | undefined): string | undefined {
  if (password === undefined || /^.+$/.test(password)) return undefined;
  const remedy = "correct its Secret, and restart the pods";
  return `the password of ${name} is empty or has a line break; ${remedy}`;
}

/** @throws Error for the first user whose Secret has no usable password. */
export function requireUsablePasswords(users: readonly User[]): void {
  for (const [at, { name }] of users.entries()) {
    const problem = passwordProblem(name, process.env[`PASSWORD_${at}`]);
    if (problem !== undefined) throw new Error(problem);
  }
}

/** The users and roles at one endpoint. Each method is safe to repeat after a failure. */
export class Accounts {
  readonly #env: NodeJS.ProcessEnv;

  constructor(endpoint: string) {
    // The private member has no TLS, and skeinctl refuses TLS settings that it cannot use.
    const noTls = { ETCDCTL_CACERT: undefined, ETCDCTL_CERT: undefined, ETCDCTL_KEY: undefined };
    this.#env = { ETCDCTL_ENDPOINTS: endpoint, ...(endpoint.startsWith("http://") && noTls) };
  }

  /** Asks without a login, because a restored cluster may have other passwords. */
  async isEnabled(): Promise<boolean> {
    const env = { ...this.#env, ETCDCTL_USER: undefined };
    return (await run(["skeinctl", "auth", "status"], { env })).stdout.includes("Status: true");
  }

  /** @throws Error unless this pod's credentials have root's rights. */
  async requireRoot(): Promise<void> {
    await this.#list("user").catch((cause: Error) => {
      throw new Error(`cannot log in to that cluster: ${cause.message}`, { cause });
    });
  }

  /** Creates root, and enables authentication. */
  async enable(): Promise<void> {
    const password = process.env["ROOT_PASSWORD"];
    const exists = (await this.#list("user")).includes("root");
    if (!exists || password !== undefined) await this.#setPassword("root", exists, password);
    await this.#skeinctl(["auth", "enable"]);
  }

  /**
   * Creates and updates `users`, and deletes the users that the values no longer list. Passwords
   * come last, so that a bad Secret keeps no permission from being taken away.
   */
  async apply(users: readonly User[]): Promise<void> {
    const names = await this.#list("user");
    const roles = await this.#list("role");
    for (const role of roles.filter((each) => each.startsWith(ROLE_PREFIX))) {
      const name = role.slice(ROLE_PREFIX.length);
      if (users.some((user) => user.name === name)) continue;
      if (names.includes(name)) await this.#skeinctl(["user", "delete", name]);
      await this.#skeinctl(["role", "delete", role]);
    }
    for (const { name, permissions = [] } of users) {
      const role = ROLE_PREFIX + name;
      if (!roles.includes(role)) await this.#skeinctl(["role", "add", role]);
      await this.#setPermissions(role, permissions);
    }
    for (const [at, { name }] of users.entries()) {
      const password = process.env[`PASSWORD_${at}`];
      if (passwordProblem(name, password) !== undefined) continue;
      await this.#setPassword(name, names.includes(name), password);
      await this.#skeinctl(["user", "grant-role", name, ROLE_PREFIX + name]);
    }
    requireUsablePasswords(users);
    log("authentication is enabled, and the users are up to date");
  }

  /** @throws Error unless the cluster has just these users of the chart, with their permissions. */
  async requireApplied(users: readonly User[]): Promise<void> {
    const roles = (await this.#list("role")).filter((role) => role.startsWith(ROLE_PREFIX));
    const former = roles.find((role) => !users.some(({ name }) => ROLE_PREFIX + name === role));
    if (former !== undefined) throw new Error(`the role ${former} is not deleted yet`);
    for (const { name, permissions = [] } of users) {
      const role = ROLE_PREFIX + name;
      const wanted = new Map(permissions.map(({ prefix, access }) => [prefix, access]));
      const isApplied =
        isDeepStrictEqual(await this.#permissionsOf(role), wanted) &&
        (await this.#skeinctl(["user", "get", name])).includes(role);
      if (!isApplied) throw new Error(`the user ${name} still has other permissions`);
    }
  }

  /** The default is a password that nobody knows: a user without one could never get one. */
  async #setPassword(name: string, exists: boolean, password: string = crypto.randomUUID()) {
    const problem = passwordProblem(name, password);
    if (problem !== undefined) throw new Error(problem);
    await this.#skeinctl(["user", exists ? "passwd" : "add", name], `${password}\n`.repeat(2));
  }

  async #setPermissions(role: string, wanted: NonNullable<User["permissions"]>): Promise<void> {
    for (const prefix of (await this.#permissionsOf(role)).keys()) {
      if (wanted.some((each) => each.prefix === prefix)) continue;
      await this.#skeinctl(["role", "revoke-permission", "--prefix", "--", role, prefix]);
    }
    for (const { prefix, access } of wanted) {
      await this.#skeinctl(["role", "grant-permission", "--prefix", "--", role, access, prefix]);
    }
  }

  /** The access of a role, by prefix. */
  async #permissionsOf(role: string): Promise<Map<string, string>> {
    const json = await this.#skeinctl(["role", "get", role, "--write-out=json"]);
    const { perm = [] } = JSON.parse(json) as { perm?: { key: string; permType?: number }[] };
    // The empty prefix is stored as a zero byte.
    const prefixOf = (key: string): string =>
      Buffer.from(key, "base64").toString().replace("\0", "");
    return new Map(perm.map(({ key, permType = 0 }) => [prefixOf(key), ACCESS_NAMES[permType]!]));
  }

  async #list(kind: "user" | "role"): Promise<string[]> {
    return (await this.#skeinctl([kind, "list"])).split("\n");
  }

  async #skeinctl(args: readonly string[], input = ""): Promise<string> {
    return (await run(["skeinctl", ...args], { env: this.#env, input })).stdout;
  }
}
