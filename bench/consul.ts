/** `npm run bench -- consul`: the memory and the DNS cost of `skein consul`, beside Consul. */
import assert from "node:assert/strict";
import dgram from "node:dgram";
import { once } from "node:events";
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import * as dns from "dns-packet";
import { testMember } from "../src/embed/testing.ts";
import { type ConsulServer, startConsul, startOracle } from "../test/compat/consul/servers.ts";
import { exactCpuMs, machineLine, memoryOf } from "./proc.ts";
import { aligned, markdownTable, originOf, writeSection } from "./report.ts";

const INSTANCES = 10_000;
/** Each has ten instances and one blocking query. */
const SERVICES = 1000;
const NODES = 100;
const WRITERS = 32;
const RESOLVERS = 16;
const WARM_UP_MS = 1000;
const MEASURED_MS = 4000;
const MEMORY_TARGET_MIB = 300;
const HEADINGS = [
  "server",
  "peak memory, MiB",
  "A answers per CPU second",
  "SRV answers per CPU second",
];

/** Registers the first `count` instances, each with a check in the state `Status`. */
async function register({ http }: ConsulServer, count: number, Status: string): Promise<void> {
  const numbers = Array(count).keys();
  const work = async (): Promise<void> => {
    for (const at of numbers) {
      const ID = `i${at}`;
      const Address = `10.1.${at >> 8}.${at & 255}`;
      await http.ok("PUT catalog/register", {
        Node: `n${Math.floor((at * NODES) / INSTANCES)}`,
        Address: "10.0.0.1",
        Service: {
          ID,
          Service: `s${at % SERVICES}`,
          Address,
          Port: 8080,
          Tags: ["v1"],
          Meta: { zone: "a" },
        },
        Check: { Name: ID, ServiceID: ID, Status },
      });
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, work));
}

async function answersPerCpuSecond(
  { program, dnsPort }: ConsulServer,
  type: "A" | "SRV",
  ms: number,
): Promise<number> {
  const additionals = [{ name: ".", type: "OPT", udpPayloadSize: 4096 } as dns.OptAnswer];
  const queries = Array.from({ length: SERVICES }, (_, at) =>
    dns.encode({ questions: [{ name: `s${at}.service.consul`, type }], additionals }),
  );
  const cpuMs = exactCpuMs(program.child.pid!);
  const endMs = performance.now() + ms;
  let count = 0;
  const work = async (): Promise<void> => {
    await using socket = dgram.createSocket("udp4");
    while (performance.now() < endMs) {
      socket.send(queries[count++ % SERVICES], dnsPort, "127.0.0.1");
      const [response] = (await once(socket, "message")) as [Buffer];
      assert.equal(response.readUInt16BE(6), INSTANCES / SERVICES);
    }
  };
  await Promise.all(Array.from({ length: RESOLVERS }, work));
  return (1000 * count) / (exactCpuMs(program.child.pid!) - cpuMs);
}

/** The figures of `HEADINGS`. Ends the server. */
async function measure(started: ConsulServer): Promise<number[]> {
  using server = started;
  const { http, program } = server;
  await register(server, INSTANCES, "passing");
  const lines: string[] = [];
  for (let at = 0; at < SERVICES; at++) {
    const line = `GET health/service/s${at}?passing`;
    lines.push(`${line}&index=${(await http.send(line)).index}`);
  }
  const blocked = Promise.all(lines.map((line) => http.ok(line)));
  await answersPerCpuSecond(server, "SRV", WARM_UP_MS);
  const rates = [
    await answersPerCpuSecond(server, "A", MEASURED_MS),
    await answersPerCpuSecond(server, "SRV", MEASURED_MS),
  ];
  await register(server, SERVICES, "critical");
  for (const instances of await blocked) assert.equal(instances.length, INSTANCES / SERVICES - 1);
  return [memoryOf(program.child.pid!).peakMib, ...rates].map(Math.round);
}

/** Returns the exit code: 1 if a target is missed. */
export async function runConsul(argv: readonly string[]): Promise<number> {
  const { record } = parseArgs({
    args: [...argv],
    options: { record: { type: "boolean" } },
  }).values;
  await using member = await testMember();
  const ours = await measure(await startConsul(member.endpoints));
  const theirs = await measure(await startOracle());
  const rows = [
    ["skein consul", ...ours.map(String)],
    ["Consul 1.7.3", ...theirs.map(String)],
  ];
  const machine = machineLine(tmpdir());
  console.log(`${machine}\n\n${aligned([HEADINGS, ...rows])}`);
  if (record) {
    const about = `${originOf(["consul", ...argv], tmpdir())}

${INSTANCES} instances of ${SERVICES} services, each with a stored check that is not run. One
blocking query waits for each service. A DNS answer has ten records, by UDP. The figures of
\`skein consul\` leave out its cluster, which DNS does not use. Those of Consul include its store,
in development mode.`;
    writeSection("Consul's API", `${about}\n\n${markdownTable(HEADINGS, rows)}`);
  }
  const missed = [
    ours[0] > MEMORY_TARGET_MIB && `the memory is above ${MEMORY_TARGET_MIB} MiB`,
    (ours[1] < theirs[1] || ours[2] < theirs[2]) && "a DNS answer costs more than Consul's",
  ].filter((text) => text !== false);
  for (const text of missed) console.log(`NOT MET: ${text}`);
  return missed.length === 0 ? 0 : 1;
}
