/** The part of the scenario that runs in namespaces: the faults on one server. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { type ClusterOptions, withCluster } from "../../../bench/outage/cluster.ts";
import { createNetwork } from "../../../bench/outage/network.ts";
import { CONSUMER_FAULTS } from "./faults.ts";
import { runRound } from "./round.ts";
import { Stage } from "./stage.ts";
import type { Job } from "./suite.ts";

const FLAGS = [
  "--log-level=info",
  // kubeadm sets this interval, so periodic notifications meet the faults.
  "--watch-progress-notify-interval=5s",
  // Hundreds of clients log in at once.
  "--bcrypt-cost=4",
];

const { server, faults, goPrograms, slowSync, dir, isKept } = JSON.parse(process.argv[2]!) as Job;
const name = server === "skein" ? "skein" : "etcd-3.7";
const options: ClusterOptions = { name, baseDir: dir, flags: FLAGS, slowSync, isKept };

createNetwork();
await withCluster(options, async (members) => {
  using stage = new Stage(members, server);
  await stage.startProxies(path.join(dir, server));
  for (const fault of CONSUMER_FAULTS.filter((each) => faults.includes(each.name))) {
    const round = { server, ...(await runRound(stage, fault, goPrograms)) };
    writeFileSync(path.join(dir, `${server}-${fault.name}.json`), JSON.stringify(round));
    console.log(`${fault.name} has run on ${server}`);
  }
});
