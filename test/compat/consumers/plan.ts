/** The consumers that take part in each fault. */
import type { Consumer, Program, Route, Topic } from "./record.ts";

/**
 * When a client starts: before the compaction, before the last changes, or after those. A watcher
 * of the last phase has had no event when the fault begins.
 */
export type Phase = "early" | "middle" | "late";

/** The users of a cluster with authentication. Just before the fault, two of them can change. */
export const USERS = ["reader", "revoked", "new-password"] as const;
export type User = (typeof USERS)[number];

/** How one client behaves. The watchers of a client share one stream. */
interface Behaviour {
  readonly title: string;
  readonly phase: Phase;
  readonly watchers?: readonly { readonly topic: Topic; readonly progressNotify?: boolean }[];
  /** The watchers name the next revision, where they would otherwise send 0. */
  readonly namesRevision?: boolean;
  readonly requestsProgress?: boolean;
  readonly isSlow?: boolean;
  /** The number of calls that a session makes first, which decides where its stream goes. */
  readonly turn?: number;
  /** The index of the member that a bare stream goes to. */
  readonly member?: number;
  readonly user?: User;
  /** The programs with which this client must move, if it has all endpoints and no password. */
  readonly movesWith?: readonly Program[];
}

/** One client, and its consumers: one for each watcher, or else one. */
export interface PlannedClient extends Behaviour {
  readonly consumers: readonly Consumer[];
}

const GO_CLIENTS: readonly Program[] = ["Go 3.5.7", "Go 3.7"];
const DIRECT_ROUTES: readonly Route[] = [{ endpoints: "one" }, { endpoints: "all" }];
/** Each proxy runs twice: with the sick member as its only endpoint, and with all endpoints. */
export const PROXY_ROUTES: readonly Route[] = (["skein", "etcd"] as const).flatMap((proxy) =>
  DIRECT_ROUTES.map(({ endpoints }) => ({ proxy, endpoints })),
);
const ROUTES = [...DIRECT_ROUTES, ...PROXY_ROUTES];

const plain = (topic: Topic) => ({ topic });
const notified = (topic: Topic) => ({ topic, progressNotify: true });

const IDLE: Behaviour = { title: "idle", phase: "early", watchers: [plain("old")] };
const BUSY: Behaviour = { title: "plain", phase: "middle", watchers: [plain("busy")] };
const NEWEST: Behaviour = { title: "plain", phase: "middle", watchers: [plain("newest")] };
const FRESH: Behaviour = { title: "fresh", phase: "late", watchers: [plain("newest")] };

/** Like Kubernetes' watch cache, which has a stream of its own for each resource. */
function watchCache(topic: Topic, phase: Phase, movesWith: readonly Program[]): Behaviour {
  const watchers = [notified(topic)];
  return { title: "cache", phase, watchers, namesRevision: true, movesWith };
}

const STREAMS: readonly Behaviour[] = [
  IDLE,
  BUSY,
  NEWEST,
  FRESH,
  { title: "idle", phase: "early", watchers: [plain("quiet")] },
  { title: "fresh", phase: "late", watchers: [plain("quiet")] },
  { title: "fresh with progress", phase: "late", watchers: [notified("newest")] },
  { title: "fresh with progress", phase: "late", watchers: [notified("quiet")] },
  watchCache("old", "early", GO_CLIENTS),
  { ...watchCache("busy", "middle", GO_CLIENTS), requestsProgress: true },
  // After a notification at the revision of its last event, 3.5.7 would repeat that event.
  watchCache("newest", "middle", ["Go 3.7"]),
  {
    ...watchCache("newest", "middle", ["Go 3.7"]),
    title: "cache that requests progress",
    requestsProgress: true,
  },
  { ...NEWEST, title: "requests progress", requestsProgress: true },
  { title: "shared with idle", phase: "early", watchers: [notified("busy"), plain("old")] },
  { title: "shared", phase: "middle", watchers: [plain("busy"), notified("newest")] },
  { title: "slow", phase: "middle", watchers: [plain("bulk")], isSlow: true },
  { title: "slow with progress", phase: "middle", watchers: [notified("bulk")], isSlow: true },
];

