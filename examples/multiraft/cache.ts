import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { crc32 } from "node:zlib";
import { type SnapshotSink, startNode, type StateMachine, type TcpNode } from "skeindb/multiraft";

const SHARDS = 16;
const shardOf = (key: string) => crc32(key) % SHARDS;

/** A key and its new value. Null deletes the key. */
type Change = [key: string, value: string | null];
const encode = (change: Change) => Buffer.from(JSON.stringify(change));
const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString()) as Change;

/** The keys of one shard. Every replica applies the same changes in the same order. */
class Shard implements StateMachine<string | undefined> {
  values = new Map<string, string>();

  apply(command: Uint8Array) {
    const [key, value] = decode(command);
    const previous = this.values.get(key);
    if (value === null) this.values.delete(key);
    else this.values.set(key, value);
    return previous;
  }

  *snapshot() {
    // A copy, because commands are applied while the snapshot is being sent.
    for (const change of [...this.values]) yield encode(change);
  }

  restore(): SnapshotSink {
    const restored = new Shard();
    return {
      write: (chunk) => restored.apply(chunk),
      finish: () => (this.values = restored.values),
    };
  }
}

// Four nodes. They share a process here; normally each has a machine of its own.
const root = mkdtempSync(`${tmpdir()}/cache-`);
const nodes = new Map<bigint, TcpNode<Shard>>();
for (const id of [1n, 2n, 3n, 4n]) {
  const node = await startNode({
    id,
    dir: `${root}/${id}`,
    listen: "127.0.0.1:0",
    addressOf: (other) => nodes.get(other)?.address,
    createStateMachine: () => new Shard(),
  });
  nodes.set(id, node);
}

// Every shard starts on nodes 1 to 3. The first node of each list leads, so rotate them.
const shards = Array.from({ length: SHARDS }, (_, shard) => shard);
await Promise.all(
  shards.flatMap((shard) => {
    const ids = [0, 1, 2].map((at) => BigInt(((shard + at) % 3) + 1));
    return ids.map((id) => nodes.get(id)!.createGroup(shard, ids));
  }),
);

/** Any replica takes writes: it forwards them to the leader. Returns the previous value. */
function set(node: TcpNode<Shard>, key: string, value: string | null) {
  return node.propose(shardOf(key), encode([key, value]));
}

/** A linearizable read, on any replica. */
async function get(node: TcpNode<Shard>, key: string) {
  await node.readIndex(shardOf(key));
  return node.stateMachine(shardOf(key))?.values.get(key);
}

const [one, two, three, four] = nodes.values();
await Promise.all(Array.from({ length: 100 }, (_, n) => set(one, `user/${n}`, `name ${n}`)));
console.log(await get(two, "user/7")); // name 7
console.log(await set(three, "user/7", "Ann")); // name 7

// Replace node 1 with node 4. Node 4 receives snapshots, and node 1 deletes its data.
await Promise.all(shards.map((shard) => one.setReplicas(shard, [2n, 3n, 4n])));
console.log(one.groups().length, four.groups().length); // 0 16
await one.close();

// Two of three replicas are enough. The shards that node 2 led elect new leaders.
await two.close();
console.log(await get(four, "user/7")); // Ann
console.log(await get(four, "user/99")); // name 99

await Promise.all([three.close(), four.close()]);
rmSync(root, { recursive: true });
