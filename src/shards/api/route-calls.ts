// skeinpb.Shards/Routes: where the keys are, as far as this member knows.
import * as pb from "../../proto/gen/skeinpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { endOfPrefix } from "./rule-calls.ts";
import type { Sequencer } from "./sequencer.ts";

/** Answers from the local ledger, without a read index: clients use the routes only as hints. */
export function routeCalls(host: KeySpaceHost, { ledger, placement }: Sequencer): Handler {
  return {
    request(callId, bytes, start, end) {
      pb.decodeShardRoutesRequest(bytes, start, end);
      const { ranges, rules } = ledger.routing.table;
      const reply = pb.encodeShardRoutesToBytes({
        header: host.service.header.toObject(ledger.revision),
        rules: visibleRules(host, callId, rules),
        groups: ranges.map((range) => ({
          ...range,
          leader: ledger.count(range.group).leader,
          replicas: [...placement.replicasOf(range.group)],
        })),
        members: host.membership
          .list()
          .map(({ id, clientUrls }) => ({ id, clientUrls: [...clientUrls] })),
      });
      host.service.sink.reply(callId, reply, 0, reply.length);
    },
  };
}

/** A prefix is a part of keys, so a user sees it only with the right to read some key below it. */
function visibleRules(host: KeySpaceHost, callId: CallId, rules: pb.ShardRule[]): pb.ShardRule[] {
  const readable = host.service.access.readableKeys(callId);
  if (readable === null) return rules;
  return rules.filter(({ prefix }) =>
    readable.overlaps({ key: prefix, rangeEnd: endOfPrefix(prefix) ?? Uint8Array.of(0) }),
  );
}
