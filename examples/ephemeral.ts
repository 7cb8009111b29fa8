import { children, Client, createEphemeral, createSequential, Session } from "skeindb/client";

const client = new Client();
const session = await Session.open(client, { ttl: 10 });

console.log("created:", await createEphemeral(session, "workers/primary", "host-1"));
console.log(await createSequential(client, "workers/w-", "host-1", { lease: session }));

await session.close();
console.log(await children(client, "workers")); // []
client.close();
