import { createHmac } from "node:crypto";
import { readFile } from "node:fs/promises";
import { trimAscii } from "../../base/text.ts";
import { decodeTextFile } from "../../base/node/text-file.ts";
import { clearTimeout, setTimeout } from "../../base/node/real-time.ts";

/** Bytes of an AES-256 key. */
const KEY_BYTES = 32;
/** A key service that takes longer is treated as unavailable, so that a start does not hang. */
const COMMAND_TIMEOUT_MS = 30_000;
/** Enough for a thousand keys. More output means that the wrong program was named. */
const COMMAND_OUTPUT_BYTES_MAX = 64 * 1024;
/** How much of a failed command's standard error goes into the message. */
const COMMAND_ERROR_BYTES_MAX = 1024;
const KEY_IN_BASE64 = /^[A-Za-z0-9+/]{43}=?$/;
const HOW_TO_CREATE = "create one with `openssl rand -base64 32`";

/** The values of `--encryption-key-file` and `--encryption-key-command`; "" means not given. */
export interface KeySource {
  readonly file?: string | undefined;
  /** A shell command that prints what a key file would contain. */
  readonly command?: string | undefined;
}

/** The keys could not be loaded. The message has a remedy and never contains key material. */
export class KeyError extends Error {
  override readonly name = "KeyError";
}

/**
 * Loads master keys of 32 bytes each. The text has one key in base64 on each line; empty lines and
 * lines that begin with `#` are skipped. Encrypt with the first key, and accept all of them for
 * decryption: the others are earlier keys, kept during a rotation.
 *
 * @returns at least one key, or null if `source` names neither a file nor a command.
 * @throws KeyError by rejection.
 */
export async function loadKeys(source: KeySource): Promise<Uint8Array[] | null> {
  const { file = "", command = "" } = source;
  if (file !== "" && command !== "") {
    throw new KeyError("give either --encryption-key-file or --encryption-key-command, not both");
  }
  if (file !== "") return parseKeys(await readKeyFile(file), `the encryption key file ${file}`);
  if (command === "") return null;
  return parseKeys(await runKeyCommand(command), "the output of the encryption key command");
}

/** Names a key without revealing it, for logs and file headers: 16 hexadecimal digits. */
export function keyId(key: Uint8Array): string {
  return createHmac("sha256", key).update("skein key id").digest("hex").slice(0, 16);
}

function parseKeys(text: string, origin: string): Uint8Array[] {
  const keys: Uint8Array[] = [];
  for (const [index, untrimmed] of text.split("\n").entries()) {
    // Text: the file was decoded, and a key has only digits and letters.
    const line = untrimmed.trim();
    if (line === "" || line.startsWith("#")) continue;
    if (!KEY_IN_BASE64.test(line)) {
      const problem = `line ${index + 1} of ${origin} is not ${KEY_BYTES} bytes in base64`;
      throw new KeyError(`${problem}; ${HOW_TO_CREATE}`);
    }
    keys.push(new Uint8Array(Buffer.from(line, "base64")));
  }
  if (keys.length === 0) throw new KeyError(`${origin} contains no key; ${HOW_TO_CREATE}`);
  return keys;
}

async function readKeyFile(path: string): Promise<string> {
  try {
    return decodeTextFile(await readFile(path));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new KeyError(`cannot read the encryption key file ${path}: ${code}`, { cause: error });
  }
}

/** The messages do not repeat the command, because it may contain a credential. */
function runKeyCommand(command: string): Promise<string> {
  return new Promise((resolve, reject) => {
    // Its own process group, so that a time-out also ends the programs that the shell started.
    const { spawn } = process.getBuiltinModule("node:child_process");
    const child = spawn(command, {
      shell: true,
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
    });
    let output = "";
    let errors = "";
    const fail = (reason: string): void => {
      clearTimeout(timer);
      const detail = trimAscii(errors) === "" ? "" : `: ${trimAscii(errors)}`;
      reject(new KeyError(`the encryption key command ${reason}${detail}`));
    };
    const abort = (reason: string): void => {
      child.stdout.destroy();
      child.stderr.destroy();
      try {
        process.kill(-child.pid!, "SIGKILL");
      } catch {
        // The group has already ended.
      }
      fail(reason);
    };
    const timer = setTimeout(
      () => abort(`did not finish in ${COMMAND_TIMEOUT_MS / 1000} s`),
      COMMAND_TIMEOUT_MS,
    );
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      if (output.length > COMMAND_OUTPUT_BYTES_MAX) abort("printed too much to be a list of keys");
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      errors = (errors + text).slice(-COMMAND_ERROR_BYTES_MAX);
    });
    child.on("error", (error) => fail(`could not be started (${error.message})`));
    child.on("close", (status, signal) => {
      if (status !== 0) return fail(`failed with ${signal ?? `exit status ${status}`}`);
      clearTimeout(timer);
      return resolve(output);
    });
  });
}
