import { spawnSync } from "node:child_process";

/** Runs the C compiler: `CC`, or else `cc`. @throws Error, which says what to install. */
export function compileC(args: readonly string[]): void {
  const compiler = process.env["CC"] ?? "cc";
  const { error, status, stderr } = spawnSync(compiler, args, { encoding: "utf8" });
  if (error !== undefined) {
    const remedy = "install one for C23, such as GCC 16, or set CC";
    throw new Error(`cannot run the C compiler "${compiler}": ${remedy}`);
  }
  if (status === 0) return;
  if (/openssl\/\w+\.h.*(No such file|not found)/.test(stderr)) {
    throw new Error("OpenSSL's headers are missing: apt-get install libssl-dev");
  }
  throw new Error(`${compiler} has failed:\n${stderr}`);
}
