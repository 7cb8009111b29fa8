// Makes Node on Linux look like another system, also in its threads and child processes:
//
//   FAKE_SYSTEM=macos NODE_OPTIONS="--require $PWD/test/platforms/fake-system.cjs" npm test
//
// FAKE_SYSTEM is "macos", "alpine" or "none". With ",no-ffi" after it, Node lacks `node:ffi`.
// A fake shows which way our code takes. The system calls are still those of Linux.
"use strict";
const childProcess = require("node:child_process");
const fs = require("node:fs");
const { syncBuiltinESMExports } = require("node:module");
const { getCallSites } = require("node:util");

const { FAKE_SYSTEM = "" } = process.env;
const [system, option] = FAKE_SYSTEM.split(",");
const NOT_ON_MACOS = /^\/(proc|sys|dev\/full|dev\/shm)(\/|$)/;
const TOOLS_OF_LINUX = new Set(["flock", "ip", "prlimit", "strace", "taskset", "unshare"]);

/** Replaces `owner[name]` by a function that first passes its arguments through `change`. */
function changeArguments(owner, name, change) {
  owner[name] = new Proxy(owner[name], {
    apply: (original, self, args) => Reflect.apply(original, self, change(...args)),
  });
}

/** Tests give their children a clean environment, which must keep the fake. */
function withFake(env = process.env) {
  const options = env.NODE_OPTIONS ?? "";
  const preload = options.includes(__filename) ? "" : ` --require "${__filename}"`;
  return { ...env, FAKE_SYSTEM, NODE_OPTIONS: options + preload };
}

function reachChildren() {
  for (const name of ["spawn", "spawnSync", "execFile", "execFileSync"]) {
    changeArguments(childProcess, name, (command, ...rest) => [
      system === "macos" && TOOLS_OF_LINUX.has(command) ? `/missing/${command}` : command,
      ...rest.map((each) => (each?.env ? { ...each, env: withFake(each.env) } : each)),
    ]);
  }
}

function fakeMacOs() {
  Object.defineProperty(process, "platform", {
    // Node and the libraries with native code must still choose their code for Linux.
    get: () => (/^node:|node_modules/.test(getCallSites(2)[1].scriptName) ? "linux" : "darwin"),
  });
  const hide = (file, ...rest) => [
    typeof file === "string" && NOT_ON_MACOS.test(file) ? `/missing${file}` : file,
    ...rest,
  ];
  for (const name of ["access", "open", "readFile", "readdir", "readlink", "stat", "writeFile"]) {
    changeArguments(fs, name, hide);
    changeArguments(fs, `${name}Sync`, hide);
    changeArguments(fs.promises, name, hide);
  }
  changeArguments(fs, "existsSync", hide);
}

function fakeAlpine() {
  // By this file, fs-native-extensions decides that none of its libraries fits.
  changeArguments(fs, "existsSync", (file) => [file === "/etc/alpine-release" ? "/" : file]);
}

if (system === "macos") fakeMacOs();
if (system === "alpine") fakeAlpine();
if (option === "no-ffi") {
  changeArguments(process, "getBuiltinModule", (id) => [id === "node:ffi" ? "node:none" : id]);
}
reachChildren();
syncBuiltinESMExports();
