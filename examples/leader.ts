import { setTimeout as sleep } from "node:timers/promises";
import { Client, Election } from "skeindb/client";

const client = new Client();
const election = new Election(client, "leader/scheduler");

// `run` calls the function again whenever this process has lost the leadership and won it back.
await election.run("node-1", async ({ signal }) => {
  console.log("leader:", (await election.leader())?.kv.text());
  // The work must end when `signal` fires: another candidate may already lead.
  await sleep(100, undefined, { signal });
});
console.log("not the leader any more");
client.close();
