import { Client, Config } from "skeindb/client";
import { z } from "zod";

const client = new Client();
const config = await Config.open(client, "config/web/", {
  schema: z.object({
    level: z.enum(["info", "debug"]).default("info"),
    poolSize: z.int().min(1).default(10),
    databaseUrl: z.url().optional(),
  }),
  onError: (error) => console.error("configuration not updated:", error.message),
});

// `config.value` is always at hand. A loop also sees each change.
for await (const { level, poolSize } of config) {
  console.log(level, poolSize);
  if (level === "debug") break;
  // An operator could run: skeinctl put config/web/level debug
  await config.set({ level: "debug", poolSize: 20 });
}

await client.kv.delete("config/web/", { prefix: true });
client.close();
