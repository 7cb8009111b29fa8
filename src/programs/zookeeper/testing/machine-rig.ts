import { JuteReader } from "../protocol/jute.ts";
import type { Answer } from "../protocol/replies.ts";
import { decodeWrite } from "../protocol/requests.ts";
import { ZkCaller } from "../state/acl.ts";
import { type Command, type Outcome, type RequestEntry, ZkMachine } from "../state/machine.ts";
import { builtInRecords } from "../state/tree.ts";
import { type Field, jute } from "./peer.ts";

/** A machine with the built-in nodes. */
export function newMachine(): ZkMachine {
  const machine = new ZkMachine();
  for (const record of builtInRecords(machine.tree.acls)) machine.tree.add(record);
  return machine;
}

/** A caller with identities such as "sasl:ann". */
export function callerOf(...names: string[]): ZkCaller {
  const parts = names.map((name) => /^(\w+):(.*)$/.exec(name)!);
  return new ZkCaller(parts.map(([, scheme, id]) => ({ scheme, id })));
}

/** Entry N has the zxid N and the time 10 N. The first two open the sessions 1 and 2. */
export class MachineRig {
  readonly machine = newMachine();
  readonly tree = this.machine.tree;
  zxid = 0;
  last!: Outcome;

  constructor(...writes: Field[][]) {
    for (const id of [1, 2]) this.apply({ type: "open", id, timeoutMs: 3000, passwordHash: "h" });
    for (const write of writes) this.write(write);
  }

  /** The changes of the last entry, as "TYPE PATH". */
  get changes(): string[] {
    return this.last.changes.map(({ type, before }) => `${type} ${before.path}`);
  }

  apply(entry: Command | RequestEntry, instance = "a"): Answer {
    this.last = this.machine.apply(entry, { zxid: ++this.zxid, timeMs: 10 * this.zxid, instance });
    return this.last.answer;
  }

  write(fields: Field[], caller = callerOf(), session = 1, fence = session): Answer {
    const input = new JuteReader(jute(...fields));
    const request = decodeWrite(input.int(), input)!;
    return this.apply({ type: "request", session, fence, caller, request });
  }

  /** The error code of a write, or of the failed part of a `multi`; 0 if it succeeds. */
  code(fields: Field[], caller = callerOf()): number {
    const answer = this.write(fields, caller);
    if (typeof answer === "number") return answer;
    return [answer].flat().find(({ code }) => code)?.code ?? 0;
  }
}
