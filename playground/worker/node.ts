/**
 * What the bundled code imports from Node, and from our modules that wrap Node. `build.ts` leads
 * those imports here. The build fails if `src` begins to import a name that this file lacks.
 */
import { Buffer } from "buffer";
import CRC32 from "crc-32";
import stringWidth from "string-width";

// Node's `copy` takes any byte array, and the library's takes only a Buffer.
Buffer.prototype.copy = function (
  this: Uint8Array,
  target: Uint8Array,
  at = 0,
  start = 0,
  end = this.length,
) {
  const bytes = this.subarray(start, Math.min(end, start + target.length - at));
  target.set(bytes, at);
  return bytes.length;
};
export { Buffer };

/** The real one needs special headers. The simulated disk shares memory with no other thread. */
export class SharedArrayBuffer extends ArrayBuffer {}

export function crc32(bytes: Uint8Array): number {
  return CRC32.buf(bytes) >>> 0;
}

export function loadModule(name: string): unknown {
  return name === "string-width" ? stringWidth : unavailable();
}

export class TlsConfigError extends Error {}

export function loadCertificates(): never {
  throw new TlsConfigError("the playground has no TLS");
}

export function programName(own: string): string {
  return own;
}

/** A browser does not limit the listeners of a signal. */
export function setMaxListeners(): void {}

function unavailable(): never {
  throw new Error("the playground has no files, sockets or process");
}

export {
  unavailable as isTerminal,
  unavailable as nodePlatform,
  unavailable as processVars,
  unavailable as readAsset,
  unavailable as readFileSync,
  unavailable as statSync,
};
