// Loads the files of `dist` with the compiled code that the image and the single executable bring;
// see docs/decisions/0089-small-containers.md. It only reads that code, and never writes any.
//
// In the executable, this file runs first in every thread. The package's files are the executable's
// assets there, and run as if the executable's path were the package's folder.
"use strict";
globalThis.skeinLoader = (() => {
  const WRAPPER = "(function (exports, require, module, __filename, __dirname) {";
  const { getBuiltinModule } = process;
  const { readFileSync } = getBuiltinModule("node:fs");
  const { getRawAsset, isSea } = getBuiltinModule("node:sea");
  const { Script } = getBuiltinModule("node:vm");
  const debug = getBuiltinModule("node:util").debuglog("skein");
  const root = isSea() ? process.execPath : getBuiltinModule("node:path").dirname(__dirname);
  // V8 accepts compiled code only under the options that it was made with. The server has one set
  // of options for each size of its heap, and the tools have none.
  const heapMib = /--initial-old-space-size=(\d+)/.exec(process.execArgv.join())?.[1];
  const codeFolder = heapMib === undefined ? "compiled/tools" : `compiled/heap-${heapMib}`;
  const loaded = new Map();

  function read(file) {
    return isSea() ? Buffer.from(getRawAsset(file)) : readFileSync(`${root}/${file}`);
  }

  function readCode(name) {
    try {
      return read(`${codeFolder}/${name}.bin`);
    } catch (error) {
      if (/^ENOENT$|ASSET_NOT_FOUND$/.test(error.code)) return undefined;
      throw error;
    }
  }

  /** Unlike `vm.compileFunction`, a script can save the functions that V8 compiles later. */
  function compile(name) {
    const bytes = read(`dist/${name}`);
    const hasShebang = bytes.toString("latin1", 0, 2) === "#!";
    const head = hasShebang ? `${WRAPPER}//` : WRAPPER;
    // Joining strings instead would put two copies on the heap, and cost a garbage collection.
    const source = Buffer.concat([Buffer.from(head), bytes, Buffer.from("\n})")]).toString();
    const cachedData = readCode(name);
    const script = new Script(source, { filename: `${root}/dist/${name}`, cachedData });
    debug("%s: %s", name, script.cachedDataRejected === false ? "precompiled" : "compiled now");
    return script;
  }

  function requireFromDist(id) {
    if (id.startsWith("./")) return load(id.slice("./".length));
    return getBuiltinModule(id) ?? require(id);
  }

  /** Runs the file `name` of `dist` once, and returns its exports. */
  function load(name) {
    if (loaded.has(name)) return loaded.get(name).exports;
    const module = { exports: {}, script: compile(name) };
    const args = [module.exports, requireFromDist, module, `${root}/dist/${name}`, `${root}/dist`];
    loaded.set(name, module);
    try {
      module.script.runInThisContext().apply(module.exports, args);
    } catch (error) {
      loaded.delete(name);
      throw error;
    }
    return module.exports;
  }

  if (isSea()) {
    const { isBuiltin, registerHooks } = getBuiltinModule("node:module");
    registerHooks({
      resolve(specifier, context, next) {
        if (isBuiltin(specifier)) return next(specifier, context);
        // Optional libraries are absent: never run what is in a node_modules folder nearby.
        throw new Error(`${specifier} is not in the executable`);
      },
    });
  }
  return { codeFolder, compile, load, loaded };
})();
