/** Makes the cluster's users match the chart's `auth` values. */
import { log, run } from "./pod.mts";

interface User {
  readonly name: string;
  readonly permissions?: readonly { readonly prefix: string; readonly access: string }[];
}

/** Each user of the chart has one role with this prefix. Other users and roles are left alone. */
const ROLE_PREFIX = "chart:";

/** `auth.users`; null without `auth.enabled`. User `i` has its password in `PASSWORD_i`. */
export const USERS = JSON.parse(process.env["AUTH_USERS"] ?? "null") as readonly User[] | null;

/** Why the password from a user's Secret cannot be set, with the remedy; otherwise undefined. */
export function passwordProblem(name: string, password: string | undefined): string | undefined {
  if (password === undefined || /^.+$/.test(password)) return undefined;
  const remedy = "correct its Secret, and restart the pods";
  return `the password of ${name} is empty or has a line break; ${remedy}`;
}

/** The users and roles at one endpoint. Each method is safe to repeat after a failure. */
export class Accounts {
  readonly #env: NodeJS.ProcessEnv;

  constructor(endpoint: string) {
    this.#env = { ETCDCTL_ENDPOINTS: endpoint };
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

  /** Creates and updates `users`, and deletes the users that the values no longer list. */
  async apply(users: readonly User[]): Promise<void> {
    const names = await this.#list("user");
    const roles = await this.#list("role");
    for (const role of roles.filter((each) => each.startsWith(ROLE_PREFIX))) {
      const name = role.slice(ROLE_PREFIX.length);
      if (users.some((user) => user.name === name)) continue;
      if (names.includes(name)) await this.#skeinctl(["user", "delete", name]);
      await this.#skeinctl(["role", "delete", role]);
    }
    for (const [at, { name, permissions = [] }] of users.entries()) {
      const role = ROLE_PREFIX + name;
      if (!roles.includes(role)) await this.#skeinctl(["role", "add", role]);
      await this.#setPermissions(role, permissions);
      await this.#setPassword(name, names.includes(name), process.env[`PASSWORD_${at}`]);
      await this.#skeinctl(["user", "grant-role", name, role]);
    }
    log("authentication is enabled, and the users are up to date");
  }

  /** The default is a password that nobody knows: a user without one could never get one. */
  async #setPassword(name: string, exists: boolean, password: string = crypto.randomUUID()) {
    const problem = passwordProblem(name, password);
    if (problem !== undefined) throw new Error(problem);
    await this.#skeinctl(["user", exists ? "passwd" : "add", name], `${password}\n`.repeat(2));
  }

  async #setPermissions(role: string, wanted: NonNullable<User["permissions"]>): Promise<void> {
    const json = await this.#skeinctl(["role", "get", role, "--write-out=json"]);
    for (const { key } of (JSON.parse(json) as { perm?: { key: string }[] }).perm ?? []) {
      // The empty prefix is stored as a zero byte.
      const prefix = Buffer.from(key, "base64").toString().replace("\0", "");
      if (wanted.some((each) => each.prefix === prefix)) continue;
      await this.#skeinctl(["role", "revoke-permission", "--prefix", "--", role, prefix]);
    }
    for (const { prefix, access } of wanted) {
      await this.#skeinctl(["role", "grant-permission", "--prefix", "--", role, access, prefix]);
    }
  }

  async #list(kind: "user" | "role"): Promise<string[]> {
    return (await this.#skeinctl([kind, "list"])).split("\n");
  }

  async #skeinctl(args: readonly string[], input = ""): Promise<string> {
    return (await run(["skeinctl", ...args], { env: this.#env, input })).stdout;
  }
}
