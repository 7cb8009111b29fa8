// Every command that takes a member takes its id or its name.

import { parseUint64 } from "../../../base/go/go-number.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import type { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";

type Members = readonly { readonly id: bigint; readonly name: string }[];

/**
 * The id of the member that has `given`, a byte string, as its name or its hexadecimal id.
 * @throws ToolError if that fits several members. Names need not be unique.
 */
export function findMember(members: Members, given: string): bigint | undefined {
  const parsed = parseUint64(given, 16, "");
  const found = members.filter(
    ({ id, name }) =>
      ("value" in parsed && id === parsed.value) || (name !== "" && toByteString(name) === given),
  );
  if (found.length <= 1) return found[0]?.id;
  const ids = found.map(({ id }) => id.toString(16).padStart(16, "0")).join(", ");
  throw new ToolError(Exit.badArgs, `${goQuote(given)} fits several members; give one of ${ids}`);
}

/**
 * As `findMember`, with the cluster's members. As in etcdctl, a complete id needs no member list,
 * and the server gets to refuse an unknown id. @throws ToolError, EtcdError
 */
export async function resolveMember(
  client: Client,
  given: string,
  timeoutMs: number,
): Promise<bigint> {
  const parsed = parseUint64(given, 16, goQuote(given));
  if ("value" in parsed && given.length === 16) return parsed.value;
  // Ids are never reused, so an outdated list can only lead to a refusal.
  const { members } = await client.cluster.memberList({ serializable: true, timeoutMs });
  const id = findMember(members, given);
  if (id !== undefined) return id;
  if ("value" in parsed) return parsed.value;
  const names = members.map((each) => each.name || `${each.id.toString(16)} (not started)`);
  throw new ToolError(
    Exit.badArgs,
    `bad member ID arg (${parsed.error}), expecting ID in Hex ` +
      `or the name of a member: ${toByteString(names.sort().join(", "))}`,
  );
}
