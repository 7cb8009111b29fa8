/** Three machines with a member each. The last one also runs the backup and the Consul agent. */
import assert from "node:assert/strict";
import type { Box } from "../machines/box.ts";
import { Guide } from "../machines/guide.ts";
import { Keys, PATIENCE_MS } from "../machines/keys.ts";
import type { Lan } from "../machines/lan.ts";
import { Load } from "../machines/load.ts";
import { assertConfined, booted, crash, propertyOf, scenariosOf } from "./server.ts";
import { startServer, stopCleanly } from "./server.ts";
import { backedUp } from "./single-member.ts";

const NAMES = ["a", "b", "c"];
/** Stands for Consul's own agent, which the guide stops. */
const CONSUL_UNIT =
  "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n";

/** The addresses of the guides' three machines, with those of the boxes. */
function addressesOf(boxes: readonly Box[]): Record<string, string> {
  return Object.fromEntries(boxes.map((box, at) => [`10.0.0.${at + 1}`, box.address]));
}

async function configure(boxes: readonly Box[]): Promise<void> {
  const guide = new Guide("docs/guides/cluster-flags.md");
  for (const box of boxes) {
    const own = {
      "ETCD_NAME=a": `ETCD_NAME=${box.name}`,
      "URLS=http://10.0.0.1": `URLS=http://${box.address}`,
    };
    await box.run(guide.commands("with-systemd/1", { ...own, ...addressesOf(boxes) }));
  }
}

/** Runs the scenarios whose names begin with `cluster`. */
export async function clusterScenarios(lan: Lan, guide: Guide): Promise<void> {
  if (!lan.selects("cluster")) return;
  const boxes = await Promise.all(NAMES.map((name) => startServer(lan, name)));
  const [a, b, c] = boxes as [Box, Box, Box];
  const scenario = scenariosOf(lan, "cluster", boxes);
  const endpoints = boxes.map((box) => `${box.address}:2379`);

  const hasStarted = await scenario("the first start waits for a second member", async () => {
    await configure(boxes);
    const install = guide.commands("systemd/1");
    const firstStart = a.outcomeOf(install);
    await a.until("journalctl --unit skein | grep 'waiting for a quorum'", PATIENCE_MS);
    assert.equal(await propertyOf(a, "skein", "ActiveState"), "activating");
    await b.run(install);
    assert.equal((await firstStart).code, 0);
    await c.run(install);
    await new Keys(a).put("key", "value");
    assert.equal(await new Keys(c).get("key"), "value");
  });
  if (!hasStarted) return;

  await scenario("no write is lost through kills, restarts and a reboot", async () => {
    const load = new Load();
    load.start({ endpoints });
    try {
      for (const box of boxes) {
        await load.progress();
        await crash(box, "skein");
        await load.progress();
        await stopCleanly(box, "skein");
        await box.run("systemctl start skein");
      }
      await b.powerOff();
      await load.progress();
      await b.powerOn();
      await booted(b);
      await load.progress();
    } finally {
      await load.stop();
    }
    for (const endpoint of endpoints) await load.verify({ endpoints: endpoint });
  });

  await scenario("the backup takes its settings from backup.env", async () => {
    const target = "/var/lib/skein-backup/prod";
    const settings = [
      `ETCDCTL_ENDPOINTS=${a.address}:2379,${b.address}:2379`,
      `BACKUP_TO=${target}`,
      "BACKUP_FLAGS=--retention=720h --metrics-addr=127.0.0.1:2390",
    ];
    await c.write("/etc/skein/backup.env", settings.join("\n"));
    await c.run(guide.commands("back-up-and-restore/1"));
    await backedUp(c, await new Keys(a).put("key", "backed up"), target);
    await c.until("curl -fsS 127.0.0.1:2390/health", PATIENCE_MS);
    await stopCleanly(c, "skein-backup");
  });

  await consulScenarios(c, boxes, scenario);

  await scenario("a removed member stays down", async () => {
    const remove = `skeinctl --endpoints ${endpoints[0]} member remove c`;
    const isGone = `! skeinctl --endpoints ${endpoints[0]} member list | grep ${c.address}`;
    await a.until(`${remove} || ${isGone}`, PATIENCE_MS);
    await c.until("test $(systemctl is-active skein) = inactive", PATIENCE_MS);
  });
}

async function consulScenarios(
  box: Box,
  boxes: readonly Box[],
  scenario: ReturnType<typeof scenariosOf>,
): Promise<void> {
  const guide = new Guide("docs/guides/consul.md");
  const addresses = { ...addressesOf(boxes), "10.0.0.7": box.address };
  const switchHost = guide.commands("3-switch-each-host/1", addresses);
  const passes = (service: string) => {
    const health = `curl -fsS '127.0.0.1:8500/v1/health/service/${service}?passing'`;
    return box.until(`${health} | jq -e 'length == 1'`, PATIENCE_MS);
  };

  await scenario("without the service files, Consul's own agent goes on", async () => {
    await box.write("/etc/systemd/system/consul.service", CONSUL_UNIT);
    await box.run("systemctl enable --now consul");
    assert.notEqual((await box.outcomeOf(switchHost)).code, 0);
    assert.equal(await propertyOf(box, "consul", "ActiveState"), "active");
  });

  await scenario("Skein's agent takes the place of Consul's", async () => {
    await box.run(guide.commands("1-start-an-agent-alongside-consul/1"));
    await box.run(`${switchHost}\ncurl -fsS 127.0.0.1:8500/v1/agent/services`);
    assert.equal(await propertyOf(box, "consul", "ActiveState"), "inactive");
    await passes("web");
    await assertConfined(box, "skein-consul");
  });

  await scenario("the agent reloads its files, and returns after a kill", async () => {
    await box.write("/etc/skein-consul.d/db.json", '{"service": {"name": "db", "port": 5432}}');
    await box.run("systemctl reload skein-consul");
    await passes("db");
    await crash(box, "skein-consul");
    await passes("web");
  });

  await scenario("the agent stays stopped after it has left", async () => {
    await box.run("curl -fsS -X PUT 127.0.0.1:8500/v1/agent/leave");
    await box.until("test $(systemctl is-active skein-consul) = inactive", PATIENCE_MS);
  });
}
