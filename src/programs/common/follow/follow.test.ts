import assert from "node:assert/strict";
import { test } from "node:test";
import { virtualPlatform } from "../../../sim/world/client-platform.ts";
import { ZkWorld } from "../../../../test/sim/zookeeper/world.ts";
import { AssertionError } from "../../../base/assert.ts";
import { stub } from "../../../base/testing/stub.ts";
import { Client, EtcdError, type WatchBatch, type WatchOptions } from "../../../client/index.ts";
import type { Logger } from "../../../platform/logger.ts";
import { FollowError, HistoryError, isBug } from "./failure.ts";
import { PrefixFollower, type PrefixFollowerOptions } from "./follower.ts";
import { FollowLink } from "./link.ts";
import { FollowLoop } from "./loop.ts";

/** A program that keeps the names of the keys below `p/`. */
class Program {
  readonly client: Client;
  readonly loop: FollowLoop;
  readonly failures: unknown[] = [];
  readonly loggedBugs: unknown[] = [];
  names: string[] = [];
  link!: FollowLink;
  loads = 0;
  confirmations = 0;
  readFailure: EtcdError | null = null;
  /** The number of next watches that never deliver anything. */
  hungWatches = 0;
  /** The time that each watch takes to deliver its first events. */
  responseDelayMs = 0;
  watches = 0;
  onKey = (_name: string): void => {};
  proveHistory: PrefixFollowerOptions["proveHistory"];
  readonly #world: ZkWorld;

  constructor(world: ZkWorld) {
    this.#world = world;
    const endpoints = world.members.map(({ name }) => `${name}:2379`);
    this.client = new Client({ endpoints, platform: virtualPlatform(world, "program") });
    const logger = stub<Logger>({
      log: (_, __, fields) => void this.loggedBugs.push(fields!["error"]),
    });
    this.loop = new FollowLoop(this.client, logger);
  }

  run(): Promise<void> {
    return this.loop.run({
      newLink: () => (this.link = new FollowLink(this.#world.clock)),
      follow: (link) => this.#follow(link),
      onFailure: (reason) => void this.failures.push(reason),
    });
  }

  /** Waits for a confirmation that has started after this call. */
  async sync(limitMs?: number): Promise<void> {
    const wanted = this.confirmations + 2;
    await this.#world.until(() => this.confirmations >= wanted, limitMs);
  }

  async *#delayed(batches: AsyncIterable<WatchBatch>): AsyncGenerator<WatchBatch, void, undefined> {
    this.watches++;
    for await (const batch of batches) {
      if (this.responseDelayMs > 0 && batch.events.length > 0) {
        await this.#world.sleep(this.responseDelayMs);
      }
      yield batch;
    }
  }

  async #follow(link: FollowLink): Promise<never> {
    const { client, proveHistory } = this;
    const watch = (key: string | Uint8Array, options?: WatchOptions) =>
      this.hungWatches-- > 0
        ? client.watch("nothing", { startRevision: 2 ** 40, signal: options!.signal! })
        : this.#delayed(client.watch(key, options));
    const follower = new PrefixFollower({
      link,
      store: { watch },
      requestProgress: () => (this.hungWatches < 0 ? client.requestWatchProgress() : undefined),
      ...(proveHistory && { proveHistory }),
    });
    const { kvs, header } = await client.kv.range("p/", { prefix: true, ...link.limits() });
    this.loads++;
    this.names = kvs.map((kv) => kv.keyText());
    follower.watch({
      prefix: "p/",
      revision: header.revision,
      options: {},
      apply: ({ events }) => {
        for (const { kv } of events) {
          this.onKey(kv.keyText());
          this.names.push(kv.keyText());
        }
      },
    });
    for (;;) {
      try {
        await follower.confirm((limits) => client.kv.range("p/", limits));
        this.confirmations++;
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        this.readFailure = error;
      }
      await link.sleep(200);
    }
  }
}

function scenario(
  name: string,
  {
    size = 1,
    ...settings
  }: Partial<Pick<Program, "hungWatches" | "proveHistory">> & { size?: number },
  body: (world: ZkWorld, program: Program) => Promise<void>,
): void {
  test(name, () => {
    const world = new ZkWorld(1, size);
    return world.run(async () => {
      await world.until(() => world.admin.kv.put("p/1", "").then(Boolean, () => false));
      const program = Object.assign(new Program(world), settings);
      const running = program.run().catch(world.fail);
      await world.until(() => program.confirmations > 0);
      await body(world, program);
      program.loop.stop();
      await running;
    });
  });
}

const acceptsAll = { proveHistory: async (): Promise<void> => {} };

scenario(
  "each member may hang or restart without a new copy",
  { size: 3 },
  async (world, program) => {
    const expected = ["p/1"];
    for (const member of world.members) {
      member.stall();
      await world.sleep(4000);
      expected.push(`p/${member.name}`);
      await world.admin.kv.put(expected.at(-1)!, "");
      await program.sync();
      assert.deepEqual(program.names, expected);
      member.crash("kill");
      member.start();
      await world.sleep(4000);
    }
    assert.equal(program.loads, 1);
  },
);

