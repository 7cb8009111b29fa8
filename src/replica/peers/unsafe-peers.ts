import { permissionObstacle } from "../../base/old-etcd.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Marks } from "../repair/marks.ts";

export interface UnsafePeersOptions {
  readonly platform: Pick<ProcessPlatform, "logger" | "metrics">;
  readonly transport: Pick<Transport, "etcdVersions">;
  readonly marks: Pick<Marks, "set">;
  readonly hasAuth: () => boolean;
}

/**
 * Reports the releases of etcd in this cluster that check permissions differently from Skein. Each
 * side can then acknowledge a write that the other refuses. The cluster goes on serving.
 */
export class UnsafePeers {
  readonly #options: UnsafePeersOptions;
  #versions: readonly string[] = [];

  constructor(options: UnsafePeersOptions) {
    this.#options = options;
    const help = "1 while authentication is on, and a peer runs this unsafe release of etcd.";
    options.platform.metrics.collected(
      { name: "skein_unsafe_etcd_peer", help, type: "gauge", labels: ["version"] },
      (emit) => {
        if (this.#versions.length === 0) emit(0, [""]);
        for (const version of this.#versions) emit(1, [version]);
      },
    );
  }

  /** Call once per tick. @throws DiskError. */
  tick(): void {
    const { platform, transport, marks, hasAuth } = this.#options;
    const known = this.#versions;
    const present = hasAuth() ? transport.etcdVersions() : [];
    this.#versions = present.filter((version) => permissionObstacle(version) !== null);
    for (const version of this.#versions.filter((each) => !known.includes(each))) {
      const { message, remedy } = permissionObstacle(version)!;
      platform.logger.log("error", "this mix of members is unsafe", { error: message, remedy });
      marks.set("own-writes");
    }
  }
}
