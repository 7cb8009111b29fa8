import { FORMATS, step, steps } from "./step.ts";
import type { Step } from "./step.ts";

/**
 * Watch commands that end by themselves; those that keep running are in live.ts. Revision 5 is
 * compacted.
 */
export const WATCHES: readonly Step[] = [
  ...FORMATS.map((format) => step(`watch foo --rev 5 -w ${format}`)),
  ...FORMATS.map((format) => step(`watch b a -w ${format}`)),
  ...steps(
    "watch",
    "watch --",
    "watch foo --",
    "watch -- foo",
    "watch foo a --prefix",
    "watch foo --rev x",
    "watch foo -w nope",
    "put watched yes",
    "watch watched x --rev 11 -- false",
    "watch watched --rev 11 -- no-such-program",
  ),
  {
    args: ["watch", "watched", "--rev=11", "--", "sh", "-c", 'env | grep "^ETCD_W" | sort; exit 3'],
  },
  step("watch foo", { env: { ETCDCTL_WATCH_KEY: "foo" } }),
  step("watch", { env: { ETCDCTL_WATCH_RANGE_END: "foo" } }),
  step("watch -i", { stdin: "watch foo --nope\n" }),
  step("watch -i", { stdin: "\nwatch\nnope\nwatch a b --prefix\n" }),
];

/** Lock and elect commands that end by themselves. */
export const LOCKS: readonly Step[] = [
  ...steps(
    "lock",
    "lock m --ttl x",
    "lock m --ttl 99999999999",
    "lock m -w nope",
    "lock m2 true",
    "lock m2 false",
    "lock m2 no-such-program",
    "lock m2 /",
    "elect",
    "elect e",
    "elect e a b",
    "elect e a -l",
  ),
  { args: ["lock", "m2", "--", "sh", "-c", "echo out; echo err >&2; exit 7"] },
  { args: ["lock", "m2", "--", "sh", "-c", "kill -9 $$"] },
];
