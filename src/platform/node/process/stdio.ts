// The standard descriptors belong to the caller, who shares their flags with other programs. Node
// sets O_NONBLOCK on a pipe as soon as anything looks at its stream, and `cat` then fails on that
// pipe. We undo such a change at once, so that it does not matter how the process ends.

import { constants, fstatSync, openSync, readFileSync } from "node:fs";

const STREAMS = ["stdin", "stdout", "stderr"] as const;
/** What `restoreStdio` has to undo. */
const CHANGES: { readonly undos: (() => void)[] } = { undos: [] };

/** Only Linux shows the flags. Elsewhere we assume the usual case, a descriptor that blocks. */
function isBlocking(fd: number): boolean {
  try {
    // Text: the kernel writes this file in ASCII.
    const [, flags] = /^flags:\s*(\d+)/mu.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "latin1"))!;
    return (parseInt(flags!, 8) & constants.O_NONBLOCK) === 0;
  } catch {
    return true;
  }
}

/** Node has no public way to do this. The stream of a file has no handle, and needs none. */
function setBlocking(stream: object, blocks: boolean): void {
  const handle = Reflect.get(stream, "_handle") as { setBlocking?(on: boolean): void } | undefined;
  // Windows has no such flag, and Node's own choice there decides whether output can be lost.
  if (process.platform !== "win32") handle?.setBlocking?.(blocks);
}

/** True if `fd` is a terminal. It loads `node:tty` only if `fd` is a device. */
export function isTerminal(fd: number): boolean {
  return fstatSync(fd).isCharacterDevice() && process.getBuiltinModule("node:tty").isatty(fd);
}

/**
 * Keeps `process.stdin`, `stdout` and `stderr` from changing their descriptors. Call it before
 * other modules are loaded: even an `import` of `node:util` creates one of these streams.
 */
export function guardStdio(): void {
  for (const [fd, name] of STREAMS.entries()) {
    const original = Object.getOwnPropertyDescriptor(process, name)!;
    const get = (): NodeJS.ReadStream => {
      const blocks = isBlocking(fd);
      const stream = Object.defineProperty(process, name, original)[name] as NodeJS.ReadStream;
      // Node opens a terminal again, and changes only the flags of that copy.
      if (!stream.isTTY) setBlocking(stream, blocks);
      else if (fd === 0)
        CHANGES.undos.push(() => stream.isRaw && stream.on("error", () => {}).setRawMode(false));
      return stream;
    };
    Object.defineProperty(process, name, { ...original, get });
  }
}

/** Calls `spawn`, which starts a child on our descriptors. libuv clears their O_NONBLOCK then. */
export function keepingStdioFlags<T>(spawn: () => T): T {
  const nonBlocking = STREAMS.filter((_name, fd) => !isBlocking(fd));
  try {
    return spawn();
  } finally {
    for (const name of nonBlocking) setBlocking(process[name], false);
  }
}

/**
 * Returns a descriptor for standard output (1) or error (2) whose writes fail while a pipe is full.
 * Linux can open a pipe again, with flags of its own. Otherwise the flag is set until the exit.
 */
export function openNonBlocking(fd: 1 | 2): number {
  try {
    const flags = constants.O_WRONLY | constants.O_NONBLOCK;
    if (fstatSync(fd).isFIFO()) return openSync(`/proc/self/fd/${fd}`, flags);
  } catch {
    // The pipe has no reader, or belongs to another user.
  }
  const stream = process[STREAMS[fd]];
  if (!stream.isTTY && isBlocking(fd)) {
    setBlocking(stream, false);
    CHANGES.undos.push(() => setBlocking(stream, true));
  }
  return fd;
}

/** Ends the terminal's raw mode, and undoes `openNonBlocking`. The process must end next. */
export function restoreStdio(): void {
  for (const undo of CHANGES.undos.splice(0)) undo();
}
