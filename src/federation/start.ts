/** What a member checks and recalls at its start, before it has heard from another cluster. */
import { DiskError } from "../platform/disk.ts";
import { type Claim, createClaim } from "../proto/gen/federationpb.ts";
import { Marks } from "../storage/marks.ts";
import { StartError } from "../replica/start-error.ts";
import type { Context } from "./context.ts";
import { findSite } from "./shared.ts";

/**
 * Why the flags are those of another cluster than the one whose data this is, or null. A copy of a
 * primary's directory would otherwise serve beside the original, and share its lease.
 */
export function identityRefusal({ state, config }: Context): StartError | null {
  const { stored, shared, isPrimary } = state;
  const { name, standbyOf, advertiseUrls } = config.federation;
  if (stored === null || name === stored.name) return null;
  const owner = `${config.dataDir} belongs to the cluster ${stored.name} of a federation`;
  const remedy = "A new standby needs empty data directories, never a copy of another cluster's.";
  if (name !== "") {
    return new StartError(
      `${owner}, but --federation-name is ${name}`,
      `${remedy} If this is the right directory, set --federation-name to ${stored.name}.`,
    );
  }
  if (!isPrimary || standbyOf.length === 0) return null;
  const recorded = findSite(shared!, stored.id)?.urls ?? [];
  const own = [...advertiseUrls, ...config.advertiseClientUrls.map(({ text }) => text)];
  if (recorded.length === 0 || own.some((url) => recorded.includes(url))) return null;
  // A promoted standby usually keeps the flag, which then names another cluster.
  const wasAlwaysPrimary = shared!.epochs.every(({ primary }) => primary === stored.id);
  if (!wasAlwaysPrimary && !standbyOf.some((url) => recorded.includes(url))) return null;
  return new StartError(
    `${owner}, which is the primary at ${recorded.join(",")}, but --standby-of is set`,
    `${remedy} If that primary has moved here, remove --standby-of.`,
  );
}

/**
 * Keeps the claim that has fenced a wiped or restored cluster in a file of this member. The log can
 * take the fence only once the feature is enabled, which needs an answer from every member.
 */
export class FenceMark {
  readonly #marks: Marks;
  #isSet: boolean;

  constructor({ platform, config }: Context) {
    this.#marks = new Marks(platform.disk, config.dataDir);
    this.#isSet = this.#marks.has("fenced");
  }

  /** The claim that an earlier process has kept, if any. @throws StartError; DiskError. */
  read(): Claim | undefined {
    if (!this.#isSet) return undefined;
    try {
      return { ...createClaim(), ...(JSON.parse(this.#marks.read("fenced")) as Claim) };
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      throw new StartError(
        `this cluster was fenced, and ${this.#marks.pathOf("fenced")} is damaged`,
        "Make sure that the federation's other clusters can reach this one, and delete the file.",
      );
    }
  }

  /** Keeps `claim`, or removes the file if there is none. */
  update(claim: Claim | undefined): void {
    if (this.#isSet === (claim !== undefined)) return;
    try {
      if (claim === undefined) this.#marks.clear("fenced");
      else this.#marks.set("fenced", JSON.stringify(claim));
      this.#isSet = !this.#isSet;
    } catch (error) {
      // The fence holds in memory, and the next call tries again.
      if (!(error instanceof DiskError)) throw error;
    }
  }
}
