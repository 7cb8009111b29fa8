/** Installs Java programs from Maven Central into the oracle cache. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { build, MAVEN_COPY } from "../clients/programs.ts";
import { oracleCacheDir } from "../oracles/oracles.ts";

/** These flags halve the CPU time of a short run. A benchmark must not use them. */
export const QUICK_START = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"] as const;

/** Makes the programs of `ZOOKEEPER` log only errors. */
export const QUIET = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error";

/** ZooKeeper's server and command line, with the libraries that they need but do not declare. */
export const ZOOKEEPER = [
  "org.apache.zookeeper:zookeeper:3.9.6",
  "io.dropwizard.metrics:metrics-core:4.1.12.1",
  "org.xerial.snappy:snappy-java:1.1.10.5",
  "commons-cli:commons-cli:1.5.0",
  "org.slf4j:slf4j-simple:2.0.13",
] as const;

/** The programs that use ZooKeeper. docs/guides/zookeeper.md names them. */
export const ARTIFACTS = {
  curator: [
    "org.apache.curator:curator-recipes:5.9.0",
    "org.apache.curator:curator-recipes:5.9.0:tests",
    "org.apache.curator:curator-framework:5.9.0:tests",
    "org.apache.curator:curator-test:5.9.0",
    "org.junit.platform:junit-platform-console:1.11.4",
    "org.junit.jupiter:junit-jupiter:5.11.4",
    "org.junit.jupiter:junit-jupiter-api:5.11.4",
    "org.apache.commons:commons-math:2.2",
    "org.awaitility:awaitility:4.2.2",
    "org.assertj:assertj-core:3.26.3",
    "org.mockito:mockito-core:4.11.0",
  ],
  kafka: ["org.apache.kafka:kafka_2.13:3.9.1", "org.slf4j:slf4j-simple:1.7.36"],
  solr: ["org.apache.solr:solr-test-framework:9.10.1", "org.apache.solr:solr-core:9.10.1"],
  hdfs: ["hdfs", "common", "hdfs-client"].map((name) => `org.apache.hadoop:hadoop-${name}:3.5.0`),
  dubbo: ["org.apache.dubbo:dubbo:3.3.7", "org.apache.curator:curator-x-discovery:5.9.0"],
} as const;

function elements(coordinates: string): string {
  const tags = ["groupId", "artifactId", "version", "classifier"];
  return coordinates
    .split(":")
    .map((value, index) => `<${tags[index]}>${value}</${tags[index]}>`)
    .join("");
}

/**
 * The class path of these artifacts and their dependencies, which are downloaded unless they are
 * cached. An artifact is `GROUP:NAME:VERSION[:CLASSIFIER]`.
 * @throws Error when Maven is missing or fails.
 */
export function classPathOf(artifacts: readonly string[]): string {
  const hash = createHash("sha256").update(artifacts.join()).digest("hex").slice(0, 16);
  const target = path.join(oracleCacheDir(), `jars-${hash}`);
  if (existsSync(target)) return `${target}/*`;
  mkdirSync(oracleCacheDir(), { recursive: true });
  const cwd = mkdtempSync(`${target}.partial-`);
  try {
    const dependencies = artifacts.map((each) => `<dependency>${elements(each)}</dependency>`);
    writeFileSync(
      path.join(cwd, "pom.xml"),
      `<project><modelVersion>4.0.0</modelVersion>${elements("skein.test:jars:1")}
      <dependencies>${dependencies.join("")}</dependencies></project>`,
    );
    const args = ["-q", "-B", MAVEN_COPY, "-DincludeScope=runtime", "-DoutputDirectory=jars"];
    const options = [process.env["MAVEN_OPTS"] ?? "", ...QUICK_START].join(" ");
    const done = spawnSync("mvn", args, { cwd, env: { ...process.env, MAVEN_OPTS: options } });
    if (done.error !== undefined) throw new Error("cannot run mvn: install Maven and a JDK");
    if (done.status !== 0) throw new Error(`mvn failed: ${done.stdout.toString()}`);
    // Another process may have installed the same artifacts meanwhile.
    if (!existsSync(target)) renameSync(path.join(cwd, "jars"), target);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
  return `${target}/*`;
}

/** The start of a command line with `artifacts`, and before them our `source` file, compiled. */
export function javaWith(artifacts: readonly string[], source?: string): [string, ...string[]] {
  const classPath = [".", classPathOf(artifacts)];
  if (source !== undefined) {
    const flags = [...QUICK_START.map((flag) => `-J${flag}`), "-proc:none", "-cp", classPath[1]];
    const compile = ["javac", ...flags, "-d", ".", path.basename(source)] as const;
    classPath.unshift(build(`../zookeeper/${path.dirname(source)}`, [compile], artifacts.join()));
  }
  return ["java", ...QUICK_START, "-Xmx512m", "-cp", classPath.join(":")];
}
