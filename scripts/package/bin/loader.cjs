// Loads the files of `dist`, and keeps the code that V8 has compiled for them; see
// docs/design/process.md#compiled-code. The npm package saves that code on first use. The image
// and the single executable bring it in the folder `compiled`, and never write any.
//
// In the executable, this file runs first in every thread. The package's files are the executable's
// assets there, and run as if the executable's path were the package's folder.
"use strict";
globalThis.skeinLoader = (() => {
  const WRAPPER = "(function (exports, require, module, __filename, __dirname) {";
  /** A file of code starts with a CRC-32 of its source and of the code. V8 checks neither. */
  const CHECKSUM_BYTES = 4;
  /** The start of V8's code, which has the hashes of its version and of its options. */
  const V8_HEADER_BYTES = 20;
  /** The cache has one folder for each build and set of V8's options. It keeps the newest ones. */
  const FOLDERS_MAX = 16;
  /** A program that runs for this long saves its code then, because it may be killed later. */
  const LONG_RUN_MS = 3000;
  const { getBuiltinModule } = process;
  const fs = getBuiltinModule("node:fs");
  const { getRawAsset, isSea } = getBuiltinModule("node:sea");
  const { Script } = getBuiltinModule("node:vm");
  const { crc32 } = getBuiltinModule("node:zlib");
  const debug = getBuiltinModule("node:util").debuglog("skein");
  const root = isSea() ? process.execPath : getBuiltinModule("node:path").dirname(__dirname);
  const isPrecompiled = isSea() || fs.existsSync(`${root}/compiled`);
  const optionsAtStart = v8Options();
  const cache = isPrecompiled ? `${root}/compiled` : require("./launch.cjs").cacheFolder();
  const build = isPrecompiled ? 0 : crc32(read(`${root}/dist/package.json`), crc32(root));
  const folder = `${cache}/code-${build}-${optionsAtStart}`;
  /** Only compile.cjs adds to the code of an image. */
  const maySave = isPrecompiled ? "SKEIN_PRECOMPILE" in process.env && !isSea() : Boolean(cache);
  const compiled = new Map();
  const loaded = new Map();
  let hasUnsavedFile = false;

  /** Identifies V8's version and current options, without loading the slow `node:v8`. */
  function v8Options() {
    return crc32(new Script("").createCachedData().subarray(0, V8_HEADER_BYTES));
  }

  function read(file) {
    return isSea() ? Buffer.from(getRawAsset(file.slice(root.length + 1))) : fs.readFileSync(file);
  }

  function readCode(name, sourceChecksum) {
    try {
      const file = read(`${folder}/${name}.bin`);
      const code = file.subarray(CHECKSUM_BYTES);
      return file.readUInt32LE() === crc32(code, sourceChecksum) ? code : undefined;
    } catch {
      return undefined;
    }
  }

  /** Unlike `vm.compileFunction`, a script can save the functions that V8 compiles later. */
  function compile(name) {
    const bytes = read(`${root}/dist/${name}`);
    const hasShebang = bytes.toString("latin1", 0, 2) === "#!";
    const head = hasShebang ? `${WRAPPER}//` : WRAPPER;
    // Joining strings instead would put two copies on the heap, and cost a garbage collection.
    const source = Buffer.concat([Buffer.from(head), bytes, Buffer.from("\n})")]);
    const checksum = crc32(source, crc32(process.version));
    const cachedData = cache && readCode(name, checksum);
    const script = new Script(source.toString(), { filename: `${root}/dist/${name}`, cachedData });
    const isCached = script.cachedDataRejected === false;
    debug("%s: %s", name, isCached ? "precompiled" : "compiled now");
    hasUnsavedFile ||= !isCached;
    compiled.set(name, { script, checksum });
    return script;
  }

  function removeOldFolders() {
    const newestFirst = fs
      .readdirSync(cache)
      .filter((name) => /^code-\d+-\d+$/.test(name))
      .map((name) => `${cache}/${name}`)
      .sort((a, b) => fs.statSync(b).mtimeMs - fs.statSync(a).mtimeMs);
    for (const old of newestFirst.slice(FOLDERS_MAX)) fs.rmSync(old, { recursive: true });
  }

  /**
   * Saves the code of the loaded files, with the functions that earlier runs have compiled. A kind
   * of run, which is a set of files and an `occasion`, does that once and leaves a marker.
   */
  function save(occasion) {
    if (!maySave) return;
    const marker = `${folder}/${occasion}-${crc32([...compiled.keys()].join())}`;
    // The next start would reject code that was made under other options.
    if ((!hasUnsavedFile && fs.existsSync(marker)) || v8Options() !== optionsAtStart) return;
    hasUnsavedFile = false;
    try {
      if (fs.mkdirSync(folder, { recursive: true, mode: 0o755 })) removeOldFolders();
      for (const [name, { script, checksum }] of compiled) {
        const file = Buffer.concat([Buffer.alloc(CHECKSUM_BYTES), script.createCachedData()]);
        file.writeUInt32LE(crc32(file.subarray(CHECKSUM_BYTES), checksum));
        // After a crash or a concurrent write, the checksum fails and the next run saves again.
        fs.writeFileSync(`${folder}/${name}.bin`, file, { mode: 0o644 });
      }
      fs.writeFileSync(marker, "", { mode: 0o644 });
    } catch (error) {
      if (isPrecompiled) throw error;
      debug("the compiled code was not saved: %s", error.message);
    }
  }

  function requireFromDist(id) {
    if (id.startsWith("./")) return load(id.slice("./".length));
    return getBuiltinModule(id) ?? require(id);
  }

  /** Runs the file `name` of `dist` once, and returns its exports. */
  function load(name) {
    if (loaded.has(name)) return loaded.get(name).exports;
    const module = { exports: {} };
    const args = [module.exports, requireFromDist, module, `${root}/dist/${name}`, `${root}/dist`];
    loaded.set(name, module);
    try {
      compile(name).runInThisContext().apply(module.exports, args);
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
  process.on("exit", (code) => save(code === 0 ? "success" : "failure"));
  setTimeout(save, LONG_RUN_MS, "running").unref();
  return { compile, load, loaded, save };
})();
