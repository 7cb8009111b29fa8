import { Client, Election, Session } from "skein/client";

const client = new Client({ endpoints: ["127.0.0.1:2379"] });
const election = new Election(client, "leader/scheduler");
const session = await Session.open(client, { ttl: 10 });

const leadership = await election.campaign(session, "node-1");
// The leader must stop its work when this fires: another candidate may already lead.
leadership.signal.addEventListener("abort", () => console.log("not the leader any more"));
for await (const { kv } of election.observe()) {
  console.log("leader:", new TextDecoder().decode(kv.value));
  break;
}
await leadership.resign();
await session.close();
client.close();
