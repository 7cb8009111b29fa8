/** Three members with the CPU quota, the memory and the probes that charts give to etcd. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Session } from "../../../src/client/index.ts";
import type { Box } from "../machines/box.ts";
import { Load } from "../machines/load.ts";
import { containerScenario, type DockerHost, SKEIN } from "./host.ts";

/** The least limits that docs/guides/tuning.md names. */
const LIMITS = "--cpus 0.15 --memory 256m";
const MEMBERS = [1, 2, 3];
/** A liveness and a readiness probe, which begin at the same moment. */
const PROBES = ["endpoint health", "get health"];
/** The interval of the probes, and also their time limit. */
const PROBE_MS = 5000;
const ROUNDS = 12;
const SESSIONS = 30;
const SESSION_TTL_SECONDS = 5;

const clientUrlOf = (box: Box, member: number): string => `http://${box.address}:${member}2379`;
const peerUrlOf = (member: number): string => `http://127.0.0.1:${member}2380`;

async function start(box: Box, member: number): Promise<void> {
  const client = clientUrlOf(box, member);
  const peer = peerUrlOf(member);
  await box.run(`
    docker run --detach --name m${member} ${LIMITS} --network host --user 12345 --read-only \\
      -v data${member}:/var/lib/etcd -e ETCDCTL_ENDPOINTS=${client} ${SKEIN} \\
      etcd --name m${member} --listen-client-urls ${client} --advertise-client-urls ${client} \\
      --listen-peer-urls ${peer} --initial-advertise-peer-urls ${peer} \\
      --initial-cluster ${MEMBERS.map((each) => `m${each}=${peerUrlOf(each)}`).join()}`);
  await box.until(`curl -fsS --max-time 5 ${client}/readyz`);
}

/** Returns the outputs of the probes that have failed. The time limit leaves out Docker's work. */
async function probeAll(box: Box): Promise<string[]> {
  const limited = `timeout --verbose ${PROBE_MS / 1000} etcdctl`;
  const startMs = performance.now();
  const outcomes = await Promise.all(
    MEMBERS.flatMap((member) =>
      PROBES.map((probe) => box.outcomeOf(`docker exec m${member} ${limited} ${probe}`)),
    ),
  );
  console.log(`a round of probes took ${Math.round(performance.now() - startMs)} ms`);
  return outcomes.filter(({ code }) => code !== 0).map(({ output }) => output);
}

/** Unlike the other scenarios, this one needs a machine that can give the members their quotas. */
export async function smallContainerScenario(host: DockerHost): Promise<void> {
  const { box } = host;
  await containerScenario(host, `small: with ${LIMITS}, probes and sessions hold`, async () => {
    await Promise.all(MEMBERS.map((member) => start(box, member)));
    const connection = { endpoints: MEMBERS.map((member) => clientUrlOf(box, member)) };
    using clients = new DisposableStack();
    const sessions: Session[] = [];
    for (let at = 0; at < SESSIONS; at++) {
      const client = clients.use(
        new Client({ endpoints: connection.endpoints[at % MEMBERS.length] }),
      );
      sessions.push(await Session.open(client, { ttl: SESSION_TTL_SECONDS }));
    }
    const load = new Load();
    load.start(connection);
    const rounds: Promise<string[]>[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      rounds.push(probeAll(box));
      await sleep(PROBE_MS);
    }
    const failures = (await Promise.all(rounds)).flat();
    await load.stop();
    const lost = sessions.flatMap((session) => session.lost?.message ?? []);
    console.log(`${failures.length} probes have failed, and ${lost.length} sessions were lost`);
    assert.deepEqual(failures, []);
    assert.deepEqual(lost, []);
    await load.verify(connection);

    // On a fast processor, the probes alone may not use up the quota often enough.
    await box.run("docker exec --detach m1 timeout 60 sh -c 'while :; do :; done'");
    const warning = await box.until("docker logs m1 2>&1 | grep 'the CPU quota throttles'");
    console.log(warning);
    assert.match(warning, /"quota-millicores":150\b/);
  });
}
