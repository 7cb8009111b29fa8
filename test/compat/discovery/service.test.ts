import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "../../until.ts";
import { type Process, ProcessCluster } from "../cluster/processes.ts";
import { agree, ask, CALL_MS } from "../cluster/raft-snapshots.ts";
import { oraclePath } from "../oracles/oracles.ts";

const skip = oraclePath("etcd", "3.7") === undefined && "etcd 3.7 is missing: npm run oracles";

test(
  "Skein and etcd find each other through a discovery service that needs a login",
  { skip },
  async (t) => {
    const flags = ["--bcrypt-cost=4"];
    const cluster = await ProcessCluster.start(["etcd"], {
      newcomers: 3,
      newcomerMaker: "skein",
      flags,
    });
    t.after(() => cluster.stop());
    const [service, skein, etcd, late] = cluster.members as [Process, Process, Process, Process];
    etcd.maker = "etcd";
    await ask(service, CALL_MS, async ({ kv, auth }) => {
      await waitFor("the size key", () => kv.put("/_etcd/registry/my-token/_config/size", "2"));
      await auth.userAdd("root", "pw");
      await auth.userGrantRole("root", "root");
      await auth.enable();
    });
    const discovery = [
      "--discovery-token=my-token",
      `--discovery-endpoints=${service.endpoint}`,
      "--discovery-user=root",
      "--discovery-password=pw",
    ];
    cluster.launch(skein, [...discovery, "--log-level=info"]);
    await waitFor("a waiting member", () =>
      Promise.resolve(skein.log.includes("waiting for peers")),
    );
    cluster.launch(etcd, discovery);
    const { header } = await waitFor("a put", () =>
      ask(skein, CALL_MS, ({ kv }) => kv.put("k", "v")),
    );
    await agree([skein, etcd], header.revision);

    cluster.launch(late, discovery);
    await waitFor("a refusal", () =>
      Promise.resolve(late.log.includes("discovery: cluster is full")),
    );

    await cluster.end(service, "SIGKILL");
    await cluster.end(skein, "SIGKILL");
    cluster.launch(skein, discovery);
    const found = await waitFor("a restart", () => ask(skein, CALL_MS, ({ kv }) => kv.get("k")));
    assert.ok(found.modRevision >= header.revision);
  },
);
