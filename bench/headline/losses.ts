/** The section of bench/RESULTS.md that lists where etcd is better. */
import { anchorOf } from "../../scripts/check/tidy/markdown.ts";
import { readPage, RESULTS_PAGE, writeSection } from "../report.ts";
import { comparisonsOf, largestLosses, verdictOf } from "./comparisons.ts";

const CALCULATED = "On eight cores, calculated";

/** The text of the section, from the figures that are recorded now. */
export function lossesText(): string {
  const page = readPage(RESULTS_PAGE);
  const items = largestLosses(comparisonsOf(page)).map(
    ({ label, section, ratio }) => `- [${label}](#${anchorOf(section)}): ${verdictOf(ratio)}.`,
  );
  return `These are Skein's largest losses on this page, one of each kind:

${items.join("\n")}

Skein does most of its work on one thread. So on eight cores, we
[calculate](#${anchorOf(CALCULATED)}) that etcd has more capacity for most requests.`;
}

/** Writes the section again. Every benchmark that records its figures ends with this. */
export function writeLosses(): void {
  writeSection("Where etcd is better", lossesText());
}
