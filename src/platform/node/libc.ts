// System calls that Node has no API for, made through `node:ffi`. That module is experimental, and
// we use it only on some systems, so every caller must handle its absence.

import { withoutWarnings } from "./warnings.ts";

type Argument = number | bigint | Uint8Array;

/** The part of `node:ffi` that we use. */
interface Ffi {
  dlopen(
    path: null,
    signatures: object,
  ): {
    lib: { close(): void };
    functions: Record<string, (...args: Argument[]) => number | bigint>;
  };
  getInt32(pointer: number | bigint): number;
}

const SIGNATURES = {
  _exit: { arguments: ["i32"], return: "void" },
  fcntl: { arguments: ["i32", "i32", "pointer"], return: "i32" },
  flock: { arguments: ["i32", "i32"], return: "i32" },
  getpagesize: { arguments: [], return: "i32" },
  malloc_trim: { arguments: ["u64"], return: "i32" },
  mincore: { arguments: ["u64", "u64", "pointer"], return: "i32" },
  mmap: { arguments: ["u64", "u64", "i32", "i32", "i32", "i64"], return: "i64" },
  munmap: { arguments: ["u64", "u64"], return: "i32" },
  prctl: { arguments: ["i32", "u64"], return: "i32" },
  sigaction: { arguments: ["i32", "u64", "pointer"], return: "i32" },
  signal: { arguments: ["i32", "u64"], return: "i64" },
  socket: { arguments: ["i32", "i32", "i32"], return: "i32" },
  sendto: { arguments: ["i32", "pointer", "u64", "i32", "pointer", "u32"], return: "i64" },
  waitpid: { arguments: ["i32", "pointer", "i32"], return: "i32" },
};

/** The function that returns the address of `errno`: in glibc and musl, and on macOS. */
const ERRNO_FUNCTIONS = ["__errno_location", "__error"];

/**
 * Calls a function of the C library. Returns null if this Node or system cannot do that.
 * @throws Error with the POSIX name in `code`, if the function fails.
 */
export function callLibc(name: keyof typeof SIGNATURES, ...args: Argument[]): number | null {
  const opened = open(name);
  if (opened === null) return null;
  const { ffi, lib, functions, errnoFunction } = opened;
  try {
    const errnoPointer = functions[errnoFunction]!();
    const result = Number(functions[name]!(...args));
    if (result >= 0) return result;
    const errno = ffi.getInt32(errnoPointer);
    // An `import` of this module would come before `guardStdio`.
    const code = process.getBuiltinModule("node:util").getSystemErrorName(-errno);
    throw Object.assign(new Error(`${name}: ${code}`), { code });
  } finally {
    lib.close();
  }
}

/** Functions of the C library for frequent calls, or null as in `callLibc`. They fail with -1. */
export function bindLibc<Name extends keyof typeof SIGNATURES>(
  ...names: Name[]
): Record<Name, (...args: Argument[]) => number | bigint> | null {
  const opened = open(...names);
  // The reference to the library keeps it from being collected, which would close it.
  return opened && Object.assign({ lib: opened.lib }, opened.functions);
}

function open(...names: (keyof typeof SIGNATURES)[]) {
  // The signatures and the callers' constants are those of 64-bit Linux. macOS has the same flock.
  const isFlockOfMacOs = process.platform === "darwin" && names.every((name) => name === "flock");
  if (process.platform !== "linux" && !isFlockOfMacOs) return null;
  if (!["x64", "arm64"].includes(process.arch)) return null;
  for (const errnoFunction of ERRNO_FUNCTIONS) {
    const opened = openWith(errnoFunction, names);
    if (opened !== null) return opened;
  }
  return null;
}

function openWith(errnoFunction: string, names: (keyof typeof SIGNATURES)[]) {
  try {
    const ffi = withoutWarnings(() => process.getBuiltinModule("node:ffi")) as Ffi | undefined;
    if (ffi === undefined) return null;
    const errno = { arguments: [], return: "pointer" };
    // Only these functions: `dlopen` fails if any is missing, and musl has no `malloc_trim`.
    const named = Object.fromEntries(names.map((name) => [name, SIGNATURES[name]]));
    const wanted = { ...named, [errnoFunction]: errno };
    const { lib, functions } = withoutWarnings(() => ffi.dlopen(null, wanted));
    return { ffi, lib, functions, errnoFunction };
  } catch {
    return null;
  }
}
