/** Users and roles. */
import { intersect, type KeyRange, singleKey } from "../lib/bytes.ts";
import { ApiError, call, Code, currentUser, mapCalls } from "./gateway.ts";

export type Access = "READ" | "WRITE" | "READWRITE";

/** A permission as the gateway sends it. */
export interface Permission {
  readonly permType?: Access;
  readonly key?: string;
  readonly range_end?: string;
}

const EVERYTHING: readonly KeyRange[] = [{ start: "", end: "" }];

export function rangeOf({ key = "", range_end = "" }: Permission): KeyRange {
  const start = atob(key);
  const end = atob(range_end);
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
  const user = currentUser.peek();
  if (user === undefined) return EVERYTHING;
  try {
    const roles = await rolesOf(user);
    if (roles.includes("root")) return EVERYTHING;
    // skeinctl names a user even while roles have no effect. etcd may refuse this call.
    const { enabled } = await call<{ enabled?: boolean }>("auth/status").catch(() => ({
      enabled: true,
    }));
    if (!enabled) return EVERYTHING;
    const permissions = (await mapCalls(roles, permissionsOf)).flat();
    return permissions.filter(({ permType }) => permType !== "WRITE").map(rangeOf);
  } catch {
    return EVERYTHING;
  }
}

/** The parts of `range` that lie in `allowed`. @throws ApiError if there are none. */
export function readableParts(range: KeyRange, allowed: readonly KeyRange[]): KeyRange[] {
  const parts = intersect(range, allowed);
  if (parts.length === 0) throw new ApiError(Code.denied, "permission denied");
  return parts;
}
