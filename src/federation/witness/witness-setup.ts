/** Checks a new witness and gives it its record. A witness that does not work stops the primary. */
import { type Context, newId } from "../context.ts";
import { formerLineages } from "../records.ts";
import { CallError } from "../remote.ts";
import { recordOf, Witness } from "./witness.ts";

/** The TTL of the lease that the check grants. The lease only has to outlast the check. */
const CHECK_TTL_S = 15;
const NOT_INDEPENDENT =
  "the witness is a cluster of this federation; it must be a separate cluster in a third place";
const STILL_LEASED =
  "the federation from before the restore still has a lease at the witness, so its standbys may " +
  "take over; if its primary has stopped, remove the witness and configure it again";

/** Gets the reason why the witness cannot be used, or null. */
type Done = (failure: string | null) => void;

/**
 * Cluster ids and URLs do not tell clusters apart, so a lease with a random id does: all endpoints
 * must know that lease, and this federation must not.
 */
export class WitnessSetup {
  readonly #context: Context;
  readonly #endpoints: readonly string[];
  /** One connection for each endpoint. The check skips the endpoints that do not answer. */
  readonly #members: readonly Witness[];
  /** The connections for the records of former lineages. */
  readonly #formers: Witness[] = [];

  constructor(context: Context, endpoints: readonly string[]) {
    const { lineage } = context.state.shared!;
    this.#context = context;
    this.#endpoints = endpoints;
    this.#members = endpoints.map((url) => new Witness(context, lineage, [url]));
  }

  run(done: Done): void {
    const own = this.#context.state.shared!.sites.flatMap(({ urls }) => urls);
    if (this.#endpoints.some((url) => own.includes(url))) done(NOT_INDEPENDENT);
    else this.#grant(0, done);
  }

  /** Ends the check. No callback runs afterwards. */
  close(): void {
    for (const member of [...this.#members, ...this.#formers]) member.close();
  }

  #grant(at: number, done: Done): void {
    const { platform, host, afterLocalRead } = this.#context;
    const id = BigInt(newId(platform));
    this.#members[at]!.grant({ id, ttl: CHECK_TTL_S }, (result) => {
      if (result instanceof CallError) {
        return at + 1 < this.#members.length ? this.#grant(at + 1, done) : done(failureOf(result));
      }
      afterLocalRead((isCurrent) => {
        if (!isCurrent) done("this cluster has no quorum");
        else if (host.lessor.has(id)) done(NOT_INDEPENDENT);
        else this.#compare(at, at + 1, id, done);
      });
    });
  }

  /** Looks for the lease that endpoint `first` has granted at the endpoints from `at` on. */
  #compare(first: number, at: number, id: bigint, done: Done): void {
    if (at === this.#members.length)
      return this.#retire(first, formerLineages(this.#context.host.storage.backend), done);
    this.#members[at]!.renew(id, (result) => {
      if (result instanceof CallError || result.ttl > 0) this.#compare(first, at + 1, id, done);
      else done(`${this.#endpoints[first]} and ${this.#endpoints[at]} are not one cluster`);
    });
  }

  /**
   * Retires the records of the federations from before a restore, or their standbys could take over
   * with the old data. A record with a lease stays: its primary still runs, as beside a drill.
   */
  #retire(at: number, [lineage, ...rest]: readonly number[], done: Done): void {
    if (lineage === undefined) return this.#createRecord(this.#members[at]!, done);
    const witness = new Witness(this.#context, lineage, [this.#endpoints[at]!]);
    this.#formers.push(witness);
    const next = (result: boolean | CallError): void =>
      result instanceof CallError ? done(failureOf(result)) : this.#retire(at, rest, done);
    witness.read((seen) => {
      if (seen instanceof CallError) return next(seen);
      if (seen.record === null) return next(false);
      if (seen.lease !== 0n) this.#context.platform.logger.log("warn", STILL_LEASED);
      witness.swap({ seen, record: { ...seen.record, takeover: "retired" }, lease: "free" }, next);
    });
  }

  /**
   * Only this method creates the record, so a witness that later lacks the record has lost its
   * data.
   */
  #createRecord(witness: Witness, done: Done): void {
    const record = { ...recordOf(this.#context.state.shared!), takeover: "retired" } as const;
    const seen = { record: null, modRevision: 0, lease: 0n };
    witness.swap({ seen, record, lease: "keep" }, (result) =>
      done(result instanceof CallError ? failureOf(result) : null),
    );
  }
}

function failureOf({ message }: CallError): string {
  return `${message}; check its endpoints and the --witness flags of all members`;
}
