// Loaded into a program with `--import`. After the line `FILE CLASS METHOD` on standard input, the
// next call of that method throws. FILE is below `src`.
import { createInterface } from "node:readline";
import { isMainThread } from "node:worker_threads";

async function arm(line: string): Promise<void> {
  const [file, name, method] = line.split(" ") as [string, string, string];
  const { prototype } = (await import(`../../../src/${file}.ts`))[name];
  const original: unknown = prototype[method];
  prototype[method] = (): never => {
    prototype[method] = original;
    throw new TypeError(`injected ${line}`);
  };
  console.log(`armed ${line}`);
}

if (isMainThread) createInterface(process.stdin).on("line", (line) => void arm(line));
