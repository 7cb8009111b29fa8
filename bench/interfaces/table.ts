/** The table of the benchmark of interfaces. */
import { significant } from "../report.ts";

/** The cost of one run. */
export interface Cost {
  readonly cpuMs: number;
  readonly wallMs: number;
}

/** The runs of a row. Each side has a cost for the small and the large input, unless it failed. */
export interface Outcome {
  readonly name: string;
  readonly peerName: string;
  readonly unit: string;
  readonly sizes: readonly [small: number, large: number];
  readonly skein: readonly Cost[];
  readonly peer: readonly Cost[];
  readonly failures: readonly string[];
}

/** Cost may grow by this much more than the input, which allows for sorting and for noise. */
const GROWTH_SLACK = 1.5;

export const HEADINGS = [
  ...["row", "peer", "large input", "CPU ms", "ratio, small"],
  ...["ratio, large", "elapsed ÷ peer", "growth", "verdict"],
];

function quotient(a?: Cost, b?: Cost, field: keyof Cost = "cpuMs"): number {
  return a && b && b[field] > 0 ? a[field] / b[field] : NaN;
}

export function growsTooFast({ skein, sizes }: Outcome): boolean {
  return quotient(skein[1], skein[0]) > (GROWTH_SLACK * sizes[1]) / sizes[0];
}

export function cellsOf(outcome: Outcome): string[] {
  const { skein, peer } = outcome;
  const ratio = quotient(skein[1], peer[1]);
  const verdicts = [
    outcome.failures.length > 0 && "FAILED",
    ratio > 1 && "loses",
    growsTooFast(outcome) && "GROWS TOO FAST",
  ];
  const ratios = [
    quotient(skein[0], peer[0]),
    ratio,
    quotient(skein[1], peer[1], "wallMs"),
    quotient(skein[1], skein[0]),
  ];
  return [
    outcome.name,
    outcome.peerName,
    `${outcome.sizes[1].toLocaleString("en-US")} ${outcome.unit}`,
    significant(skein[1]?.cpuMs ?? NaN),
    ...ratios.map((each) => significant(each, 2)),
    verdicts.filter((each) => each !== false).join(", "),
  ];
}
