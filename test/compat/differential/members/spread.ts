import { Prng } from "../../../../src/base/prng.ts";
import type { Fields } from "../schema.ts";
import type { Call, Step } from "../steps.ts";

/** Calls that a member answers from its own state, at least in part. */
const LOCAL: ReadonlySet<Call> = new Set([
  "LeaseKeepAlive",
  "LeaseTimeToLive",
  "LeaseLeases",
  "Watch",
  "HashKV",
  "Hash",
  "Status",
  "Defragment",
  "Snapshot",
]);

/**
 * Puts a deletion of the same key before a Lock or Campaign. If the key existed already, a member
 * of a larger cluster would put it again (docs/concepts/leases.md#locks-and-elections), and the
 * revisions would differ from then on.
 */
function claimed(step: Step): readonly Step[] {
  const { call, fields } = step;
  const { name, lease } = fields;
  if (call !== "Lock" && call !== "Campaign") return [step];
  if (!(name instanceof Uint8Array) || typeof lease !== "bigint") return [step];
  const key = Buffer.concat([name, Buffer.from(`/${lease.toString(16)}`)]);
  return [{ call: "DeleteRange", fields: { key } }, step];
}

/**
 * Assigns each step of a program to one of the `members`, by `seed`. All messages of a Watch call
 * go to the same member.
 */
export function spread(program: readonly Step[], seed: number, members: number): readonly Step[] {
  if (members === 1) return program;
  const prng = new Prng(seed);
  const ofStreams = new Map<number, number>();
  return program.flatMap(claimed).map((step) => {
    const drawn = prng.below(members);
    if (step.stream === undefined) return { ...step, member: drawn };
    const member = ofStreams.get(step.stream) ?? drawn;
    ofStreams.set(step.stream, member);
    return { ...step, member };
  });
}

/**
 * True when a member may answer this step from an older state than the last one that was
 * acknowledged. All other calls must see that state, whichever member is asked.
 */
export function mayBeOld({ call, fields, damage }: Step): boolean {
  if (LOCAL.has(call)) return true;
  // A changed byte can make a read serializable.
  if (call === "Range" || call === "RangeStream") {
    return fields["serializable"] === true || damage !== undefined;
  }
  return call === "Txn" && (damage !== undefined || isSerializable(fields));
}

/**
 * True when etcd treats the transaction as serializable: all its operations are serializable reads,
 * or it has none.
 */
function isSerializable(txn: Fields): boolean {
  return [txn["success"], txn["failure"]].every((list) =>
    ((list ?? []) as readonly Fields[]).every(
      (op) => "range" in op && (op["range"] as Fields)["serializable"] === true,
    ),
  );
}
