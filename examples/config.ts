import { Client, Config } from "skeindb/client";

const client = new Client();
const config = await Config.open(client, "config/web/", {
  defaults: { level: "info", poolSize: 10 },
  validate: ({ poolSize }) => {
    if (poolSize < 1) throw new Error("poolSize must be at least 1");
  },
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
