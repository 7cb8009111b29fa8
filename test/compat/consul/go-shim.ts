// Stands for the program `consul`, which the Go client's tests start with a configuration file.
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";

const file = process.argv[process.argv.indexOf("-config-file") + 1];
const {
  node_name,
  node_id,
  node_meta = {},
  datacenter = "dc1",
  ports,
  enable_script_checks,
} = JSON.parse(readFileSync(file, "utf8"));
const { SHIM_ORACLE: oracle, SHIM_ENDPOINT: endpoint } = process.env;

if (oracle) {
  // Consul 1.7.3 refuses the newer settings.
  const known = { ...ports, grpc_tls: undefined, https: undefined };
  writeFileSync(
    file,
    JSON.stringify({
      node_name,
      node_id,
      node_meta,
      datacenter,
      ports: known,
      enable_script_checks,
    }),
  );
  process.execve!(
    oracle,
    [oracle, "agent", "-dev", "-log-level=err", `-config-file=${file}`],
    process.env,
  );
}
const args = [
  path.join(import.meta.dirname, "../../../scripts/start.cjs"),
  "consul",
  `--endpoints=${endpoint}`,
  `--http-addr=127.0.0.1:${ports.http}`,
  "--dns-addr=",
  `--node=${node_name}`,
  `--datacenter=${datacenter}`,
  `--prefix=${node_id}`,
  "--registry-prefix=",
  ...Object.entries(node_meta).map((pair) => `--node-meta=${pair.join(":")}`),
];
process.execve!(process.execPath, [process.execPath, ...args], process.env);
