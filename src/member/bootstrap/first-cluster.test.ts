import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { test } from "node:test";
import { lookupErrorText } from "../../base/lookup-error.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import type { LogFields, Logger } from "../../platform/logger.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualResolver } from "../../sim/world/resolver.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../replica/config.ts";
import { fetchCluster } from "./first-cluster.ts";

const PLAIN = "_etcd-server._tcp.example.com";
const SECURE = "_etcd-server-ssl._tcp.example.com";

/** A member `a` that advertises port 1 of a.example.com, and a DNS with three hosts. */
class Rig {
  readonly clock = new VirtualClock();
  readonly resolver = new VirtualResolver(this.clock);
  readonly lines: [message: string, fields: LogFields][] = [];
  readonly #logger: Logger = {
    enabled: () => true,
    log: (_level, message, fields = {}) => void this.lines.push([message, fields]),
    with: () => this.#logger,
  };

  constructor() {
    ["a", "b", "c"].forEach((host, at) => {
      this.resolver.hosts.set(`${host}.example.com`, `10.0.0.${at + 1}`);
    });
  }

  /** The initial cluster, or the error and the seconds until it occurred. */
  async sendRequest(config: Partial<MemberConfig> = {}): Promise<string> {
    const { clock, resolver } = this;
    const full = memberConfig({
      dataDir: "data",
      name: "a",
      discoverySrv: "example.com",
      initialCluster: [],
      initialAdvertisePeerUrls: [httpUrl("a.example.com", 1)],
      ...config,
    });
    let outcome: string | undefined;
    fetchCluster({ clock, resolver, logger: this.#logger }, full).then(
      ({ initialCluster }) => {
        const members = initialCluster.map(({ name, peerUrls }) => `${name}=${peerUrls.join("+")}`);
        outcome = members.join(",");
      },
      (error: Error) => {
        outcome = `${Math.round(clock.monotonicMs() / 1000)} s: ${error.message}`;
      },
    );
    // Let the promises of completed lookups continue.
    while (outcome === undefined) {
      await setImmediate();
      clock.step();
    }
    return outcome;
  }
}

test("SRV records name the members, and this one is found by its address", async () => {
  const rig = new Rig();
  const { services } = rig.resolver;
  services.set(PLAIN, [
    { host: "b.example.com", port: 1 },
    { host: "a.example.com", port: 1 },
    { host: "a.example.com", port: 2 },
  ]);
  const expected = "0=http://b.example.com:1,a=http://a.example.com:1,1=http://a.example.com:2";
  assert.equal(await rig.sendRequest(), expected);
  const messages = rig.lines.map(([message]) => message);
  assert.deepEqual(messages, [
    "get cluster for etcd-server-ssl SRV",
    "get cluster for etcd-server SRV",
    "failed to resolve during SRV discovery",
    ...Array<string>(3).fill("got bootstrap from DNS for etcd-server"),
  ]);
});

test("the URL in DNS may have a name where the member advertises its address", async () => {
  const rig = new Rig();
  rig.resolver.services.set(PLAIN, [{ host: "a.example.com", port: 1 }]);
  const byAddress = { initialAdvertisePeerUrls: [httpUrl("10.0.0.1", 1)] };
  assert.equal(await rig.sendRequest(byAddress), "a=http://a.example.com:1");
  const [message, fields] = rig.lines.at(-1)!;
  assert.equal(message, "resolved URL Host");
  assert.deepEqual(fields, {
    url: "http://a.example.com:1",
    host: "a.example.com:1",
    "resolved-addr": "10.0.0.1:1",
  });
});

test("--discovery-srv-name asks for a service of that name", async () => {
  const rig = new Rig();
  const name = "_etcd-server-x._tcp.example.com";
  rig.resolver.services.set(name, [{ host: "a.example.com", port: 1 }]);
  assert.equal(await rig.sendRequest({ discoverySrvName: "x" }), "a=http://a.example.com:1");
});

