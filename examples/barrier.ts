import { Barrier, Client } from "skeindb/client";

const client = new Client();
const barrier = new Barrier(client, "barriers/import", 3);

// Each of these could be a process on another machine.
async function worker(): Promise<void> {
  console.log("loaded");
  await barrier.wait();
  console.log("indexed");
}
await Promise.all([worker(), worker(), worker()]);
client.close();
