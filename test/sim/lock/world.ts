import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import {
  decodeCampaignResponse,
  decodeLeaderResponse,
  encodeCampaignRequestToBytes,
  encodeLeaderRequestToBytes,
  encodeProclaimRequestToBytes,
  encodeResignRequestToBytes,
  type LeaderKey,
  type LeaderResponse,
} from "../../../src/proto/gen/v3electionpb.ts";
import {
  decodeLockResponse,
  encodeLockRequestToBytes,
  encodeUnlockRequestToBytes,
} from "../../../src/proto/gen/v3lockpb.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { LeaseWorld } from "../lease/world.ts";
import type { Outcome } from "../sim-member.ts";

const LIMIT_MS = 60_000;

/** The state of a call of Lock or Campaign. */
export interface Attempt {
  readonly callId: CallId;
  /** The outcome; null while the call waits. */
  outcome: Outcome | null;
}

/** A member in virtual time whose clients use locks and elections. */
export class LockWorld extends LeaseWorld {
  /** `answered` is called at the moment of the answer. */
  lock(name: string, lease: bigint, answered?: (attempt: Attempt) => void): Attempt {
    const request = encodeLockRequestToBytes({ name: utf8(name), lease });
    return this.#begin("v3lockpb.Lock/Lock", request, answered);
  }

  campaign(name: string, lease: bigint, value: string): Attempt {
    const request = { name: utf8(name), lease, value: utf8(value) };
    return this.#begin("v3electionpb.Election/Campaign", encodeCampaignRequestToBytes(request));
  }

  unlock(key: string): Outcome {
    return this.call("v3lockpb.Lock/Unlock", encodeUnlockRequestToBytes({ key: utf8(key) }));
  }

  proclaim(leader: LeaderKey, value: string): Outcome {
    const request = encodeProclaimRequestToBytes({ leader, value: utf8(value) });
    return this.call("v3electionpb.Election/Proclaim", request);
  }

  resign(leader: LeaderKey): Outcome {
    return this.call("v3electionpb.Election/Resign", encodeResignRequestToBytes({ leader }));
  }

  leader(name: string): Outcome {
    const request = encodeLeaderRequestToBytes({ name: utf8(name) });
    return this.call("v3electionpb.Election/Leader", request);
  }

  /** Observes an election. Returns a list to which each new value of a leader is added. */
  observe(name: string): string[] {
    const values: string[] = [];
    const request = encodeLeaderRequestToBytes({ name: utf8(name) });
    const take = (message: Uint8Array): void => {
      values.push(valueOf(decodeLeaderResponse(message, 0, message.length)));
    };
    this.member.call("v3electionpb.Election/Observe", request, () => {}, take);
    return values;
  }

  cancel({ callId }: Attempt): void {
    this.member.cancel(callId);
  }

  /** Waits until a call is answered and returns its outcome. */
  settle(attempt: Attempt): Outcome {
    const isSettled = this.clock.runUntil(() => attempt.outcome !== null, LIMIT_MS);
    assert.ok(isSettled, "nobody answers");
    return attempt.outcome!;
  }

  #begin(
    method: string,
    request: Uint8Array,
    answered: (attempt: Attempt) => void = () => {},
  ): Attempt {
    const attempt: { callId: CallId; outcome: Outcome | null } = { callId: 0, outcome: null };
    attempt.callId = this.member.call(method, request, (outcome) => {
      attempt.outcome = outcome;
      answered(attempt);
    });
    return attempt;
  }
}

/** The value of a leader, as text. */
export function valueOf({ kv }: LeaderResponse): string {
  return new TextDecoder().decode(kv?.value);
}

/** The key in a successful answer to Lock. */
export function keyOf(outcome: Outcome): string {
  assert.ok(outcome.ok, outcome.ok ? "" : outcome.text);
  const { key } = decodeLockResponse(outcome.message, 0, outcome.message.length);
  return new TextDecoder().decode(key);
}

/** The leader key in a successful answer to Campaign. */
export function leaderKeyOf(outcome: Outcome): LeaderKey {
  assert.ok(outcome.ok, outcome.ok ? "" : outcome.text);
  return decodeCampaignResponse(outcome.message, 0, outcome.message.length).leader!;
}
