import { byRevision, type SalvagedChange } from "./leaves.ts";
import type { KeyPage, Survey } from "./survey.ts";

/** One of the places where a file has a change. */
export interface Copy {
  readonly change: SalvagedChange;
  readonly leaf: KeyPage;
}

/**
 * Yields all copies of each change, oldest change first. `leaves` may overlap, and are sorted by
 * their first change. Only the leaves that span the current change are in memory.
 */
export function* copiesOf(
  survey: Survey,
  leaves: readonly KeyPage[],
): Generator<Copy[], undefined> {
  // Each open leaf has its remaining copies, with the oldest one last.
  let open: Copy[][] = [];
  let next = 0;
  while (open.length > 0 || next < leaves.length) {
    let oldest: SalvagedChange | undefined;
    for (const rest of open) {
      const { change } = rest.at(-1)!;
      if (oldest === undefined || byRevision(change, oldest) < 0) oldest = change;
    }
    const leaf = leaves[next];
    if (leaf !== undefined && (oldest === undefined || byRevision(leaf.first, oldest) <= 0)) {
      open.push(
        survey
          .changesIn(leaf)
          .map((change) => ({ change, leaf }))
          .reverse(),
      );
      next++;
      continue;
    }
    const due = open.filter((rest) => byRevision(rest.at(-1)!.change, oldest!) === 0);
    yield due.map((rest) => rest.pop()!);
    open = open.filter((rest) => rest.length > 0);
  }
}