const STREAMS_OF_USERS: readonly Behaviour[] = (["revoked", "new-password"] as const).flatMap(
  (user) => [
    { ...BUSY, title: `${user}, plain`, user },
    { ...BUSY, title: `${user}, with progress`, watchers: [notified("busy")], user },
  ],
);

/** A route in words, such as "all endpoints, etcd's proxy". */
export function titleOf({ proxy, endpoints }: Route): string {
  const title = endpoints === "one" ? "one endpoint" : "all endpoints";
  return proxy === undefined ? title : `${title}, ${proxy}'s proxy`;
}

type Base = Pick<Consumer, "kind" | "program" | "route" | "requiresLeader">;

function mustMove({ program, route }: Base, behaviour: Behaviour, hasUsers: boolean): boolean {
  if (route.endpoints === "one" || route.proxy === "etcd") return false;
  if (program === "Skein's client") return behaviour.user === undefined;
  return !hasUsers && behaviour.movesWith?.includes(program) === true;
}

function clientOf(base: Base, behaviour: Behaviour, hasUsers: boolean): PlannedClient {
  const leader = base.requiresLeader === true ? ", requires a leader" : "";
  const name = `${behaviour.title} (${base.program}, ${titleOf(base.route)}${leader})`;
  const consumers = behaviour.watchers?.map(({ topic, progressNotify }) => ({
    ...base,
    name: `${topic}: ${name}`,
    topic,
    wantsProgress: progressNotify === true || behaviour.requestsProgress === true,
    mustMove: mustMove(base, behaviour, hasUsers),
  }));
  return { ...behaviour, consumers: consumers ?? [{ ...base, name }] };
}

/** All clients of one fault. Puts through the JSON gateway take part only if `hasPuts`. */
export function planClients({ hasUsers = false, hasPuts = false }): PlannedClient[] {
  const clients: PlannedClient[] = [];
  const add = (base: Base, behaviours: readonly Behaviour[]): void => {
    clients.push(...behaviours.map((behaviour) => clientOf(base, behaviour, hasUsers)));
  };
  const streams = hasUsers ? [...STREAMS, ...STREAMS_OF_USERS] : STREAMS;
  for (const program of GO_CLIENTS) {
    for (const route of ROUTES) {
      const turns = route.proxy === undefined && route.endpoints === "all" ? [0, 1, 2] : [0];
      const sessions = turns.map((turn): Behaviour => ({
        title: `session ${turn}`,
        phase: "early",
        turn,
      }));
      for (const requiresLeader of [false, true]) {
        add({ kind: "watch", program, route, requiresLeader }, streams);
        // etcd's proxy renews leases without a token, so these sessions expire without a fault.
        if (hasUsers && route.proxy === "etcd") continue;
        add({ kind: "session", program, route, requiresLeader }, sessions);
      }
    }
    add({ kind: "gets", program, route: { endpoints: "one" } }, [{ title: "gets", phase: "late" }]);
  }
  for (const route of ROUTES) {
    add({ kind: "watch", program: "etcdctl", route, requiresLeader: true }, [NEWEST]);
  }
  for (const route of DIRECT_ROUTES) {
    add({ kind: "watch", program: "Skein's client", route }, [IDLE, BUSY, NEWEST, FRESH]);
  }
  for (const member of [0, 1, 2]) {
    const route: Route = { endpoints: member === 0 ? "one" : "all" };
    const base: Base = { kind: "bare", program: "Go 3.7", route, requiresLeader: true };
    add(base, [{ title: `bare stream at m${member + 1}`, phase: "late", member }]);
  }
  if (hasPuts) {
    const base: Base = { kind: "puts", program: "JSON gateway", route: { endpoints: "one" } };
    add(base, [{ title: "puts", phase: "late" }]);
  }
  return clients;
}
