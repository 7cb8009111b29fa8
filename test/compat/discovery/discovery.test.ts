import assert from "node:assert/strict";
import path from "node:path";
import { type TestContext, test } from "node:test";
import type { Zone } from "../../integration/dns-server.ts";
import { type Program, ROOT, withTempDir } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import { needOracle } from "../oracles/oracles.ts";
import { PrivateDns } from "./private-dns.ts";

const SKEIN = [process.execPath, path.join(ROOT, "scripts/start.cjs")];
const SKEINCTL = [process.execPath, path.join(ROOT, "src/cli/ctl/main.ts")];
const DOMAIN = "example.test";
const READY = /ready to serve client requests/u;

/** Runs `use` with a DNS server of its own. Skips the test where that is not possible. */
async function withDns(
  t: TestContext,
  use: (dns: PrivateDns, dir: string) => Promise<void>,
): Promise<void> {
  await withTempDir(async (dir) => {
    const dns = await PrivateDns.start(dir);
    if (dns === undefined) {
      t.skip("needs the right to mount and to listen on port 53");
      return;
    }
    try {
      await use(dns, dir);
    } finally {
      dns.close();
    }
  });
}

/** Exit code and output of a command. */
interface Answer {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

interface Place {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

function flagsOf(dir: string, { name, clientPort, peerPort }: Place): readonly string[] {
  const client = `http://127.0.0.1:${clientPort}`;
  return [
    ...["--name", name, "--data-dir", path.join(dir, name)],
    ...["--listen-client-urls", client, "--advertise-client-urls", client],
    ...["--listen-peer-urls", `http://127.0.0.1:${peerPort}`],
    ...["--initial-advertise-peer-urls", `http://${name}.${DOMAIN}:${peerPort}`],
    ...["--discovery-srv", DOMAIN],
  ];
}

/** What a server logged about its search for the cluster, without times and places in the code. */
function searchOf({ stderr }: Program): readonly object[] {
  const records = stderr.split("\n").filter((line) => line.startsWith("{"));
  return records
    .map((line) => JSON.parse(line) as Record<string, unknown>)
    .filter(({ msg }) => /SRV|from DNS/u.test(String(msg)))
    .map(({ ts: _ts, caller: _caller, time: _time, pid: _pid, ...rest }) => rest);
}

test("Skein and etcd find each other by SRV records, and so do their tools", async (t) => {
  const etcd = needOracle(t, "etcd", "3.7");
  const etcdctl = needOracle(t, "etcdctl", "3.7");
  if (etcd === undefined || etcdctl === undefined) return;
  await withDns(t, async (dns, dir) => {
    const ports = await freePorts(6);
    const places = ["a", "b", "c"].map((name): Place => {
      const [clientPort, peerPort] = ports.splice(0, 2) as [number, number];
      return { name, clientPort, peerPort };
    });
    const records = (port: "clientPort" | "peerPort"): [string, number][] =>
      places.map((place) => [`${place.name}.${DOMAIN}`, place[port]]);
    dns.server.zone = {
      services: {
        [`_etcd-server._tcp.${DOMAIN}`]: records("peerPort"),
        [`_etcd-client._tcp.${DOMAIN}`]: records("clientPort"),
      },
      hosts: Object.fromEntries(places.map(({ name }) => [`${name}.${DOMAIN}`, "127.0.0.1"])),
    };
    const programs = places.map((place, at) =>
      dns.run([...(at === 1 ? [etcd] : SKEIN), ...flagsOf(dir, place)]),
    );
    try {
      await Promise.all(programs.map((program) => program.saw(READY)));
      const ask = async (tool: readonly string[], domain: string): Promise<Answer> => {
        // Uses `member list`, because the endpoint commands of etcdctl ignore DNS.
        const asked = dns.run([...tool, "--discovery-srv", domain, "member", "list"]);
        const { code } = await asked.exited;
        return { code, stdout: asked.stdout, stderr: asked.stderr };
      };
      for (const [domain, started] of [
        [DOMAIN, 3],
        ["none.test", 0],
      ] as const) {
        const ours: Answer = await ask(SKEINCTL, domain);
        assert.deepEqual(ours, await ask([etcdctl], domain));
        assert.equal(ours.stdout.split("started").length - 1, started);
      }
    } finally {
      for (const program of programs) program.kill("SIGKILL");
      await Promise.all(programs.map(({ exited }) => exited));
    }
  });
});

/** DNS records with which member `a`, at port 1 of a.example.test, finds no cluster. */
const HOSTS = { [`a.${DOMAIN}`]: "127.0.0.1", [`b.${DOMAIN}`]: "127.0.0.1" };
const PLAIN = `_etcd-server._tcp.${DOMAIN}`;
const SECURE = `_etcd-server-ssl._tcp.${DOMAIN}`;
const REFUSED: Readonly<Record<string, Zone>> = {
  "no records": { hosts: HOSTS },
  "other members only": { hosts: HOSTS, services: { [PLAIN]: [[`b.${DOMAIN}`, 2]] } },
  "another scheme": { hosts: HOSTS, services: { [SECURE]: [[`a.${DOMAIN}`, 1]] } },
  "a broken server": { hosts: HOSTS, broken: [PLAIN, SECURE] },
  "itself twice": {
    hosts: HOSTS,
    services: {
      [PLAIN]: [
        [`a.${DOMAIN}`, 1],
        [`b.${DOMAIN}`, 1],
      ],
    },
  },
};

test("who finds no cluster in DNS says so, and what it was told, as etcd does", async (t) => {
  const etcd = needOracle(t, "etcd", "3.7");
  if (etcd === undefined) return;
  await withDns(t, async (dns, dir) => {
    const ports = await freePorts(4);
    const fail = async (program: readonly string[], what: string): Promise<object> => {
      const [clientPort, peerPort] = ports.splice(0, 2) as [number, number];
      ports.push(clientPort, peerPort);
      const place = { name: "a", clientPort, peerPort };
      const url = `http://a.${DOMAIN}:1`;
      const flags = [...flagsOf(path.join(dir, what), place), "--initial-advertise-peer-urls", url];
      const run = dns.run([...program, ...flags]);
      const { code } = await run.exited;
      const fatal = /^\{.*"level":"fatal".*$/mu.exec(run.stderr)?.[0] ?? "{}";
      const { error } = JSON.parse(fatal) as { error?: string };
      return { code, error, search: searchOf(run) };
    };
    for (const [what, zone] of Object.entries(REFUSED)) {
      dns.server.zone = zone;
      const both: Promise<object>[] = [fail(SKEIN, `${what}-skein`), fail([etcd], `${what}-etcd`)];
      const [ours, theirs] = await Promise.all(both);
      assert.deepEqual(ours, theirs, what);
    }
  });
});

test("unlike etcd, a member waits for a host that does not resolve", async (t) => {
  await withDns(t, async (dns, dir) => {
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const records: [string, number][] = [
      [`a.${DOMAIN}`, peerPort],
      [`c.${DOMAIN}`, 2],
    ];
    dns.server.zone = { hosts: HOSTS, services: { [PLAIN]: records } };
    const run = dns.run([...SKEIN, ...flagsOf(dir, { name: "a", clientPort, peerPort })]);
    try {
      await run.saw(/waiting until DNS resolves all members/u);
      assert.ok(run.stderr.includes(`["c.${DOMAIN}"]`));
    } finally {
      run.kill("SIGTERM");
      await run.exited;
    }
    assert.doesNotMatch(run.stderr, READY);
  });
});

test("a newcomer may name the others by their addresses, where they have names", async (t) => {
  await withDns(t, async (dns, dir) => {
    const ports = await freePorts(4);
    const [first, second] = ["a", "b"].map((name): Place => {
      const [clientPort, peerPort] = ports.splice(0, 2) as [number, number];
      return { name, clientPort, peerPort };
    }) as [Place, Place];
    const urlOf = ({ name, peerPort }: Place): string => `http://${name}.${DOMAIN}:${peerPort}`;
    dns.server.zone = {
      hosts: HOSTS,
      services: { [PLAIN]: [[`a.${DOMAIN}`, first.peerPort]] },
    };
    const programs = [dns.run([...SKEIN, ...flagsOf(dir, first)])];
    try {
      await programs[0]!.saw(READY);
      const endpoint = `127.0.0.1:${first.clientPort}`;
      const add = ["member", "add", "b", "--peer-urls", urlOf(second)];
      const added = dns.run([...SKEINCTL, "--endpoints", endpoint, ...add]);
      assert.equal((await added.exited).code, 0, added.stderr);
      const cluster = `a=http://127.0.0.1:${first.peerPort},b=${urlOf(second)}`;
      const flags = flagsOf(dir, second).slice(0, -2);
      const joining = ["--initial-cluster-state", "existing", "--initial-cluster", cluster];
      programs.push(dns.run([...SKEIN, ...flags, ...joining]));
      await programs[1]!.saw(READY);
    } finally {
      for (const program of programs) program.kill("SIGKILL");
      await Promise.all(programs.map(({ exited }) => exited));
    }
  });
});
