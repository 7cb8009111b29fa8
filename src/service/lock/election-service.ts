import { ByteWriter } from "../../base/byte-writer.ts";
import { copyOf, newSpan } from "../../base/span.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import {
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeProclaimRequest,
  decodeResignRequest,
  type LeaderKey,
} from "../../proto/gen/v3electionpb.ts";
import { type WireError, WIRE_ERRORS } from "../errors.ts";
import type { Token } from "../../rpc/rpc.ts";
import { needsLeader } from "../streams.ts";
import type { Claims, ClaimsOptions } from "./waiters.ts";
import { LOCK_ERRORS, withoutCode } from "./errors.ts";
import { prefixOf } from "./key-names.ts";
import { LeaderResponses, type LeaderResponsesOptions } from "./leader-responses.ts";
import type { Asker, Line } from "./wait-queue.ts";
import { Observer, type ObserverContext } from "./observer.ts";
import { deleteTxn, type OwnedKey, putTxn } from "./transactions.ts";

/** Memory of a caller of Observe or Leader, besides the name. */
const OBSERVER_BYTES = 1024;

/** Options of `ElectionService`. */
export interface ElectionServiceOptions extends ClaimsOptions {
  readonly claims: Claims;
  readonly clock: LeaderResponsesOptions["clock"];
  readonly hub: ObserverContext["hub"];
}

/** The Election service. */
export class ElectionService {
  readonly #options: ElectionServiceOptions;
  /** Null while it is not yet certain that this member has the newest state. */
  readonly #observers = new Map<Token, Observer | null>();
  readonly #questions = new Map<Token, { readonly line: Line; readonly asker: Asker }>();
  /** What calls of Observe and Leader hold. */
  readonly #heldBytes = new Map<Token, number>();
  readonly #responses: LeaderResponses;
  readonly #observerContext: ObserverContext;
  readonly #out = new ByteWriter();
  readonly #state = newKeyState();

  constructor(options: ElectionServiceOptions) {
    this.#options = options;
    this.#responses = new LeaderResponses(options);
    this.#observerContext = {
      ...options,
      responses: this.#responses,
      onLost: (token) => this.#end(token, LOCK_ERRORS.observeEnded),
    };
  }

  campaign(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeCampaignRequest(bytes, start, end);
    this.#options.claims.start(token, { kind: "campaign", ...request });
  }

  proclaim(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const { leader, value } = decodeProclaimRequest(bytes, start, end);
    const own = copyOf(value);
    this.#change(token, leader, {
      txn: (owned, lease) => putTxn(owned, own, lease),
      isLeaderOnly: true,
    });
  }

  resign(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const { leader } = decodeResignRequest(bytes, start, end);
    this.#change(token, leader, { txn: (owned) => deleteTxn(owned), isLeaderOnly: false });
  }

  leader(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const prefix = prefixOf(decodeLeaderRequest(bytes, start, end).name);
    if (!this.#hold(token, prefix)) return;
    const { consensus, reads, lines } = this.#options;
    const asker = { oldest: (key: OwnedKey | null) => this.#answerLeader(token, key) };
    const ask = (): void => {
      this.#questions.set(token, { line: lines.ask(prefix, asker), asker });
    };
    const failed = (): void => this.#end(token, withoutCode(WIRE_ERRORS.timeout));
    if (consensus.readNow()) ask();
    else reads.add(ask, failed, token);
  }

  observe(token: Token, bytes: Uint8Array, start: number, end: number): void {
    const prefix = prefixOf(decodeLeaderRequest(bytes, start, end).name);
    if (!this.#hold(token, prefix)) return;
    const { consensus, reads } = this.#options;
    const begin = (): void => {
      if (!this.#observers.has(token)) return;
      this.#observers.set(token, new Observer(this.#observerContext, token, prefix));
    };
    this.#observers.set(token, null);
    // Everything after the first leader is newer anyway.
    if (consensus.readNow()) begin();
    else reads.add(begin, () => this.#end(token, LOCK_ERRORS.observeEnded), token);
  }

  /** The reader has taken what was sent. */
  writable(token: Token): void {
    this.#observers.get(token)?.writable();
  }

  /** The call is dead. */
  cancel(token: Token): void {
    this.#letGo(token);
    this.#observers.get(token)?.close();
    this.#observers.delete(token);
    const question = this.#questions.get(token);
    if (question === undefined) return;
    this.#questions.delete(token);
    this.#options.lines.forget(question.line, question.asker);
  }

  /** There has been no leader for long; as `StreamCalls.leaderLost`. */
  leaderLost(): void {
    const { sink } = this.#options;
    for (const token of [...this.#observers.keys()]) {
      if (!needsLeader(sink(), token)) continue;
      this.#options.reads.cancel(token);
      this.#end(token, WIRE_ERRORS.noLeader);
    }
  }

  /** Ends calls of Observe and Leader. */
  stop(): void {
    for (const token of [...this.#heldBytes.keys()]) {
      this.#options.reads.cancel(token);
      this.#end(token, WIRE_ERRORS.stopped);
    }
  }

  #change(
    token: Token,
    leader: LeaderKey | undefined,
    change: {
      readonly txn: (owned: OwnedKey, lease: bigint) => Uint8Array;
      /** It fails when the key was not created at the revision that the request names. */
      readonly isLeaderOnly: boolean;
    },
  ): void {
    if (leader === undefined) {
      this.#fail(token, LOCK_ERRORS.leaderMissing);
      return;
    }
    const { client } = this.#options;
    const owned = { key: copyOf(leader.key), createRevision: leader.rev };
    const failed = (error: WireError): void => this.#fail(token, withoutCode(error));
    const done = (succeeded: boolean): void => {
      if (!succeeded && change.isLeaderOnly) this.#fail(token, LOCK_ERRORS.notLeader);
      else this.#reply(token, this.#begin());
    };
    client.session(
      leader.lease,
      (lease) => client.txn(change.txn(owned, lease), done, failed),
      failed,
    );
  }

  #answerLeader(token: Token, key: OwnedKey | null): void {
    this.#questions.delete(token);
    this.#letGo(token);
    if (key === null) {
      this.#fail(token, LOCK_ERRORS.noLeader);
      return;
    }
    const { store } = this.#options;
    store.find(newSpan(key.key), store.currentRevision, this.#state);
    this.#responses.reply(token, this.#state);
  }

  /** Takes memory for a call; false, and the call is refused, when too many wait. */
  #hold(token: Token, prefix: Uint8Array): boolean {
    // The name is stored three times: in the line, as text, and in the watcher.
    const bytes = OBSERVER_BYTES + 4 * prefix.length;
    const isHeld = this.#options.memory.take(bytes, 0);
    if (isHeld) this.#heldBytes.set(token, bytes);
    else this.#fail(token, LOCK_ERRORS.tooMany);
    return isHeld;
  }

  #letGo(token: Token): void {
    this.#options.memory.give(this.#heldBytes.get(token) ?? 0);
    this.#heldBytes.delete(token);
  }

  #begin(): ByteWriter {
    this.#out.reset();
    this.#options.header.write(this.#out, this.#options.store.currentRevision);
    return this.#out;
  }

  #reply(token: Token, { bytes, length }: ByteWriter): void {
    this.#options.sink().reply(token, bytes, 0, length);
  }

  #end(token: Token, error: WireError): void {
    this.cancel(token);
    this.#fail(token, error);
  }

  #fail(token: Token, { code, message }: WireError): void {
    this.#options.sink().finish(token, code, message);
  }
}
