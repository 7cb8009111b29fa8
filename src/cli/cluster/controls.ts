// Decides which members a key hits.
import { type Fault, FAULTS, OFFERED_FAULTS } from "./faults.ts";
import type { MemberPorts } from "./layout.ts";

/** The other keys. `members` has one key for each member. */
export const KEYS = { members: "1234567", leader: "l", heal: "h", write: "w", end: "q" } as const;

/** What a member says about itself. */
export interface MemberStatus {
  readonly role: "leader" | "follower" | "no leader";
  readonly term: number;
  readonly revision: number;
}

/** A member, as the keys and the screen see it. */
export interface Member {
  readonly ports: MemberPorts;
  /** A process that has ended by itself counts as stopped. */
  readonly fault: Fault | null;
  /** True once the running process has begun to serve clients. */
  readonly isReady: boolean;
  /** Null while the member does not answer. */
  readonly status: MemberStatus | null;
  /** The member must have no fault yet. */
  inject(fault: Fault): void;
  /** Ends the member's fault, if it has one. */
  heal(): void;
}

/** The members of Skein, with those of its standby, or the members of etcd. */
export interface Side<M extends Member = Member> {
  readonly title: string;
  readonly members: readonly M[];
}

/** What a key has done. */
export interface Outcome {
  /** A sentence for the user. */
  readonly notice: string;
  /** The label for the chart, if members were hit. */
  readonly mark?: { readonly text: string; readonly isFault: boolean };
}

/** The member's fault or role, in a word or two. */
export function stateOf({ fault, status, isReady }: Member): string {
  if (fault !== null) return FAULTS[fault].state;
  // With authentication enabled, a member that serves clients may refuse the status request.
  return status?.role ?? (isReady ? "running" : "starting");
}

/** A former leader claims its role until it hears of the new term, so the highest term counts. */
function leaderOf({ members }: Side): Member | undefined {
  return members
    .filter((member) => stateOf(member) === "leader" && member.ports.isStandby !== true)
    .toSorted((a, b) => b.status!.term - a.status!.term)[0];
}

function followerOf(side: Side): Member | undefined {
  const others = side.members.filter((each) => each.fault === null && each !== leaderOf(side));
  return others.find(({ isReady }) => isReady) ?? others[0];
}

function namesOf(members: readonly Member[]): string {
  return new Intl.ListFormat("en").format(members.map(({ ports }) => ports.name));
}

/**
 * The keys that choose a target, inject faults and heal them. The first side is Skein's.
 * Invariant: a fault hits a member with the same role on every side, or it hits nobody.
 */
export class Controls {
  readonly #sides: readonly Side[];
  /** For a member of Skein, all members that its present fault has hit. */
  readonly #hitTogether = new Map<Member, readonly Member[]>();
  readonly #offered: readonly Fault[];
  #target: Member | null = null;

  constructor(sides: readonly Side[], offered = OFFERED_FAULTS) {
    this.#offered = offered;
    this.#sides = sides;
  }

  /** The member of Skein that the next fault hits. Null stands for the leader at that time. */
  get target(): Member | null {
    return this.#target;
  }

  /** Acts on a key. Returns null if the key means nothing here. */
  press(key: string): Outcome | null {
    const fault = this.#offered.find((each) => FAULTS[each].key === key);
    if (fault !== undefined) return this.#inject(fault);
    if (key === KEYS.heal) return this.#heal();
    const target = key === KEYS.leader ? null : this.#sides[0]!.members[KEYS.members.indexOf(key)];
    if (target === undefined) return null;
    this.#target = target;
    return { notice: `The next fault hits ${target?.ports.name ?? "the leader"}.` };
  }

  #inject(fault: Fault): Outcome {
    const target = this.#target;
    if (target?.fault) {
      return { notice: `${target.ports.name} is ${stateOf(target)}. Heal it first.` };
    }
    const role = target === null || target === leaderOf(this.#sides[0]!) ? "leader" : "follower";
    const find = role === "leader" ? leaderOf : followerOf;
    const hit: Member[] = [];
    for (const side of this.#sides) {
      const member = side.members.find((each) => each === target) ?? find(side);
      if (member === undefined) {
        return { notice: `${side.title} shows no ${role} now. Wait, heal, or choose a member.` };
      }
      hit.push(member);
    }
    for (const member of hit) member.inject(fault);
    this.#hitTogether.set(hit[0]!, hit);
    const { verb, state } = FAULTS[fault];
    return {
      notice: `You have ${state} ${namesOf(hit)}.`,
      mark: { text: `${verb} ${role === "leader" ? role : hit[0]!.ports.name}`, isFault: true },
    };
  }

  /** Heals the target if it has a fault, and otherwise all members. */
  #heal(): Outcome {
    const target = this.#target;
    const faulty = target?.fault
      ? (this.#hitTogether.get(target) ?? [target])
      : this.#sides.flatMap(({ members }) => members).filter(({ fault }) => fault !== null);
    if (faulty.length === 0) return { notice: "No member has a fault." };
    for (const member of faulty) {
      member.heal();
      this.#hitTogether.delete(member);
    }
    const notice = `You have healed ${namesOf(faulty)}.`;
    return { notice, mark: { text: "heal", isFault: false } };
  }
}
