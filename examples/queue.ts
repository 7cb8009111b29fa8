import { Client, Queue } from "skeindb/client";

const client = new Client();
const mails = new Queue<{ to: string }>(client, "queues/mail", { ttl: 10, maxAttempts: 5 });
await mails.push({ to: "ann" });
await mails.push({ to: "bob" });

for await (const job of mails) {
  try {
    console.log("mail to", job.value.to);
    await job.ack();
  } catch (error) {
    // A job without `ack` is retried.
    console.error(`attempt ${job.attempts} failed:`, error);
  }
  if (job.value.to === "bob") break;
}
client.close();
