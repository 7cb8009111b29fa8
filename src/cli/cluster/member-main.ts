/**
 * A member of `npm run cluster`, controlled through standard input. Each byte toggles a network
 * partition. The member exits when the input closes.
 */
import { nodePlatform } from "../../platform/node/platform.ts";
import { startProgram } from "../common/start.ts";
import { runProgram } from "../server/program.ts";
import { CuttableNetwork } from "./cuttable-network.ts";

startProgram();
await runProgram((logger, disk, io) => {
  const platform = nodePlatform(logger, disk, io);
  const network = new CuttableNetwork(platform.network);
  const end = (): void => void process.kill(process.pid, "SIGKILL");
  process.stdin.on("data", (bytes: Uint8Array) => bytes.forEach(() => network.toggle()));
  process.stdin.on("end", end).on("error", end).unref();
  return { ...platform, network };
});