scenario(
  "a member that has lost all its peers, as in a forced start, ends the copy",
  { size: 3 },
  async (world, program) => {
    const { cluster } = world.admin;
    const { members } = await cluster.memberList();
    const remove = async (at: number): Promise<void> => {
      const { id } = members.find(({ name }) => name === world.members[at].name)!;
      await world.until(() => cluster.memberRemove(id).then(Boolean, () => false));
      await world.sleep(10_000);
    };
    await remove(2);
    assert.equal(program.loads, 1, "an ordinary removal");
    await remove(1);
    await world.until(() => program.loads === 2);
    assert.match(String(program.failures), /perhaps by a forced start/);
  },
);

scenario(
  "a watch that hangs is replaced, and reported if that does not help",
  { hungWatches: 3 },
  async (world, program) => {
    await world.admin.kv.put("p/2", "");
    // The three watches are replaced after 30, 60 and 120 s.
    await program.sync(240_000);
    assert.deepEqual(program.names, ["p/1", "p/2"]);
    assert.match(program.readFailure!.message, /makes no progress/);
    assert.equal(program.loads, 1);
  },
);

scenario("a response that takes long is not requested again", {}, async (world, program) => {
  program.responseDelayMs = 25_000;
  await world.admin.kv.put("p/2", "");
  await program.sync();
  assert.deepEqual(program.names, ["p/1", "p/2"]);
  assert.equal(program.watches, 1);
});

scenario(
  "without a proof, the loss of all connections ends the copy",
  {},
  async (world, program) => {
    const snapshot = await world.snapshot();
    await world.admin.kv.put("p/lost", "");
    await program.sync();
    world.net.block("program", "m0");
    world.members[0].crash("kill");
    world.restore(snapshot, null);
    await world.until(() => world.admin.kv.put("p/2", "").then(Boolean, () => false));
    await world.admin.kv.put("p/3", "");
    world.net.unblock("program", "m0");
    await program.sync();
    assert.deepEqual(program.names, ["p/1", "p/2", "p/3"]);
    assert.ok(program.failures[0] instanceof HistoryError);
  },
);

scenario("a revision that has gone back ends the copy", acceptsAll, async (world, program) => {
  const snapshot = await world.snapshot();
  await world.admin.kv.put("p/lost", "");
  await program.sync();
  world.members[0].crash("kill");
  world.restore(snapshot, null);
  await program.sync();
  assert.deepEqual(program.names, ["p/1"]);
  assert.ok(program.failures[0] instanceof HistoryError);
});

const proof = { revisions: [] as number[], result: Promise.withResolvers<void>() };
const proveHistory = (revision: number): Promise<void> => {
  proof.revisions.push(revision);
  return proof.result.promise;
};

scenario(
  "no event comes and no call goes before a proof without a further loss",
  { proveHistory },
  async (world, program) => {
    const restart = async (key: string): Promise<void> => {
      world.members[0].crash("kill");
      world.members[0].start();
      await world.sleep(4000);
      await world.admin.kv.put(key, "");
      await world.sleep(1000);
    };
    await restart("p/2");
    await assert.rejects(program.client.kv.put("p/x", "", program.link.limits()), {
      code: "Canceled",
    });
    await restart("p/3");
    const outdated = proof.result;
    proof.result = Promise.withResolvers();
    outdated.resolve();
    await world.sleep(1000);
    assert.deepEqual(program.names, ["p/1"]);
    assert.deepEqual(proof.revisions, [2, 2]);
    proof.result.resolve();
    await program.sync();
    assert.deepEqual(program.names, ["p/1", "p/2", "p/3"]);
    assert.equal(program.loads, 1);
  },
);

scenario("a compacted watch leads to a new copy", acceptsAll, async (world, program) => {
  const { kv } = world.admin;
  world.net.block("program", "m0");
  world.net.reset("program", "m0");
  await kv.put("p/2", "");
  await kv.compact((await kv.put("other", "")).header.revision);
  world.net.unblock("program", "m0");
  await program.sync();
  assert.deepEqual(program.names, ["p/1", "p/2"]);
  assert.deepEqual(program.failures.map(isBug), [false]);
});

for (const error of [new TypeError("planted"), new Error("planted"), new FollowError("expected")]) {
  scenario(
    `a ${error.name} leads to a new copy, and only a bug is logged`,
    {},
    async (world, program) => {
      program.onKey = () => assert.fail(error);
      await world.admin.kv.put("p/2", "");
      await program.sync();
      assert.deepEqual(program.names, ["p/1", "p/2"]);
      assert.deepEqual(program.failures, [error]);
      assert.deepEqual(program.loggedBugs, error.message === "planted" ? [error.stack] : []);
    },
  );
}

test("a broken invariant ends the loop", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const program = new Program(world);
    program.onKey = () => assert.fail(new AssertionError("planted"));
    const rejected = assert.rejects(program.run(), AssertionError);
    await program.sync();
    await world.admin.kv.put("p/1", "");
    await rejected;
  });
});
