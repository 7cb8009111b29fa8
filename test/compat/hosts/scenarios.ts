import assert from "node:assert/strict";
import dgram from "node:dgram";
import { existsSync, readFileSync } from "node:fs";
import { DnsServer } from "../../integration/dns-server.ts";
import { Host, Server } from "./host.ts";

/** Without capabilities, file modes apply to root as to any other user. */
const UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"];
/** Prints one datagram and its sender's PID, which systemd compares with the main PID. */
const SUPERVISOR = `
import socket as s, struct, sys
c = s.socket(s.AF_UNIX, s.SOCK_DGRAM)
c.setsockopt(s.SOL_SOCKET, s.SO_PASSCRED, 1)
c.bind(sys.argv[1].replace("@", chr(0)))
print("bound", file=sys.stderr)
text, extra, _, _ = c.recvmsg(99, 99)
print(text.decode(), "from", struct.unpack("3i", extra[0][2])[0], file=sys.stderr)
`;

/** What both servers must do. `isSkein` guards what only Skein promises. */
export const SCENARIOS: Readonly<Record<string, (host: Host) => Promise<void>>> = {
  async "a name server that is silent about some peers"(host) {
    await DnsServer.start(
      {
        hosts: { "m0.test": "127.0.0.1", "m1.test": "127.0.0.1", "m2.test": "127.0.0.1" },
        silent: ["m3.test", "m4.test"],
      },
      "127.0.0.1",
      53,
    );
    host.replaceEtc("resolv.conf", "nameserver 127.0.0.1\nsearch other test\noptions timeout:30\n");
    const urls = [0, 1, 2, 3, 4].map((at) => `http://m${at}:${3000 + at}`);
    const start = (at: number) => host.startMember(urls, at, `http://127.0.0.1:${3000 + at}`);
    await Promise.all([0, 1, 2].map((at) => start(at).ready()));
    await host.put();
  },

  async "SRV discovery with the search list of a Kubernetes pod"(host) {
    const name = "m_0.db.ns.svc.cluster.local";
    const services = { "_etcd-server._tcp.db.ns.svc.cluster.local": [[name, 2380]] } as const;
    await DnsServer.start({ services, hosts: { [name]: "127.0.0.1" } }, "127.0.0.1", 53);
    const search = "ns.svc.cluster.local svc.cluster.local cluster.local";
    host.replaceEtc("resolv.conf", `search ${search}\nnameserver 127.0.0.1\noptions ndots:5\n`);
    const flags = ["--discovery-srv=db.ns.svc", "--initial-advertise-peer-urls=http://m_0.db:2380"];
    await host.start(["--name=a", ...flags]).ready();
    await host.put();
  },

  async "peers in the hosts file, with a dead name server"(host) {
    dgram.createSocket("udp4").bind(53);
    host.replaceEtc("resolv.conf", "nameserver 127.0.0.1\n");
    host.replaceEtc("hosts", "127.0.0.1 other Four # six\n::1\tsix\n");
    const urls = ["http://four:3000", "http://six:3001"];
    host.startMember(urls, 1, "http://[::1]:3001");
    await host.startMember(urls, 0, "http://127.0.0.1:3000").ready();
    await host.put();
  },

  async "localhost with an IPv6 entry first"(host) {
    host.replaceEtc("hosts", "::1 localhost\n127.0.0.1 localhost\n");
    await host.start().ready();
    await host.put();
  },

  async "wildcard listeners and a default route"(host) {
    host.shell("ip link add name v0 type veth peer name v1; ip link set v0 up; ip link set v1 up");
    host.shell("ip addr add 10.9.8.7/8 dev v0; ip route add default via 10.0.0.1");
    const server = host.start([
      "--name=a",
      "--listen-peer-urls=http://0.0.0.0:32001",
      "--listen-client-urls=http://0.0.0.0:2379",
      "--advertise-client-urls=http://localhost:2379",
    ]);
    await server.ready();
    await host.put("[::1]");
    assert.match(await host.call("cluster/member/list", {}), /10\.9\.8\.7:32001.*10\.9\.8\.7:2379/);
  },

  async "peers on unix sockets"(host) {
    // etcd listens on an absolute path, but cannot dial one.
    const dir = host.isSkein ? `${process.cwd()}/` : "";
    const urls = [`unix://${dir}a:1`, `unix://${dir}b:1`];
    await Promise.all([0, 1].map((at) => host.startMember(urls, at).ready()));
    await host.put();
  },

  async "malformed peer URLs"(host) {
    await host.start().ready();
    for (const url of ["http://[:::]:1", "http://[1:2:3]:1", "http://[::1%a]:1", "unix:///%zz"]) {
      const answer = await host.call("cluster/member/add", { peerURLs: [url], isLearner: true });
      assert.match(answer, /given member URLs are invalid/, url);
    }
  },

  async "signals under nohup, and the process name"(host) {
    const { child, exited } = await host.start([], ["nohup"]).ready();
    for (const signal of ["SIGHUP", "SIGUSR1", "SIGUSR2"] as const) child.kill(signal);
    await host.put();
    assert.match(readFileSync(`/proc/${child.pid}/comm`, "utf8"), /^(skein|etcd)\n/);
    child.kill("SIGTERM");
    assert.deepEqual(await exited, [null, "SIGTERM"]);
  },

  async "systemd readiness"(host) {
    for (const socket of [`${process.cwd()}/notify`, "@notify"]) {
      const supervisor = await new Server(["python3", "-c", SUPERVISOR, socket]).logged(/bound/);
      const server = host.start([], ["env", `NOTIFY_SOCKET=${socket}`]);
      await supervisor.logged(new RegExp(`READY=1 from ${server.child.pid}\n`));
      await host.put();
      await server.kill();
    }
  },

  async "a read-only root, no privileges and no programs in PATH"(host) {
    host.shell("mount -o remount,bind,ro /");
    await host.start([], [...UNPRIVILEGED, "env", "-i", "PATH=/none"]).ready();
    await host.put();
    host.shell("flock -n default.etcd/member/snap/db true && exit 1 || test $? = 1");
  },

  async "a WAL directory in a parent that cannot be written or listed"(host) {
    host.shell("mkdir srv");
    await (await host.start(["--wal-dir=srv/w"]).ready()).kill();
    host.shell("chmod 111 srv");
    await host.start(["--wal-dir=srv/w"], UNPRIVILEGED).ready();
    await host.put();
  },

  async "a new WAL directory that is a mount point or a symlink"(host) {
    host.shell("mkdir mnt disk; mount -t tmpfs none mnt; mkdir mnt/lost+found; ln -s disk link");
    for (const [dir, target] of [
      ["mnt", "mnt"],
      ["link", "disk"],
    ]) {
      const server = host.start([`--name=${dir}`, `--wal-dir=${dir}`]);
      await server.ready().catch(() => assert.ok(!host.isSkein));
      await server.kill();
      assert.equal(existsSync(`${target}/0000000000000000-0000000000000000.wal`), host.isSkein);
    }
  },

  async "a cgroup memory limit"(host) {
    host.shell(
      "mount -t tmpfs none /sys/fs/cgroup; echo 0::/ >cgroup; cd /sys/fs/cgroup; " +
        "echo 201326592 >memory.max; echo max >memory.high",
    );
    const inCgroup = ["sh", "-ec", 'mount --bind cgroup /proc/$$/cgroup; exec "$@"', "sh"];
    const server = await host.start([], inCgroup).ready();
    if (host.isSkein) await server.logged(/"memory-limit-bytes":201326592/);
    await host.put();
  },

  async "a taken client port"(host) {
    await host.start().ready();
    const second = host.start(["--name=b", "--listen-peer-urls=http://127.0.0.1:3000"]);
    assert.deepEqual(await second.exited, [1, null]);
    await second.logged(/already in use|taken by another process/);
    assert.equal(existsSync("b.etcd/member"), false);
  },
};

if (import.meta.main) {
  await SCENARIOS[process.argv[2]!]!(new Host(process.argv[3]!));
  // The kernel ends the servers when process 1 of their namespace exits.
  process.exit(0);
}
