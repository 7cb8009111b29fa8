/** Users and roles. */
import { type KeyRange, singleKey } from "../lib/bytes.ts";
import { call, login, mapCalls } from "./gateway.ts";

export type Access = "READ" | "WRITE" | "READWRITE";

/** A permission as the gateway sends it. */
export interface Permission {
  readonly permType?: Access;
  readonly key?: string;
  readonly range_end?: string;
}

const EVERYTHING: readonly KeyRange[] = [{ start: "", end: "" }];

export function rangeOf({ key = "", range_end = "" }: Permission): KeyRange {
  const [start, end] = [atob(key), atob(range_end)];
  if (end === "") return singleKey(start);
  return { start: start === "\0" ? "" : start, end: end === "\0" ? "" : end };
}

export async function rolesOf(name: string): Promise<string[]> {
  return (await call<{ roles?: string[] }>("auth/user/get", { name })).roles ?? [];
}

export async function permissionsOf(role: string): Promise<Permission[]> {
  return (await call<{ perm?: Permission[] }>("auth/role/get", { role })).perm ?? [];
}

/**
 * The ranges that the user may read. The member refuses a Range that reaches outside them. If they
 * cannot be read, as without a quorum, the member is left to decide.
 */
export async function readableRanges(): Promise<readonly KeyRange[]> {
  const user = login.peek()?.user;
  if (user === undefined) return EVERYTHING;
  try {
    const roles = await rolesOf(user);
    if (roles.includes("root")) return EVERYTHING;
    const permissions = (await mapCalls(roles, permissionsOf)).flat();
    return permissions.filter(({ permType }) => permType !== "WRITE").map(rangeOf);
  } catch {
    return EVERYTHING;
  }
}
