// Lets Node find and read the server's five hundred modules in half the time. They name
// each other by relative paths, so there is no package and no link to look for on the way.
"use strict";
const { readFileSync } = require("node:fs");
const { registerHooks } = require("node:module");
const path = require("node:path");
const { pathToFileURL } = require("node:url");

const SOURCES = `${pathToFileURL(path.join(__dirname, "..", "src")).href}/`;
const format = "module-typescript";

const isOwn = (url) => url !== undefined && url.startsWith(SOURCES) && url.endsWith(".ts");

registerHooks({
  resolve(specifier, context, next) {
    if (!specifier.startsWith(".") || !isOwn(context.parentURL)) return next(specifier, context);
    const url = new URL(specifier, context.parentURL).href;
    return isOwn(url) ? { url, format, shortCircuit: true } : next(specifier, context);
  },
  load(url, context, next) {
    if (!isOwn(url)) return next(url, context);
    return { source: readFileSync(new URL(url), "utf8"), format, shortCircuit: true };
  },
});
