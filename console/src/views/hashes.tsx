/** The button that compares the members' hashes, and its last result. */
import { signal } from "@preact/signals";
import type { Hashes } from "../../../src/doctor/compare/hashes.ts";
import type { Facts } from "../../../src/doctor/facts.ts";
import { takeHashes } from "../api/hashes.ts";
import { t, type Text, timeOfDay } from "../lib/i18n.ts";
import { openDialog } from "../ui/dialog.tsx";

const COST: Text = "Each voter reads all its data, one after another. This can delay its clients.";

/** The last result outlives the view, so that a difference is still shown at the next visit. */
const last = signal<{ hashes: Hashes; timeMs: number } | null>(null);

/** Adds the last hashes to `facts`, unless a voter answers now that was not compared. */
export function withHashes(facts: Facts): Facts {
  const hashes = last.value?.hashes;
  const voters = facts.members.filter(({ state, isLearner }) => state !== null && !isLearner);
  const isComplete = hashes !== undefined && voters.every(({ id }) => id in hashes.byMember);
  return isComplete ? { ...facts, hashes } : facts;
}

function compare(): void {
  openDialog({
    title: t("Compare hashes"),
    body: <p>{t(COST)}</p>,
    action: t("Compare"),
    isCancellable: true,
    async submit(form) {
      last.value = { hashes: await takeHashes(form.signal), timeMs: Date.now() };
    },
  });
}

/** Says which members were compared, and when. */
function resultText(facts: Facts): string {
  if (last.value === null) return t("The members' data has not been compared.");
  const { hashes, timeMs } = last.value;
  const nameOf = (id: string) => facts.members.find((each) => each.id === id)?.name ?? id;
  const values = {
    names: Object.keys(hashes.byMember).map(nameOf).sort().join(", "),
    revision: hashes.revision,
    time: timeOfDay(timeMs),
  };
  return new Set(Object.values(hashes.byMember)).size === 1
    ? t("At {time}, the hashes of {names} were equal at revision {revision}.", values)
    : t("At {time}, the hashes of {names} were not all equal at revision {revision}.", values);
}

/** Shows nothing for a single member, or for the members of shards, which hold different keys. */
export function HashComparison({ facts }: { facts: Facts }) {
  if (facts.members.length < 2 || facts.spareReplicas !== null) return null;
  return (
    <div class="tools">
      <span class="muted grow" role="status">
        {resultText(facts)}
      </span>
      <button onClick={compare}>{t("Compare hashes")}</button>
    </div>
  );
}
