import type { ResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import { createShardStatus, encodeShardStatusToBytes } from "../../proto/gen/skeinpb.ts";
import type { Call, Handler } from "../../rpc/call.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";

const NOT_SHARDED = "skein: this cluster has no shards; only a new cluster can have --shards";

interface UnshardedOptions {
  readonly dispatcher: { readonly calls: { find(callId: CallId): Call | null } };
  readonly sink: ReplySink;
  readonly header: () => ResponseHeader;
}

/** Answers all methods of skeinpb.Shards in a cluster without shards. */
export function unshardedHandler({ dispatcher, sink, header }: UnshardedOptions): Handler {
  return {
    request: (callId, bytes, start, end) => {
      const { method } = dispatcher.calls.find(callId)!;
      method.decode(bytes, start, end);
      if (method.name !== "Status")
        return sink.finish(callId, Code.failedPrecondition, NOT_SHARDED);
      const reply = encodeShardStatusToBytes({ ...createShardStatus(), header: header() });
      sink.reply(callId, reply, 0, reply.length);
    },
  };
}
