/** Read replicas come and go, while clients write to the voters and read from the replicas. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type ClientOptions, EtcdError } from "../../../src/client/index.ts";
import { until } from "../../until.ts";
import { Load } from "../machines/load.ts";
import { type Context, inNamespace, INSTALL, type Namespace } from "./namespace.ts";

const VOTERS = ["skein-0", "skein-1", "skein-2"];
const KEY = "counter";
/** A put may be slow on a starved machine, but it must not fail. */
const PUT_MS_MAX = 60_000;
/** A read may fail when its pod is deleted. The next one then uses a new connection. */
const READ_MS_MAX = 3000;
/** The Service chooses a pod for each connection, so the reads change theirs often. */
const READS_PER_CONNECTION = 10;
const READ_PAUSE_MS = 50;
/** Ends a wait that hangs. */
const WAIT_MS = 240_000;

type Verdict = "fresh" | "stale" | "failed";

/** Raises a counter at the voters, and at once reads it through the replicas' Service. */
class ReadCheck {
  readonly counts: Record<Verdict, number> = { fresh: 0, stale: 0, failed: 0 };
  /** The ids of the members that have answered a read. */
  readonly answerers = new Set<bigint>();
  readonly #writer: Client;
  #counter = 0;
  #isRunning = false;
  #loop: Promise<void> | undefined;

  constructor(writer: Client) {
    this.#writer = writer;
  }

  /** One write and one read. @throws EtcdError if the write fails. */
  async judge(reader: Client, serializable = false): Promise<Verdict> {
    this.#counter += 1;
    await this.#writer.kv.put(KEY, String(this.#counter));
    try {
      const { header, kvs } = await reader.kv.range(KEY, { serializable });
      this.answerers.add(header.memberId);
      return kvs[0]?.value.toString() === String(this.#counter) ? "fresh" : "stale";
    } catch (error) {
      if (error instanceof EtcdError) return "failed";
      throw error;
    }
  }

  start(replicas: ClientOptions): void {
    this.#isRunning = true;
    this.#loop = this.#run(replicas);
    // `stop` reports the error.
    this.#loop.catch(() => {});
  }

  async #run(replicas: ClientOptions): Promise<void> {
    while (this.#isRunning) {
      using reader = new Client({ ...replicas, timeoutMs: READ_MS_MAX });
      for (let count = 0; count < READS_PER_CONNECTION; count++) {
        const verdict = await this.judge(reader);
        this.counts[verdict] += 1;
        if (verdict === "failed") break;
        await sleep(READ_PAUSE_MS);
      }
    }
  }

  /** Waits until each of these members has answered a read. */
  async reach(ids: readonly bigint[]): Promise<void> {
    const reached = until(() => ids.every((id) => this.answerers.has(id)), {
      what: "a read at each replica",
      timeoutMs: WAIT_MS,
    });
    await Promise.race([reached, this.#loop]);
  }

  /** @throws EtcdError if a write has failed. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }
}

/** The ids of the members by name: those that vote, and those that do not. */
async function membersOf(client: Client) {
  const { members } = await client.cluster.memberList();
  const idsOf = (isLearner: boolean): Record<string, bigint> => {
    const chosen = members.filter((member) => member.isLearner === isLearner);
    return Object.fromEntries(chosen.map(({ name, id }) => [name, id]));
  };
  return { voters: idsOf(false), replicas: idsOf(true) };
}

/** Drops the traffic between the only read replica and its peers. Its clients still reach it. */
async function cutOff({ cluster }: Context, namespace: Namespace): Promise<void> {
  const node = await namespace.field("pod/skein-read-0", ".spec.nodeName");
  await cluster.nodes.find(({ name }) => name === node)!.run(`
    pid=$(pgrep --oldest --full -- '--name=[s]kein-read-0 ')
    for port in --sport --dport; do
      nsenter --target $pid --net iptables --append INPUT -p tcp $port 2380 --jump DROP
    done`);
}

async function scaleUnderLoad(context: Context, namespace: Namespace): Promise<void> {
  const scale = (count: number) =>
    namespace.run(context.guide.commands("read-replicas/1", { "Replicas=3": `Replicas=${count}` }));
  const voterPods = () =>
    namespace.field(`pod ${VOTERS.join(" ")}`, "..metadata.uid} {..restartCount");
  await namespace.run(`${INSTALL} --wait`);
  const connection = await namespace.tlsConnection();
  using client = new Client({ ...connection, timeoutMs: PUT_MS_MAX });
  const { voters } = await membersOf(client);
  const podsBefore = await voterPods();
  const load = new Load({ putMsMax: PUT_MS_MAX });
  const reads = new ReadCheck(client);
  /** Asserts that the voters are as before, beside `count` replicas that all serve. */
  const settled = async (count: number): Promise<Record<string, bigint>> => {
    if (count > 0) await namespace.ready(count, "skein-read");
    const members = await membersOf(client);
    const names = Array.from({ length: count }, (_, at) => `skein-read-${at}`);
    assert.deepEqual(members.voters, voters);
    assert.deepEqual(Object.keys(members.replicas).toSorted(), names);
    await reads.reach(Object.values(members.replicas));
    await load.progress();
    console.log(`${count} read replicas; reads so far: ${JSON.stringify(reads.counts)}`);
    return members.replicas;
  };

  load.start(connection);
  try {
    const startReads = async (): Promise<ClientOptions> => {
      await namespace.until("kubectl get service skein-read");
      const options = await namespace.tlsConnection("skein-client-tls", "skein-read");
      reads.start(options);
      return options;
    };
    const [replicas] = await Promise.all([startReads(), scale(3)]);
    const three = await settled(3);
    for (const pod of Object.keys(three)) {
      assert.equal(await namespace.field(`pod/${pod}`, "..restartCount"), "0", `${pod} restarted`);
    }

    await namespace.loseVolumes("skein-read-0");
    await namespace.logged("skein-read-0", "because its data is not on this volume");
    const replaced = await settled(3);
    assert.notEqual(replaced["skein-read-0"], three["skein-read-0"]);
    assert.deepEqual(replaced, { ...three, "skein-read-0": replaced["skein-read-0"] });

    await scale(1);
    await settled(1);
    await reads.stop();
    assert.equal(reads.counts.stale, 0, "stale reads");
    for (const id of Object.values(voters)) assert.ok(!reads.answerers.has(id), "a voter answered");

    using reader = new Client({ ...replicas, timeoutMs: WAIT_MS });
    await load.verify(replicas);
    assert.equal(await reads.judge(reader), "fresh");
    await cutOff(context, namespace);
    assert.equal(await reads.judge(reader, true), "stale", "the check finds an outdated value");
    using impatient = new Client({ ...replicas, timeoutMs: READ_MS_MAX });
    assert.equal(await reads.judge(impatient), "failed", "a read at a replica that is cut off");

    // The first revision has no read replicas.
    await namespace.run("helm rollback skein 1 --wait");
    await settled(0);
    assert.equal(await voterPods(), podsBefore, "no voter has restarted");
  } finally {
    await load.stop();
    await reads.stop();
  }
  assert.equal(load.failed, 0, "failed writes");
  await load.verify(connection);
}

/** It has six members, so run it when few other pods do. */
export function runReadReplicaScenario(context: Context): Promise<void> {
  const title = "read replicas: from 0 to 3 to 1 under load, a lost volume, and a rollback";
  return inNamespace(context, { title, name: "read-replicas" }, (namespace) =>
    scaleUnderLoad(context, namespace),
  );
}
