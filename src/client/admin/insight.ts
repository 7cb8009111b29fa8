// Calls of skeinpb.Insight. They need the root role, and describe the member that answers, so use a
// client with one endpoint. An etcd server answers Unimplemented.

import * as pb from "../../proto/gen/skeinpb.ts";
import type { Client } from "../client.ts";
import type { CallOptions } from "../transport/channel.ts";

export type { ActivityResponse, SizesResponse, Traffic } from "../../proto/gen/skeinpb.ts";

/** The busiest keys, prefixes and clients, slow requests, and lagging watchers. */
export async function activity(
  client: Client,
  options: CallOptions = {},
): Promise<pb.ActivityResponse> {
  const path = "/skeinpb.Insight/Activity";
  const reply = await client.call(path, new Uint8Array(0), { ...options, read: true });
  return pb.decodeActivityResponse(reply, 0, reply.length);
}

/** The size of `prefix`, and its largest children. */
export async function sizes(
  client: Client,
  prefix: Uint8Array,
  options: CallOptions = {},
): Promise<pb.SizesResponse> {
  const request = pb.encodeSizesRequestToBytes({ prefix });
  const reply = await client.call("/skeinpb.Insight/Sizes", request, { ...options, read: true });
  return pb.decodeSizesResponse(reply, 0, reply.length);
}
