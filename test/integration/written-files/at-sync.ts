/**
 * Acts in the middle of a command, without depending on timing. As the `--import` of a program, it
 * sends `TEST_SIGNAL` to the program when that first syncs a file, and so has something to lose.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

/** Calls `act` before the sync with this number, from 0. */
export function atSync(number: number, act: () => void): Disposable {
  const { fsyncSync, fdatasyncSync } = fs;
  let count = 0;
  const counted = (sync: (fd: number) => void) => (fd: number) => {
    if (count++ === number) act();
    sync(fd);
  };
  const install = (calls: object): void => {
    Object.assign(fs, calls);
    syncBuiltinESMExports();
  };
  install({ fsyncSync: counted(fsyncSync), fdatasyncSync: counted(fdatasyncSync) });
  return { [Symbol.dispose]: () => install({ fsyncSync, fdatasyncSync }) };
}

const signal = process.env["TEST_SIGNAL"];
if (signal !== undefined) atSync(0, () => process.kill(process.pid, signal));
