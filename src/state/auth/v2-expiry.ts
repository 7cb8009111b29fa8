/**
 * Servers of the v2 API delete a node at the time in its value, with their own rights
 * (docs/design/programs.md#the-v2-api).
 * So a put of such a value schedules a deletion, as a put with a lease does.
 */
import type { PutRequest } from "../../proto/gen/etcdserverpb.ts";
import type { KeyRange } from "./permissions.ts";

const NODES = new TextEncoder().encode("/skein/v2/keys/");
const [NEWLINE, SLASH, ZERO, NINE, DIRECTORY] = new TextEncoder().encode("\n/09d");

/**
 * The keys that a v2 server would delete because of this put; null for none. The first line of a
 * node is `KIND ACTION CREATED EXPIRES`, and EXPIRES is `-` without a TTL.
 */
export function v2ExpiryOf({ key, value }: PutRequest): KeyRange | null {
  if (key.at(-1) !== SLASH || !NODES.every((byte, at) => key[at] === byte)) return null;
  const last = value[value.indexOf(NEWLINE!) - 1] ?? 0;
  if (last < ZERO! || last > NINE!) return null;
  return { key, rangeEnd: value[0] === DIRECTORY ? key.with(-1, SLASH! + 1) : new Uint8Array(0) };
}
