import { Client, Queue } from "skeindb/client";

const client = new Client();
const mails = new Queue<{ to: string }>(client, "queues/mail", { ttl: 10 });
await mails.push({ to: "ann" });
await mails.push({ to: "bob" });

while ((await mails.size()) > 0) {
  // Without `ack`, the end of the block returns the item to the queue.
  await using job = await mails.take();
  console.log("mail to", job.value.to);
  await job.ack();
}
client.close();
