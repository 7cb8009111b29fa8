import { copyOf } from "../../base/span.ts";
import { CAPABILITIES } from "../../proto/features.ts";
import type { ResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";
import { type Change, planChange } from "../../state/apply/settings-entries.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { BackendReader } from "../../storage/backend/backend.ts";
import { readSettings } from "../../storage/schema/settings.ts";
import type { AccessControl } from "../auth/access-control.ts";
import type { KeyConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { PendingReads } from "../reads.ts";

export interface SettingsServiceOptions {
  readonly backend: BackendReader;
  readonly membership: Membership;
  readonly consensus: Pick<KeyConsensus, "scope" | "readNow">;
  readonly reads: Pick<PendingReads<"keys">, "scope" | "add">;
  readonly proposer: Pick<Proposer, "proposeFor">;
  readonly access: Pick<AccessControl, "verdict" | "proposerOf">;
  readonly sink: Pick<ReplySink, "reply" | "finish">;
  readonly header: () => ResponseHeader;
  readonly isMemberEncrypted: boolean;
  /** The hexadecimal id of the cluster from whose backup this member was restored, or empty. */
  readonly restoredFrom: string;
  /** Asks all members which features they support. */
  readonly pollMembers: (done: (reports: pb.MemberReport[]) => void) => void;
}

/**
 * The service skeinpb.Settings.
 *
 * Invariant: a change is proposed only if it would take effect on the up-to-date state. An etcd
 * member would panic even on an entry that Skein refuses at apply.
 */
export class SettingsService {
  readonly #options: SettingsServiceOptions;
  /** The calls that wait for the members' reports. */
  readonly #polling = new Set<CallId>();

  constructor(options: SettingsServiceOptions) {
    this.#options = options;
  }

  get(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { backend, header, isMemberEncrypted, restoredFrom } = this.#options;
    const run = (): void => {
      const settings = readSettings(backend);
      const response = { header: header(), settings, isMemberEncrypted, restoredFrom };
      this.#send(callId, pb.encodeGetResponseToBytes(response));
    };
    if (pb.decodeGetRequest(bytes, start, end).serializable) run();
    else this.#afterRead(callId, run);
  }

  /** Needs no quorum, so that it can show why there is none. */
  memberFeatures(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    pb.decodeMemberFeaturesRequest(bytes, start, end);
    this.#poll(callId, (members) => {
      const header = this.#options.header();
      this.#send(callId, pb.encodeMemberFeaturesResponseToBytes({ header, members }));
    });
  }

  enable(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { name } = pb.decodeFeatureRequest(bytes, start, end);
    const decide = (members: pb.MemberReport[]): void => {
      const lacking = members.find(({ capabilities }) => !capabilities.includes(name));
      if (lacking === undefined || this.#options.membership.features.includes(name)) {
        this.#change(callId, { case: "enable", value: { name, members } });
      } else {
        this.#options.sink.finish(callId, Code.failedPrecondition, refusalText(name, lacking));
      }
    };
    if (CAPABILITIES.includes(name)) this.#afterRead(callId, () => this.#poll(callId, decide));
    else this.#send(callId, "featureUnknown");
  }

  disable(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const value = pb.decodeFeatureRequest(bytes, start, end);
    if (CAPABILITIES.includes(value.name)) this.#change(callId, { case: "disable", value });
    else this.#send(callId, "featureUnknown");
  }

  denyDelete(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#change(callId, { case: "denyDelete", value: copyDenial(bytes, start, end) });
  }

  allowDelete(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#change(callId, { case: "allowDelete", value: copyDenial(bytes, start, end) });
  }

  cancel(callId: CallId): void {
    this.#polling.delete(callId);
  }

  /** Ends the calls that wait for reports, because the database is about to be closed. */
  stop(): void {
    for (const callId of this.#polling) this.#send(callId, "stopped");
    this.#polling.clear();
  }

  #poll(callId: CallId, done: (members: pb.MemberReport[]) => void): void {
    this.#polling.add(callId);
    this.#options.pollMembers((members) => {
      if (this.#polling.delete(callId)) done(members);
    });
  }

  #change(callId: CallId, change: Change): void {
    const { backend, membership, proposer, access, sink, header } = this.#options;
    const done = (error: RequestError | null): void =>
      this.#send(callId, error ?? pb.encodeChangeResponseToBytes({ header: header() }));
    this.#afterRead(callId, () => {
      const user = access.proposerOf(callId);
      if ("code" in user) return sink.finish(callId, user.code, user.message);
      const value = pb.encodeSettingsChangeToBytes({ change });
      // The caller may have lost the root role while the call waited.
      const denied = access.verdict(callId, { case: "settingsChange", value });
      const plan = denied ?? planChange(backend, membership, change);
      if (plan === null || typeof plan === "string") return done(plan);
      const refusal = proposer.proposeFor(
        { callId, user },
        RequestField.settingsChange,
        value,
        done,
      );
      if (refusal !== null) done(refusal);
    });
  }

  #afterRead(callId: CallId, run: () => void): void {
    const { consensus, reads } = this.#options;
    if (consensus.readNow()) run();
    else reads.add(run, () => this.#send(callId, "timeout"), callId);
  }

  #send(callId: CallId, answer: Uint8Array | RequestError): void {
    const { sink } = this.#options;
    if (typeof answer !== "string") sink.reply(callId, answer, 0, answer.length);
    else sink.finish(callId, WIRE_ERRORS[answer].code, WIRE_ERRORS[answer].message);
  }
}

/** The request's bytes are only valid until the handler returns. */
function copyDenial(bytes: Uint8Array, start: number, end: number): pb.DeleteDenial {
  return pb.decodeDeleteDenial(copyOf(bytes, start, end), 0, end - start);
}

function refusalText(feature: string, { id, name, reachable }: pb.MemberReport): string {
  const problem = reachable
    ? "runs etcd or an older Skein; upgrade or remove it"
    : "is not reachable; start or remove it";
  const member = `member ${id.toString(16)} (${name || "unstarted"})`;
  return `skein: cannot enable ${feature}: ${member} ${problem}`;
}
