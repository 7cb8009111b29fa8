// Replaces a group by two new ones with half of its shards each (docs/design/shards.md).
//
// 1. The control group creates two empty groups.
// 2. Its leader copies the old group's history into their logs, while the old group takes writes.
// 3. It freezes the old group, copies the rest, and commits the new routing.
//
// Until that commit nothing depends on the new groups. After a failure the balancer removes them.
import { backoffMs } from "../../platform/sched/retry.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { keyOf } from "../snapshot/history.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { Coordinator } from "../api/coordinator.ts";
import { Failure, type Flow, type Flows } from "../api/flows.ts";
import type { Freezes } from "../api/freezes.ts";
import type { GroupClient, Query } from "../api/group-client.ts";
import type { Sequencer } from "../api/sequencer.ts";
import type { Link } from "../node/link.ts";
import type { Routing } from "../protocol/routing.ts";
import { holdHistory } from "../snapshot/history-hold.ts";
import type { GroupSplits } from "./balancer.ts";

/** A page must hold more changes than a busy group takes in the two round trips that it needs. */
const PAGE_BYTES = 1024 * 1024;

export interface SplitterOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  readonly coordinator: Coordinator;
  readonly link: () => Link;
}

/** Runs one split at a time, on the control group's leader. */
export class Splitter implements GroupSplits {
  isBusy = false;
  readonly #options: SplitterOptions;
  /** Splits that have failed in a row, and when the next one may begin. */
  #failures = 0;
  #retryMs = 0;

  constructor(options: SplitterOptions) {
    this.#options = options;
  }

  /** Begins to split a group of at least two shards, unless a split runs or has just failed. */
  split(group: number): void {
    const { host, flows, link } = this.#options;
    const { logger } = host.platform;
    if (this.isBusy || flows.nowMs < this.#retryMs) return;
    this.isBusy = true;
    logger.log("info", "splitting a group", { group });
    const release = holdHistory(host, link(), []);
    flows.run(new Split(this.#options, group).run(), (outcome) => {
      release();
      this.isBusy = false;
      this.#failures = outcome instanceof Failure ? this.#failures + 1 : 0;
      if (!(outcome instanceof Failure))
        return logger.log("info", "split a group", { group, into: outcome.map(String) });
      this.#retryMs = flows.nowMs + backoffMs("snapshot", this.#failures);
      const error = WIRE_ERRORS[outcome.code].message;
      logger.log("warn", "a split has failed, and will be repeated", { group, error });
    });
  }
}

/** One attempt. Invariant: the new groups have exactly the old group's changes up to `#copied`. */
class Split {
  readonly #options: SplitterOptions;
  readonly #group: number;
  readonly #term: number;
  readonly #routing: Routing;
  readonly #compactRevision: number;
  readonly #successors: { readonly shards: pb.ShardRange; slots: number }[];
  #copied = 0;

  constructor(options: SplitterOptions, group: number) {
    const { ledger, placement, compactRevision } = options.sequencer;
    const { first, end } = ledger.routing.rangeOf(group)!;
    const middle = Math.floor((first + end) / 2);
    this.#options = options;
    this.#group = group;
    this.#term = options.host.group.term;
    this.#routing = ledger.routing;
    this.#compactRevision = compactRevision;
    this.#successors = [
      { shards: { group: placement.nextGroup, first, end: middle }, slots: 0 },
      { shards: { group: placement.nextGroup + 1, first: middle, end }, slots: 0 },
    ];
  }

  /** Returns the new groups. @throws Failure */
  *run(): Flow<number[]> {
    yield* this.#create();
    // Each pass copies what was written during the one before. The last should be short.
    for (let before = Infinity, pages; (pages = yield* this.#copy()) < before;) before = pages;
    const groups = (): number[] => [this.#group];
    yield* this.#options.coordinator.frozen(groups, this.#deadlineMs(), (held) =>
      this.#switch(held),
    );
    return this.#successors.map(({ shards }) => shards.group);
  }

  *#create(): Flow<void> {
    const { sequencer } = this.#options;
    const replicas = sequencer.placement.replicasOf(this.#group);
    const creations = this.#successors.map(({ shards: { group } }, at) => {
      return {
        group,
        members: [...replicas.slice(at), ...replicas.slice(0, at)],
        term: this.#term,
      };
    });
    const value = { ...pb.createPlacementChange(), creations };
    yield* sequencer.record({ case: "placement", value }, this.#deadlineMs());
  }

  /** Copies the changes up to the ledger's revision. Returns the number of pages. */
  *#copy(): Flow<number> {
    const { sequencer, flows } = this.#options;
    const last = sequencer.ledger.revision;
    const compactRevision = this.#compactRevision;
    const { end } = this.#successors[0]!.shards;
    const isLow = ({ value }: pb.StoredChange): boolean =>
      this.#routing.shardOf(keyOf(value)) < end;
    let value = {
      compactRevision,
      first: this.#copied + 1,
      firstSub: 0,
      last,
      bytesMax: PAGE_BYTES,
    };
    for (let pages = 1; ; pages += 1) {
      const page = yield* this.#ask(this.#group, { case: "history", value });
      const halves = Map.groupBy(page.changes, isLow);
      const imports = this.#successors.map((successor, at) => {
        const slot = ++successor.slots;
        const changes = halves.get(at === 0) ?? [];
        const part = { slot, changes, compactRevision: page.more ? 0 : compactRevision };
        return this.#ask(successor.shards.group, { case: "import", value: part });
      });
      yield* flows.all(imports);
      value = { ...value, first: page.revision, firstSub: page.sub };
      if (page.more) continue;
      this.#copied = last;
      return pages;
    }
  }

  /** Returns null if the freeze has ended first. Any earlier commit is decided by now. */
  *#switch(held: Freezes): Flow<true | null> {
    const { ledger } = this.#options.sequencer;
    const isDone = (): boolean => ledger.has(this.#successors[0]!.shards.group);
    if (isDone()) return true;
    yield* this.#copy();
    this.#check();
    yield* held.decide({ successors: this.#successors }, this.#deadlineMs());
    return isDone() || null;
  }

  *#ask(group: number, query: Query): Flow<pb.Answer> {
    this.#check();
    const answer = yield* this.#options.client.query(group, query, this.#deadlineMs());
    if (answer?.status === pb.AnswerStatus.DONE) return answer;
    throw new Failure(answer?.status === pb.AnswerStatus.DISK_FULL ? "diskFull" : "timeout");
  }

  /** Two leaders must not import into one group, and a new rule would place keys differently. */
  #check(): void {
    const { host, sequencer } = this.#options;
    const areOwn = this.#successors.every(({ shards }) => {
      return sequencer.placement.creationOf(shards.group)?.term === this.#term;
    });
    if (!areOwn || !host.group.isLeader || host.group.term !== this.#term)
      throw new Failure("notLeader");
    if (sequencer.ledger.routing !== this.#routing) throw new Failure("timeout");
  }

  #deadlineMs(): number {
    const { flows, host } = this.#options;
    return flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
  }
}
