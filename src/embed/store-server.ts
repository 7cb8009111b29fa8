import type { ClientOptions } from "../client/client-options.ts";
import { grpcLimits } from "../edge/grpc/limits.ts";
import { GrpcServer } from "../edge/grpc/server.ts";
import { localClientOptions } from "../member/local-client.ts";
import { SILENT } from "./run-member.ts";
import { NodeGzip } from "../platform/node/gzip.ts";
import { nodePlatform } from "../platform/node/platform.ts";
import { releaseResources, withResources } from "../platform/sched/resources.ts";
import { socketPair } from "../platform/memory-socket.ts";
import { Dispatcher } from "../rpc/dispatcher.ts";
import { fixedStoreService } from "../service/fixed-store-service.ts";
import type { KvStore } from "../state/mvcc/store/store.ts";

/** A server without a listener. Only clients with `clientOptions` reach it. */
export interface StoreServer extends Disposable {
  readonly clientOptions: ClientOptions;
}

/** Lets clients in this process read a store that never changes, such as a snapshot file's. */
export function serveStore(store: KvStore): StoreServer {
  const node = nodePlatform(SILENT);
  const platform = withResources(node);
  const dispatcher = new Dispatcher(platform);
  dispatcher.attach(fixedStoreService(platform, dispatcher, store));
  const limits = grpcLimits({});
  const grpc = new GrpcServer({ ...platform, dispatcher, limits, gzip: new NodeGzip() });
  const connect = () => {
    const [client, server] = socketPair(platform.clock, "in-process");
    const handler = grpc.accept(server);
    if (handler === null) server.destroy();
    else server.attach(handler);
    return client;
  };
  return {
    clientOptions: localClientOptions({ connect }),
    [Symbol.dispose]() {
      grpc.close();
      releaseResources(platform);
      node.close();
    },
  };
}
