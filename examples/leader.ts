import { Client, Election } from "skeindb/client";

const client = new Client();
const election = new Election(client, "leader/scheduler");

const leadership = await election.campaign("node-1", { ttl: 10 });
// The leader must stop its work when this fires: another candidate may already lead.
leadership.signal.addEventListener("abort", () => console.log("not the leader any more"));
for await (const { kv } of election.observe()) {
  console.log("leader:", kv.text());
  break;
}
await leadership.resign();
client.close();
