import { execFileSync, spawnSync } from "node:child_process";
import { cpSync } from "node:fs";
import path from "node:path";

const ROOT = path.join(import.meta.dirname, "..", "..");

/**
 * Builds a Go file below `bench` together with objects.go, and returns the program's path. It gets
 * etcd's client of the release series `client`, such as "3.5", or else the newest.
 * @throws Error if Go is not installed.
 */
export function buildGenerator(source: string, client?: string): string {
  if (spawnSync("go", ["version"]).error !== undefined) {
    throw new Error("this benchmark needs Go: install Go 1.27 or newer, and add it to PATH");
  }
  const dir = path.join(ROOT, ".cache", `generator-${path.basename(source, ".go")}${client ?? ""}`);
  // Go builds a list of files only if they are in one folder.
  const files = [source, "kubernetes/objects.go"].map((file) => {
    const copy = path.join(dir, path.basename(file));
    cpSync(path.join(ROOT, "bench", file), copy);
    return copy;
  });
  const program = path.join(dir, "generator");
  // The module pins the version of etcd's client.
  execFileSync("go", ["build", "-o", program, ...files], {
    cwd: path.join(
      ROOT,
      "test/compat",
      client === undefined ? "clients/go" : `oracles/etcd-${client}`,
    ),
  });
  return program;
}
