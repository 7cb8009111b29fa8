import { Client, Semaphore } from "skeindb/client";

const client = new Client();
const uploads = new Semaphore(client, "limits/uploads", 2);

const permit = await uploads.acquire();
await uploads.run(async () => {
  console.log("a third permit:", await uploads.tryAcquire()); // null
});
await permit.unlock();
client.close();
