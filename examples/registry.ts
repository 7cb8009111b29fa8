import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Client, Registry } from "skeindb/client";

const client = new Client();
const registry = new Registry(client);

// The service registers itself.
const server = createServer((_request, response) => response.end("hello")).listen(0, "127.0.0.1");
await once(server, "listening");
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
const registration = await registry.register("web", {
  address,
  metadata: { version: "1.0" },
  check: (signal) => fetch(`http://${address}/health`, { method: "HEAD", signal }),
});

// A caller keeps a live list of the instances, and picks one for each request.
const web = await registry.discover("web");
const response = await fetch(`http://${web.pick().address}/`);
console.log(await response.text(), "from", web.value.length, "instance");

await registration.close();
server.close();
client.close();
