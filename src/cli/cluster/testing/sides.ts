import type { Member, MemberStatus, Side } from "../controls.ts";
import type { Fault } from "../faults.ts";

/** A member without a process. */
export class FakeLocalMember implements Member {
  readonly ports: Member["ports"];
  fault: Fault | null = null;
  isReady = true;
  status: MemberStatus | null;

  constructor(prefix: string, number: number, role: MemberStatus["role"]) {
    this.ports = { name: `${prefix}${number}`, clientPort: 20_000 + number, peerPort: number };
    this.status = { role, term: 2, revision: 1 };
  }

  inject(fault: Fault): void {
    this.fault = fault;
  }

  heal(): void {
    this.fault = null;
  }
}

/** Members m1, m2 … of Skein or e1, e2 … of etcd. The one with the number `leader` leads. */
export function fakeSide(
  title: "Skein" | "etcd",
  size: number,
  leader: number,
): Side<FakeLocalMember> {
  const prefix = title === "Skein" ? "m" : "e";
  const members: FakeLocalMember[] = [];
  for (let number = 1; number <= size; number++)
    members.push(new FakeLocalMember(prefix, number, number === leader ? "leader" : "follower"));
  return { title, members };
}
