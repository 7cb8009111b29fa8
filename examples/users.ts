import { Client } from "skeindb/client";

const endpoints = ["https://127.0.0.1:2379"];
const tls = { caFile: "ca.crt", certFile: "client.crt", keyFile: "client.key" };

const admin = new Client({ endpoints, tls, auth: { username: "root", password: "change-me" } });
await admin.auth.userAdd("root", "change-me");
await admin.auth.userGrantRole("root", "root");
await admin.auth.enable();
// Without a token, the server would take the user name from the client certificate.
await admin.login();

await admin.auth.roleAdd("app");
await admin.auth.roleGrantPermission("app", { type: "readwrite", key: "app/", prefix: true });
await admin.auth.userAdd("ann", "secret");
await admin.auth.userGrantRole("ann", "app");
admin.close();

const ann = new Client({ endpoints, tls, auth: { username: "ann", password: "secret" } });
await ann.kv.put("app/greeting", "hello");
await ann.kv.put("other", "hello").catch((error: Error) => console.log(error.message));
ann.close();
