import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { Client, registerGrpcResolver, Registry } from "skeindb/client";

const client = new Client();
const registry = new Registry(client);
registerGrpcResolver(grpc, registry);

// A server with one method. Yours would come from a .proto file.
const path = "/demo.Greeter/Greet";
const encode = (text: string) => Buffer.from(text);
const greet: grpc.handleUnaryCall<string, string> = (call, done) => {
  done(null, `hello, ${call.request}`);
};
const server = new grpc.Server();
server.register(path, greet, encode, String, "unary");
const bind = promisify(server.bindAsync.bind(server));
const port = await bind("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
const registration = await registry.register("greeter", { address: `127.0.0.1:${port}` });

// Calls go round-robin over all instances of "greeter".
const greeter = new grpc.Client("skein:///greeter", grpc.credentials.createInsecure());
await new Promise<void>((resolve) => {
  greeter.makeUnaryRequest(path, encode, String, "Ann", (error, reply) => {
    console.log(error ?? reply);
    resolve();
  });
});

await registration.close();
greeter.close();
server.forceShutdown();
client.close();
