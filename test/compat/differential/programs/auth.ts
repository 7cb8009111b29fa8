/** Adds users, roles and caller identities to a random program. */
import type { Fields } from "../schema.ts";
import type { Call, Step } from "../steps.ts";
import { drawCall } from "./mix.ts";
import type { Values } from "./values.ts";

const text = (value: string): Uint8Array => Buffer.from(value);
const PASSWORD = text("pw");
/** Invariant: no program changes root's password, because the tester needs it for its own calls. */
export const ROOT_LOGIN = { name: text("root"), password: PASSWORD } as const;
const USERS = ["ann", "bob", "jö"];
const ROLES = ["r1", "r2", "rö"];
/** bcrypt accepts at most 72 bytes. */
const ODD_PASSWORDS = ["", "other", "x".repeat(72), "x".repeat(73)].map(text);
/** Share of the steps that an Auth call precedes. */
const AUTH_CALL_CHANCE = 0.25;
/** In a larger role, etcd's unstable sort decides the order of permissions with equal keys. */
const ROLE_PERMISSIONS_MAX = 12;
const WEIGHTS: readonly (readonly [Call, number])[] = [
  ["RoleGrantPermission", 12],
  ["RoleRevokePermission", 4],
  ["UserGrantRole", 6],
  ["UserRevokeRole", 2],
  ["UserAdd", 3],
  ["UserDelete", 0.7],
  ["UserChangePassword", 1.5],
  ["RoleAdd", 3],
  ["RoleDelete", 0.7],
  ["UserGet", 3],
  ["RoleGet", 5],
  ["UserList", 1],
  ["RoleList", 1],
  ["AuthStatus", 2],
  ["Authenticate", 3],
  ["AuthEnable", 3],
  ["AuthDisable", 0.5],
];

function forEachName(call: Call, names: readonly string[], more: Fields = {}): Step[] {
  return names.map((name) => ({ call, fields: { name: text(name), ...more } }));
}

/** Disables authentication and deletes all users and roles. */
export const AUTH_RESET: readonly Step[] = [
  { call: "AuthDisable", fields: {} },
  ...forEachName("UserDelete", [...USERS, "root"]),
  // With the salted passwords gone, this compares the stored roles and the auth revision.
  { call: "Hash", fields: {} },
  ...forEachName("RoleDelete", [...ROLES, "root"]),
];

/** Runs `program` under authentication, with random callers and random Auth calls in between. */
export function withAuth(program: readonly Step[], values: Values): Step[] {
  const maker = new AuthMaker(values);
  const logins = forEachName("Authenticate", USERS, { password: PASSWORD });
  const steps = [...maker.setup(), ...logins];
  for (const step of program) {
    if (values.chance(AUTH_CALL_CHANCE)) {
      const change = maker.step(drawCall(values.prng, WEIGHTS));
      steps.push(values.chance(0.25) ? { ...change, caller: maker.caller() } : change);
      // A change makes every JWT stale. Some callers keep the stale token.
      steps.push(...logins.filter(() => values.chance(0.8)));
    }
    // Hash covers the salted passwords.
    if (step.call === "Hash") continue;
    // Only root can clear an alarm.
    const isRoot = step.call === "Alarm" || values.chance(0.15);
    steps.push(isRoot ? step : { ...step, caller: maker.caller() });
  }
  return [...steps, ...AUTH_RESET];
}

class AuthMaker {
  readonly #values: Values;
  /** Earlier grants, so that revocations and repeated grants often match one. */
  readonly #grants: { readonly name: Uint8Array; readonly range: Fields }[] = [];
  readonly #grantCounts = new Map<string, number>();
  /** The users that may have been added with `no_password`. */
  readonly #passwordless = new Set<string>();

  constructor(values: Values) {
    this.#values = values;
  }

  setup(): Step[] {
    return [
      ...forEachName("UserAdd", [...USERS, "root"], { password: PASSWORD }),
      ...forEachName("RoleAdd", ROLES),
      ...forEachName("UserGrantRole", ["root"], { role: text("root") }),
      ...USERS.flatMap((user, at) =>
        forEachName("UserGrantRole", [user], { role: text(ROLES[at]!) }),
      ),
      ...Array.from({ length: 15 }, () => this.step("RoleGrantPermission")),
      this.step("AuthEnable"),
    ];
  }

  caller(): string {
    return this.#values.pick(this.#values.chance(0.06) ? ["anonymous", "forged"] : USERS);
  }

  step(call: Call): Step {
    return { call, fields: this.#fields(call) };
  }

  /** The encoder ignores fields that the call's request does not have. */
  #fields(call: Call): Fields {
    const values = this.#values;
    if (call === "RoleGrantPermission") {
      const { name, range } = this.#grant(0.15);
      const count = (this.#grantCounts.get(String(name)) ?? 0) + 1;
      this.#grantCounts.set(String(name), count);
      return count > ROLE_PERMISSIONS_MAX || values.chance(0.02)
        ? { name }
        : { name, perm: { type: values.enumNumber(3), ...range } };
    }
    if (call === "RoleRevokePermission") {
      const { name, range } = this.#grant(0.8);
      return { name, ...range };
    }
    const name = this.#name(call.startsWith("Role") ? ROLES : USERS);
    const mayBeOdd = name !== "root";
    const role = text(this.#name(ROLES));
    let password = mayBeOdd && values.chance(0.25) ? values.pick(ODD_PASSWORDS) : PASSWORD;
    const options = mayBeOdd && values.chance(0.2) ? values.flag("no_password", 0.5) : undefined;
    if (call === "UserAdd" && options?.["no_password"]) this.#passwordless.add(name);
    // Unlike etcd, Skein refuses a password for such a user, and a login with an empty one.
    if (call === "UserChangePassword" && this.#passwordless.has(name)) password = text("");
    if (call === "Authenticate" && password.length === 0) password = text("wrong");
    return { name: text(name), role, password, ...(options && { options }) };
  }

  #name(usual: readonly string[]): string {
    return this.#values.pick(this.#values.chance(0.1) ? ["root", "root", ""] : usual);
  }

  #grant(repeatChance: number): { readonly name: Uint8Array; readonly range: Fields } {
    const values = this.#values;
    if (this.#grants.length > 0 && values.chance(repeatChance)) return values.pick(this.#grants);
    const range = { key: values.key(), ...values.rangeEnd(0.8) };
    this.#grants.push({ name: text(this.#name(ROLES)), range });
    return this.#grants.at(-1)!;
  }
}