test("a member that is not in DNS does not start, and says what it was told", async () => {
  const rig = new Rig();
  const { services } = rig.resolver;
  const nobody = (name: string): string => `lookup ${name} on 10.0.0.1:53: no such host`;
  const setup = "error setting up initial cluster: ";
  assert.equal(
    await rig.sendRequest(),
    `0 s: ${setup}error querying DNS SRV records for _etcd-server-ssl ${nobody(SECURE)}\n` +
      `error querying DNS SRV records for _etcd-server ${nobody(PLAIN)}`,
  );
  services.set(PLAIN, [{ host: "b.example.com", port: 1 }]);
  assert.equal(
    await rig.sendRequest(),
    `0 s: ${setup}cannot find local etcd member "a" in SRV records`,
  );
  services.set(PLAIN, []).set(SECURE, [{ host: "a.example.com", port: 1 }]);
  assert.match(
    await rig.sendRequest(),
    /bootstrap at https:\/\/a.example.com:1 from DNS for etcd-server-ssl has scheme mismatch/u,
  );
});

const ALL = "a=http://a.example.com:1,0=http://b.example.com:1,1=http://c.example.com:1";

function recordsOf(...names: string[]): ServiceRecord[] {
  return names.map((name) => ({ host: `${name}.example.com`, port: 1 }));
}

for (const late of [["b", "c"], ["a"]]) {
  test(`no cluster is formed before the hosts resolve: ${late.join(" and ")}`, async () => {
    const rig = new Rig();
    const { services, hosts } = rig.resolver;
    services.set(PLAIN, recordsOf("a", "b", "c"));
    const names = late.map((name) => `${name}.example.com`);
    for (const name of names) {
      const address = hosts.get(name)!;
      hosts.delete(name);
      rig.clock.startTimer(100_000, () => void hosts.set(name, address));
    }
    assert.equal(await rig.sendRequest(), ALL);
    const waits = rig.lines.filter(([message]) => message.startsWith("waiting"));
    assert.equal(waits.length, 4, "once in 30 s");
    assert.deepEqual(waits[0]![1]["names"], names);
  });
}

test("removing a stale record ends the wait, and a member that joins skips it", async () => {
  const rig = new Rig();
  const { services } = rig.resolver;
  services.set(PLAIN, recordsOf("a", "gone", "b", "c"));
  assert.equal(await rig.sendRequest({ initialClusterState: "existing" }), ALL);
  assert.equal(await rig.sendRequest({ rejoin: true }), ALL);
  rig.clock.startTimer(5000, () => void services.set(PLAIN, recordsOf("a", "b", "c")));
  assert.equal(await rig.sendRequest(), ALL);
  assert.ok(rig.clock.monotonicMs() > 5000);
});

test("records of the other scheme are awaited for 30 s if the name server fails", async () => {
  const rig = new Rig();
  const { clock, resolver } = rig;
  resolver.services.set(PLAIN, recordsOf("a")).set(SECURE, recordsOf("b"));
  const answer = resolver.lookupServices.bind(resolver);
  let failsUntilMs = 20_000;
  resolver.lookupServices = (name, done) => {
    if (name === PLAIN || clock.monotonicMs() >= failsUntilMs) return answer(name, done);
    clock.startTimer(1, () => done(new Error(lookupErrorText(name, undefined, "ESERVFAIL"))));
  };
  assert.equal(await rig.sendRequest(), "0=https://b.example.com:1,a=http://a.example.com:1");
  failsUntilMs = Infinity;
  assert.equal(await rig.sendRequest(), "a=http://a.example.com:1");
});

test("an address that --initial-cluster has by name is waited for, 30 s at most", async () => {
  const rig = new Rig();
  const { clock, resolver } = rig;
  const named = (host: string): Partial<MemberConfig> => ({
    discoverySrv: "",
    initialCluster: [{ name: "a", peerUrls: [`http://${host}:1`] }],
    initialAdvertisePeerUrls: [httpUrl("10.0.0.9", 1)],
  });
  clock.startTimer(5500, () => void resolver.hosts.set("late.example.com", "10.0.0.9"));
  assert.equal(await rig.sendRequest(named("late.example.com")), "a=http://late.example.com:1");
  assert.equal(Math.round(clock.monotonicMs() / 1000), 6);
  const wrong = await rig.sendRequest(named("b.example.com"));
  assert.equal(
    wrong,
    "6 s: --initial-cluster has a=http://b.example.com:1 but missing from " +
      "--initial-advertise-peer-urls=http://10.0.0.9:1 " +
      '(resolved urls: "http://10.0.0.9:1" != "http://10.0.0.2:1")',
  );
  const never = await rig.sendRequest(named("none.example.com"));
  assert.match(never, /^3[56] s: .* \(failed to resolve "http:\/\/none.example.com:1" \(lookup /u);
});
