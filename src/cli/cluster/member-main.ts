/**
 * A member of `npm run cluster`. Its standard input belongs to that program: each byte cuts the
 * member off from the others or lets it back, and when the program ends, in whatever way, so does
 * the member.
 */
import { nodePlatform } from "../../platform/node/platform.ts";
import { runProgram } from "../server/program.ts";
import { CuttableNetwork } from "./cuttable-network.ts";

await runProgram((logger) => {
  const platform = nodePlatform(logger);
  const network = new CuttableNetwork(platform.network);
  const end = (): void => void process.kill(process.pid, "SIGKILL");
  process.stdin.on("data", (bytes: Uint8Array) => bytes.forEach(() => network.toggle()));
  process.stdin.on("end", end).on("error", end).unref();
  return { ...platform, network };
});
