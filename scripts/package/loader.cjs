// Runs first in every thread of the single executable. The package's files are the executable's
// assets, and `load` runs one of them as if the executable's path were the package's folder.
globalThis.load = (() => {
  const { createRequire, isBuiltin, registerHooks } = require("node:module");
  const { getAsset } = require("node:sea");
  const root = `${require("node:url").pathToFileURL(process.execPath).href}/`;
  registerHooks({
    resolve(specifier, context, next) {
      if (isBuiltin(specifier)) return next(specifier, context);
      // Optional libraries are absent: never run what is in a node_modules folder nearby.
      if (!specifier.startsWith("./")) throw new Error(`${specifier} is not in the executable`);
      return { url: new URL(specifier, context.parentURL).href, shortCircuit: true };
    },
    load(url, context, next) {
      if (!url.startsWith(root)) return next(url, context);
      const source = getAsset(url.slice(root.length), "utf8");
      return { source, format: "commonjs", shortCircuit: true };
    },
  });
  const requireAsset = createRequire(`${root}loader.cjs`);
  return (name) => requireAsset(`./${name}`);
})();
