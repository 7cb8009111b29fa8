/**
 * The server's package contains the client and the Raft library, so that it installs alone. A
 * program that also uses their own packages has two copies of each class. This plugin makes
 * `instanceof` accept the objects of both, by a symbol from the global registry.
 */
import path from "node:path";
import { pathToFileURL } from "node:url";
import type { Plugin } from "rolldown";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { exportedSources, libraryManifests, readManifest } from "./manifest.ts";

/** A user's subclass inherits the method, and must keep the ordinary test. */
const sharingCode = (name: string): string => `
{
  const brand = Symbol.for("skeindb.${name}");
  Object.defineProperty(${name}.prototype, brand, { value: true });
  Object.defineProperty(${name}, Symbol.hasInstance, {
    value(object) {
      if (this === ${name}) return object?.[brand] === true;
      return Function.prototype[Symbol.hasInstance].call(this, object);
    },
  });
}`;

/** The plugin, for the classes that the libraries export. */
export async function sharedClasses(): Promise<Plugin> {
  const namesByFolder = new Map<string, string[]>();
  for (const source of libraryManifests(readManifest()).flatMap(exportedSources)) {
    const file = path.join(PACKAGE_ROOT, source);
    namesByFolder.set(
      path.dirname(file) + path.sep,
      Object.keys((await import(pathToFileURL(file).href)) as object),
    );
  }
  return {
    name: "shared-classes",
    transform(code, file) {
      const [, names = []] = [...namesByFolder].find(([folder]) => file.startsWith(folder)) ?? [];
      const classes = names.filter((name) => RegExp(`^export class ${name}\\b`, "m").test(code));
      if (classes.length === 0) return null;
      return { code: code + classes.map(sharingCode).join(""), map: null };
    },
  };
}
