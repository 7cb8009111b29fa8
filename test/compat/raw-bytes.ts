// Starts programs and sends requests with bytes that Node would encode or escape. All strings here
// are byte strings.

import { spawn } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import { buffer } from "node:stream/consumers";
import { latin1, latin1Text } from "../../src/base/testing/bytes.ts";

/** A command line for `sh`, in which each word stands for itself. */
export function shellLine(words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
}

/** A program whose input is still open. */
export interface RawProgram {
  write(bytes: string): void;
  /** Resolves when the output passes `test`. Rejects if the program ends before that. */
  until(test: (output: string) => boolean): Promise<void>;
  /** Closes the input, and waits for the end. */
  end(): Promise<{ code: number | null; out: string; err: string }>;
  kill(): void;
}

/** Starts a program through `sh`, as Node passes on only UTF-8. Set variables with `env`. */
export function startRaw(words: readonly string[]): RawProgram {
  const octal = (byte: string): string => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`;
  const line = `exec ${shellLine(words)}`.replace(/[^\w ]/g, octal);
  const child = spawn("sh", ["-c", `eval "$(printf '${line}')"`]);
  const output = { out: "", err: "" };
  child.stdout.on("data", (chunk: Buffer) => (output.out += latin1Text(chunk)));
  child.stderr.on("data", (chunk: Buffer) => (output.err += latin1Text(chunk)));
  child.stdin.on("error", () => {});
  const closed = once(child, "close");
  return {
    write: (bytes) => void child.stdin.write(latin1(bytes)),
    async until(test) {
      while (!test(output.out)) {
        const data = once(child.stdout, "data").then(() => false);
        const hasEnded = await Promise.race([data, closed.then(() => true)]);
        if (hasEnded) throw new Error(`the program ended early: ${JSON.stringify(output)}`);
      }
    },
    async end() {
      child.stdin.end();
      const [code] = await closed;
      return { code, ...output };
    },
    kill: () => void child.kill("SIGKILL"),
  };
}

/** Runs a program to its end, with `stdin` as its input. */
export function runRaw(words: readonly string[], stdin = ""): ReturnType<RawProgram["end"]> {
  const program = startRaw(words);
  program.write(stdin);
  return program.end();
}

/** Sends `line`, a method and a target, to `host:port` without escaping it, as curl does. */
export async function sendRaw(
  address: string,
  line: string,
  body = "",
  headers: Readonly<Record<string, string>> = {},
): Promise<{ status: number; body: string }> {
  const [method, path] = line.split(" ");
  const request = http.request(`http://${address}`, { method, path, headers }).end(latin1(body));
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  return { status: response.statusCode!, body: latin1Text(await buffer(response)) };
}
