/** The section of bench/RESULTS.md on the read capacity with learners. */
import { markdownTable, significant } from "../report.ts";
import { CALLS_PER_CONNECTION, CONNECTIONS, ELECTION_TIMEOUT_MS, QUOTA_CORES } from "./measure.ts";
import { type Sample, VOTERS } from "./measure.ts";
import { PERIOD_MS } from "./quotas.ts";

const GOAL_PER_SECOND = 1_000_000;

/** The samples of one cluster, in ascending order of its size. */
export interface Series {
  readonly title: string;
  readonly hasTls: boolean;
  readonly samples: readonly Sample[];
}

/** The samples of one load at all sizes. */
interface Curve {
  readonly load: string;
  readonly title: string;
  readonly samples: readonly Sample[];
}

function curvesOf({ title, hasTls, samples }: Series): Curve[] {
  return [...Map.groupBy(samples, ({ writesPercent }) => writesPercent)].map(([percent, own]) => {
    const load = percent === 0 ? "gets" : `gets, ${percent} % puts`;
    return { load: hasTls ? `${load}, TLS` : load, title, samples: own };
  });
}

const percent = (share: number): string => `${Math.round(100 * share)} %`;

function rowsOf({ load, title, samples }: Curve): string[][] {
  const perMember = ({ throughput, members }: Sample): number => throughput / members;
  return samples.map((sample) => [
    load,
    title,
    String(sample.members),
    significant(sample.throughput),
    (perMember(sample) / perMember(samples[0]!)).toFixed(2),
    significant(sample.p99Ms, 2),
    percent(sample.leaderBusy),
    percent(sample.machineBusy),
  ]);
}

/** What the largest size would serve with a whole core for each member, and what the goal needs. */
function scaledRowOf({ load, title, samples }: Curve): string[] {
  const { throughput, members } = samples.at(-1)!;
  const scaled = throughput / QUOTA_CORES;
  // A cluster of voters alone does not grow: each voter slows the others down.
  const needed = members > VOTERS ? String(Math.ceil((GOAL_PER_SECOND / scaled) * members)) : "";
  return [load, title, String(members), significant(scaled, 2), needed];
}

/** The tables of a run, and what they mean. */
export function describe(series: readonly Series[]): string {
  const curves = series.flatMap(curvesOf).toSorted((a, b) => a.load.localeCompare(b.load));
  const headings = ["load", "server", "members", "requests a second"];
  const busy = ["leader's quota used", "machine used"];
  const measured = markdownTable(
    [...headings, "for each member, ÷ that of 3", "p99, ms", ...busy],
    curves.flatMap(rowsOf),
  );
  const scaled = markdownTable([...headings, "members for a million"], curves.map(scaledRowOf));
  const factor = 1 / QUOTA_CORES;
  const inFlight = CONNECTIONS * CALLS_PER_CONNECTION;
  return `Each member has ${percent(QUOTA_CORES)} of a core, by a cgroup quota with a period of
${PERIOD_MS} ms. So one machine stands in for many slow ones. Three members vote, and the others
are learners with \`--learner-reads\`. etcd's learners serve no linearizable reads.

Each member has ${inFlight} requests with values of 256 B in flight. A get counts only if it has
a right value that is no older than the last acknowledged put. TLS is mutual, also between
members. The election timeout is ${ELECTION_TIMEOUT_MS / 1000} s. Each row is one run.

${measured}

**The next table is scaled, not measured.** It multiplies the largest size by ${factor}, as if each
member had a whole core. Its last column assumes that further members add as much as these did.

${scaled}

The model leaves these things out:

- There is no network, and all members share one disk. A million such gets a second are about
  3 Gbit/s in all.
- A member runs for 1 ms at a time. That causes most of the p99, and it gathers requests into
  larger batches than a whole core would.
- Disks and timers keep their real speed. So a sync costs ${factor} times less than the scaled table
  implies, and heartbeats cost ${factor} times more.
- Every member applies every write. More members give no more writes, and each write takes
  capacity from all of them.
- The members share the caches of a few cores with each other and with the load generator.
- V8 sometimes compiles again while the quota holds, which can halve a row. If that row has three
  members, the ratios of its larger sizes are too high. A ratio above 1 shows that.`;
}
