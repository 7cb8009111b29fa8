import type { MetricsRegistry } from "../base/metrics/registry.ts";
import type { HealthSource } from "../edge/http/health-source.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import { alarmName, AlarmType } from "../state/membership/alarms.ts";
import type { ReplicaHost } from "./replica-host.ts";

/** What `/health`, `/readyz` and `/livez` know about a real or simulated member. */
export function healthSource(host: ReplicaHost, dispatcher: Dispatcher): HealthSource {
  return {
    isOpening: () => !host.isOpen,
    alarms: () =>
      host.isOpen
        ? host.replica.alarms.list(AlarmType.none).map(({ type }) => alarmName(type))
        : [],
    refusals: () => dispatcher.refusals(),
    hasLeader: () => host.isOpen && host.replica.group.leader !== 0n,
    isLearner: () => host.isOpen && host.replica.service.cluster.isRestricted,
    missingShare: () => (host.isOpen ? host.replica.keySpace.storage.missingShare() : null),
    keySpaceCheck: (name) =>
      host.isOpen ? host.replica.keySpace.storage.healthChecks.get(name) : undefined,
    read: (kind, done) => {
      if (!host.isOpen) return done("the member is opening its storage");
      if (kind === "serializable") return done(null);
      if (!host.isServing) return done("the member is waiting for its cluster");
      const { shared } = host.replica.service;
      const consensus = kind === "quorum" ? shared.clusterConsensus : shared.keyConsensus;
      const reads = kind === "quorum" ? shared.clusterReads : shared.keyReads;
      if (consensus.readNow()) return done(null);
      reads.add(
        () => done(null),
        () => done(WIRE_ERRORS.timeout.message),
      );
    },
  };
}

/** Registers `skein_server_refusing`. A reason that has cleared stays, with the value 0. */
export function registerRefusals(metrics: MetricsRegistry, dispatcher: Dispatcher): void {
  const help = "1 while this member refuses writes or reads for this reason.";
  const seen = new Set(["STARTING"]);
  metrics.collected(
    { name: "skein_server_refusing", help, type: "gauge", labels: ["reason"] },
    (emit) => {
      const present = dispatcher.refusals().map(({ name }) => name);
      for (const name of present) seen.add(name);
      for (const name of seen) emit(present.includes(name) ? 1 : 0, [name]);
    },
  );
}
