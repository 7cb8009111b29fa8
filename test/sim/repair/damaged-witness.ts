// One member is damaged while the others go back. Only the damaged member has the newest writes, so
// no repair may touch its files, and the majority must raise the alarm. If the others have lost
// nothing, the same damage must be repaired, although the member's log ends with lost proposals.

import type { Prng } from "../../../src/base/prng.ts";
import { listSegments } from "../../../src/storage/wal/segments.ts";
import { type ClusterWorld, putBytes } from "../cluster/world.ts";
import type { Plan } from "../seeds/plan.ts";
import { Violation } from "../seeds/violation.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { deleteDatabase, deleteLog, flipDatabase, flipLog } from "./damage.ts";
import { contentOf, WAL } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { writeFile } from "./operator.ts";

/** Time for an election, a repair, and the alarm. */
const SETTLE_MS = 6000;
/** The limit for a repair that must succeed. */
const PATIENCE_MS = 60_000;
const SECTOR_BYTES = 512;

/** Each damages the files of a stopped member, and leaves some proof of its newest writes. */
export const DAMAGES = {
  "a flipped log": (host, prng) => flipLog(host, prng, false),
  "a flipped log without a database": (host, prng) => {
    flipLog(host, prng, false);
    deleteDatabase(host);
  },
  "a zeroed sector of the log": (host, prng) => {
    const { path, usedBytes } = lastSegment(host);
    const bytes = contentOf(host.machine.disk, path);
    const at = prng.below(Math.ceil(usedBytes / SECTOR_BYTES)) * SECTOR_BYTES;
    writeFile(
      host.machine.disk,
      path,
      bytes.fill(0, at, Math.min(bytes.length, at + SECTOR_BYTES)),
    );
  },
  "a deleted log": (host) => deleteLog(host, false),
  "a deleted log and --rejoin": (host) => {
    deleteLog(host, false);
    host.marks.clear("history");
    host.flags = { rejoin: true };
  },
  "a flipped page": (host, prng) => flipDatabase(host, prng),
  "a deleted database": (host) => deleteDatabase(host),
  "a differing hash": (host) => host.marks.set("needs-repair", "database\nits keys differ\n"),
} satisfies Record<string, (host: RepairHost, prng: Prng) => void>;

/** What happens to the other members. */
export const SETBACKS = ["rolled back", "wiped", "restored", "intact"] as const;

/** One combination of a damage and a setback. */
export interface Mishap {
  readonly damage: keyof typeof DAMAGES;
  readonly setback: (typeof SETBACKS)[number];
  /** Rounds of puts that the others lose, and rounds that they take afterwards. */
  readonly lostRounds: number;
  readonly laterRounds: number;
}

function lastSegment({ machine: { disk } }: RepairHost) {
  const path = `${WAL}/${listSegments(disk, WAL).at(-1)!.name}`;
  return { path, usedBytes: contentOf(disk, path).findLastIndex((byte) => byte !== 0) };
}

/**
 * Lets `mishap` happen to a cluster that has been founded, and leaves the witness stopped. `right`
 * has the directories that the others had before their setback.
 */
export function strandWitness(accidents: Accidents, mishap: Mishap, prng: Prng) {
  const { cluster, operator } = accidents;
  const { machines } = cluster;
  const witness = cluster.leader()!;
  const others = machines.filter((host) => host !== witness);
  const snapshot = operator.snapshot(witness);
  const copies = others.map((host) => operator.copy(host));
  for (let round = 0; round < mishap.lostRounds; round += 1) accidents.requireWrites(machines);
  // The witness logs proposals that are never committed.
  for (const host of others) host.crash("kill");
  for (const key of ["lost", "too"])
    witness.machine.member!.call("Put", putBytes(key, ""), () => {});
  cluster.run(SETTLE_MS / 4);
  witness.crash("kill");
  DAMAGES[mishap.damage](witness, prng);
  if (mishap.setback === "intact") {
    for (const host of others) host.start();
    for (let round = 0; round < mishap.laterRounds; round += 1) accidents.requireWrites(others);
    return { witness, others, right: null };
  }
  const right = others.map((host, at) => {
    const volume = operator.mount(host, mishap.setback === "rolled back" ? copies[at] : undefined);
    if (mishap.setback === "restored") operator.restore(host, snapshot);
    return volume;
  });
  const wrongSide = new Accidents(cluster, operator);
  for (const host of others) host.start();
  for (let round = 0; round < mishap.laterRounds; round += 1) wrongSide.requireWrites(others);
  return { witness, others, right };
}

/** Lets `mishap` happen, and then requires a standoff or a repair. @throws Violation */
export function damageWitness(accidents: Accidents, mishap: Mishap, prng: Prng): void {
  const { cluster, operator } = accidents;
  const { witness, others, right } = strandWitness(accidents, mishap, prng);
  if (right === null) return requireRepair(accidents, witness);
  for (const start of ["first", "second"]) requireStandoff(cluster, witness, start);
  cluster.tally.count("damaged witness kept");
  // The operator finds the right directories. The witness then needs no further help.
  others.forEach((host, at) => operator.mount(host, right[at]));
  for (const host of others) host.start();
  requireRepair(accidents, witness);
}

function requireStandoff(cluster: RepairCluster, witness: RepairHost, start: string): void {
  const fail = (problem: string): never => {
    throw new Violation("answer", `at its ${start} start, ${witness.name} ${problem}`);
  };
  witness.crash("kill");
  witness.exit = null;
  witness.start();
  cluster.run(SETTLE_MS);
  if (witness.disk.existsSync("data/member/damaged")) fail("is repaired from another history");
  // The damage may be harmless, such as a flipped bit in a free page.
  const isRefusing = replicaOf(witness)?.forks.isOutnumbered === true;
  const said = (witness.exit as Error | null)?.message ?? "nothing";
  if (!isRefusing && !said.includes("another history")) fail(`says ${said}`);
  for (const host of cluster.machines.filter((each) => each !== witness)) {
    if (replicaOf(host)?.forks.mayLackWrites !== true) fail(`raises no alarm on ${host.name}`);
  }
}

function requireRepair(accidents: Accidents, witness: RepairHost): void {
  const { cluster } = accidents;
  witness.start();
  cluster.run(PATIENCE_MS, () => witness.isServing && cluster.isWhole());
  if (!cluster.isWhole()) {
    throw new Violation("liveness", `${witness.name} is not repaired: ${witness.exit?.message}`);
  }
  accidents.requireWrites(cluster.machines);
  accidents.requireKeys(witness);
}

/** One run, with a random mishap. */
export function witnessSimulation(plan: Plan, prng: Prng, world: ClusterWorld) {
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const live = (): void => {
    const accidents = new Accidents(cluster);
    accidents.found(false);
    const damages = Object.keys(DAMAGES) as Mishap["damage"][];
    const damage = damages[prng.below(damages.length)]!;
    // A database alone has no digest, and a wiped or restored majority uses its term again.
    // damaged-witness.test.ts checks what is still guaranteed then.
    const isRollback = prng.chance(0.5) || damage === "a deleted log and --rejoin";
    const setback = isRollback ? "rolled back" : SETBACKS[prng.below(SETBACKS.length)]!;
    const rounds = { lostRounds: prng.between(1, 6), laterRounds: prng.between(1, 9) };
    if (plan.without.includes("roll back")) return;
    damageWitness(accidents, { damage, setback, ...rounds }, prng);
  };
  return { cluster, live };
}
