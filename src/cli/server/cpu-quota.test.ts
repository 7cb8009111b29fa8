import assert from "node:assert/strict";
import { test } from "node:test";
import { CpuQuotaMonitor, quotaCores } from "./cpu-quota.ts";

const V1 = { "cpu.cfs_quota_us": "15000\n", "cpu.cfs_period_us": "100000\n" };
const V2 = { "cpu.max": "15000 100000\n" };
const V2_MOUNT = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

/** The process's cgroups and mounts, and the folder and the files of the quota. */
const LAYOUTS = {
  "a container with v2": { cgroups: "0::/", mounts: [V2_MOUNT], folder: "/cg", quota: V2 },
  "a parent slice with v2": {
    cgroups: "0::/db.slice/skein.service",
    mounts: [V2_MOUNT],
    folder: "/cg/db.slice",
    quota: V2,
  },
  "a container with v1 that sees the host's paths": {
    cgroups: "5:cpuset:/other\n4:cpu,cpuacct:/docker/a1\n0::/",
    mounts: [
      V2_MOUNT,
      "31 24 0:27 / /cpuset ro - cgroup cgroup rw,cpuset",
      "32 24 0:28 /docker/b2 /foreign ro - cgroup cgroup rw,cpu,cpuacct",
      "33 24 0:28 /docker/a1 /cpu,cpuacct ro master:9 - cgroup cgroup rw,cpu,cpuacct",
    ],
    folder: "/cpu,cpuacct",
    quota: V1,
  },
};

type Layout = (typeof LAYOUTS)[keyof typeof LAYOUTS];

/** Each step takes 20 s, which are 200 periods, and gives the number of throttled periods. */
function warningsOf({ cgroups, mounts, folder, quota }: Layout, steps: readonly number[]) {
  const files = new Map(Object.entries(quota).map(([name, text]) => [`${folder}/${name}`, text]));
  files.set("/proc/self/cgroup", `${cgroups}\n`).set("/proc/self/mountinfo", mounts.join("\n"));
  const warnings: Record<string, unknown>[] = [];
  const monitor = new CpuQuotaMonitor(
    { log: (_level, _message, fields) => void warnings.push({ ...fields }) },
    (file) => files.get(file) ?? "",
  );
  let throttled = 5000;
  for (const [at, periods] of [0, ...steps].entries()) {
    throttled += periods;
    files.set(`${folder}/cpu.stat`, `nr_periods 99999\nnr_throttled ${throttled}\n`);
    monitor.check(1000 + at * 20_000);
  }
  return warnings;
}

for (const [name, layout] of Object.entries(LAYOUTS)) {
  test(`throttling is found in ${name}`, () => {
    assert.partialDeepStrictEqual(warningsOf(layout, [80]), [
      { "quota-millicores": 150, "throttled-periods-percent": 40, cgroup: layout.folder },
    ]);
  });
}

test("the smallest quota of a cgroup and its parents applies", () => {
  const files: Record<string, string> = {
    "/proc/self/cgroup": "0::/pod/member",
    "/proc/self/mountinfo": V2_MOUNT,
    "/cg/pod/cpu.stat": "nr_throttled 0",
    "/cg/pod/member/cpu.stat": "nr_throttled 0",
  };
  const read = (file: string): string => files[file] ?? "";
  assert.equal(quotaCores(read), Infinity);
  files["/cg/pod/member/cpu.max"] = "200000 100000";
  assert.equal(quotaCores(read), 2);
  files["/cg/pod/cpu.max"] = "15000 100000";
  assert.equal(quotaCores(read), 0.15);
});

const CONTAINER = LAYOUTS["a container with v2"];

test("rare throttling, and throttling during the start, are not logged", () => {
  assert.deepEqual(warningsOf(CONTAINER, [0, 19, 19]), []);
});

test("lasting throttling is logged once in ten minutes", () => {
  assert.equal(warningsOf(CONTAINER, Array<number>(30).fill(20)).length, 1);
  assert.equal(warningsOf(CONTAINER, Array<number>(31).fill(20)).length, 2);
});

test("nothing is logged without a quota, or without cgroups", () => {
  assert.deepEqual(warningsOf({ ...CONTAINER, quota: { "cpu.max": "max 100000\n" } }, [80]), []);
  assert.deepEqual(warningsOf({ ...CONTAINER, cgroups: "" }, [80]), []);
});
