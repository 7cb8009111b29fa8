// Names that are not ASCII, in commands that work on a running etcd.

import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1Text, utf8 } from "../../../src/base/testing/bytes.ts";
import { BROKEN_WORDS } from "../../../src/base/testing/hard-text.ts";
import { needs } from "../../../src/base/testing/needs.ts";
import { ctl } from "../../../src/cli/ctl/testing/ctl.ts";
import { needOracle } from "../oracles/oracles.ts";
import { runRaw } from "../raw-bytes.ts";
import { startServer } from "./servers.ts";

const bytesOf = (text: string): string => latin1Text(utf8(text));

test(
  "names in GBK block a migration, and a Chinese host is printed",
  needs("Linux's tools"),
  async (t) => {
    const command = needOracle(t, "etcd", "3.6");
    const etcdctl = command && needOracle(t, "etcdctl", "3.6");
    if (!command || !etcdctl) return;
    const server = await startServer({ label: "etcd", command, prefix: [] }, ["--bcrypt-cost=4"]);
    t.after(() => server.kill());
    const flags = [`--endpoints=${server.endpoint}`, "--command-timeout=120s"];
    const plan = () => ctl([...flags, "migrate", "plan"]);
    for (const [kind, ...rest] of [["role"], ["user", "--no-password"]]) {
      await runRaw([bytesOf(etcdctl), ...flags, kind, "add", BROKEN_WORDS[0], ...rest]);
      const blocked = await plan();
      assert.match(blocked.out, /Blockers:\n.*a user or a role whose name is not UTF-8/);
      assert.equal(blocked.code, 1);
      await runRaw([bytesOf(etcdctl), ...flags, kind, "delete", BROKEN_WORDS[0]]);
      assert.match((await plan()).out, /Blockers: none/);
    }

    // A socket's name needs no DNS lookup when etcd dials the new member.
    const url = bytesOf("unix://主机:2380");
    const { out } = await ctl([...flags, "member", "add", "b", "--learner", `--peer-urls=${url}`]);
    assert.ok(out.includes(`ETCD_INITIAL_ADVERTISE_PEER_URLS="${url}"`), out);
    assert.ok(out.includes(`b=${url}`) || out.includes(`b=${encodeURI("unix://主机:2380")}`), out);
  },
);
