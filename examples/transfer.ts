import { Client, transact } from "skeindb/client";

const client = new Client();
await client.kv.put("accounts/ann", 100);
await client.kv.put("accounts/bob", 0);

const { value: left } = await transact(client, async (txn) => {
  const ann = (await txn.getNumber("accounts/ann")) ?? 0;
  const bob = (await txn.getNumber("accounts/bob")) ?? 0;
  if (ann < 30) throw new Error("not enough");
  txn.put("accounts/ann", ann - 30);
  txn.put("accounts/bob", bob + 30);
  return ann - 30;
});
console.log("left:", left);
client.close();
