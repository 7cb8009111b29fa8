// Notices that the data or WAL directory of a running member was deleted, moved or replaced. Writes
// to its open files would still succeed, but the next start would not find them.

import { parentOf } from "../base/parent-of.ts";
import { isMissingPath } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import type { OpenPath } from "../replica/key-space/provider.ts";
import type { Call } from "../rpc/call.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import type { MethodPath } from "../rpc/methods.ts";
import { NO_REFUSALS, type Refusal } from "../rpc/refusal.ts";
import { Code } from "../rpc/rpc.ts";

/** The interval between checks. Writes are still acknowledged for this long after the loss. */
const CHECK_MS = 500;

const CAUSE = "this member's data or WAL directory was deleted, moved or replaced";
const REMEDY =
  "Its open files may be the last copy, so run skeinctl snapshot save against it before you stop " +
  "it. Then put the directory back and restart it, or replace the member, or restore the snapshot";

const DIRECTORY_GONE: Refusal = {
  name: "DIRECTORY_GONE",
  message: `${CAUSE}. ${REMEDY}`,
  refusesReads: true,
  refusesSerializableReads: true,
  forbidsRestart: true,
  explainsNoLeader: true,
};
/** `skeinctl snapshot save` recognizes this text, and then does not doubt the snapshot. */
const HAS_ALL_WRITES = "It is the only voter, so its snapshot has every acknowledged write";

/** What an operator needs to see the problem, and to save the data. */
const RESCUE_METHODS: ReadonlySet<string> = new Set<MethodPath>([
  "etcdserverpb.Auth/Authenticate",
  "etcdserverpb.Maintenance/Snapshot",
  "etcdserverpb.Maintenance/Status",
  "grpc.health.v1.Health/Check",
  "grpc.health.v1.Health/List",
  "skeinpb.Settings/Get",
]);

/** What the guard needs from the member's current replica. */
export interface GuardedReplica {
  /** An open file in each directory. Empty while the member itself may move them. */
  openPaths(): readonly OpenPath[];
  /** True if no write can be acknowledged without this member. */
  decidesAlone(): boolean;
  /** Leaves the cluster and stops changing the data, but keeps the files open. */
  freeze(): void;
  /** Ends the waits for a read index, which a frozen replica never gets. */
  expireReads(): void;
}

/**
 * Freezes a member whose files are no longer at their paths, until it is restarted. The process
 * keeps running, because the system would free deleted files at its exit.
 *
 * Invariant: only an answer of the file system is evidence. A slow or failed lookup is none.
 */
export class DirectoryGuard {
  #isStopped = false;
  #timer: number;
  readonly #platform: Pick<Platform, "clock" | "disk" | "logger">;
  readonly #dispatcher: Dispatcher;
  readonly #replica: GuardedReplica;

  constructor(
    platform: Pick<Platform, "clock" | "disk" | "logger">,
    dispatcher: Dispatcher,
    replica: GuardedReplica,
  ) {
    this.#platform = platform;
    this.#dispatcher = dispatcher;
    this.#replica = replica;
    dispatcher.addRefusals(() => (this.isGone ? [DIRECTORY_GONE] : NO_REFUSALS));
    this.#timer = platform.clock.startTimer(CHECK_MS, this.#tick);
  }

  /** True once the member is frozen. */
  get isGone(): boolean {
    return this.#dispatcher.isFrozen;
  }

  stop(): void {
    this.#isStopped = true;
    this.#platform.clock.cancelTimer(this.#timer);
  }

  /** Calls `fail` for a fatal `error`, unless the member must stay up for its open files. */
  unlessGone(error: Error, fail: () => void): void {
    const decide = (): void => {
      if (!this.isGone) return fail();
      this.#platform.logger.log("warn", "a frozen member ignores a fault", {
        error: error.message,
      });
    };
    // The log may need a new file before the next check.
    if (isMissingPath(error)) this.#check(this.#replica.openPaths(), decide);
    else decide();
  }

  /** The next check is scheduled when this one ends, so a hung disk holds only one lookup. */
  readonly #tick = (): void => {
    if (this.isGone) this.#replica.expireReads();
    this.#check(this.#replica.openPaths(), () => {
      if (!this.#isStopped) this.#timer = this.#platform.clock.startTimer(CHECK_MS, this.#tick);
    });
  };

  #check([file, ...rest]: readonly OpenPath[], done: () => void): void {
    if (file === undefined || this.isGone) return done();
    this.#lookUp(file, (isGone) => {
      if (isGone && this.#isOpen(file.path) && !this.isGone) this.#freeze(file.path);
      this.#check(rest, done);
    });
  }

  /** The member may give a file up during a lookup, for example for a Raft snapshot. */
  #isOpen(path: string): boolean {
    return this.#replica.openPaths().some((open) => open.path === path);
  }

  #lookUp({ path, isDatabase }: OpenPath, done: (isGone: boolean) => void): void {
    const { disk } = this.#platform;
    if (disk.lookUp === undefined) return done(false);
    disk.lookUp(path, (found) => {
      if (found !== "nothing" || !isDatabase) return done(found === "nothing" || found === "other");
      // If only the database was deleted, self-repair takes over, but that needs other members.
      disk.lookUp!(parentOf(path), (parent) => {
        done(parent === "nothing" || (this.#isOpen(path) && this.#replica.decidesAlone()));
      });
    });
  }

  #freeze(path: string): void {
    this.#dispatcher.isFrozen = true;
    this.#platform.logger.log("error", `stopped serving, because ${CAUSE}`, {
      path,
      remedy: `${REMEDY}.`,
    });
    const note = this.#replica.decidesAlone() ? `. ${HAS_ALL_WRITES}` : "";
    const refused = { code: Code.unavailable, message: `skein: ${DIRECTORY_GONE.message}${note}` };
    this.#dispatcher.intercept({ received: (call) => (isRescue(call) ? null : refused) });
    this.#replica.freeze();
    // A write in flight may still take effect, which is what this error tells its client.
    const { calls } = this.#dispatcher;
    for (const callId of calls.select((call) => !isRescue(call))) {
      calls.abort(callId, WIRE_ERRORS.timeout);
    }
  }
}

function isRescue({ method }: Call): boolean {
  return RESCUE_METHODS.has(method.path);
}
