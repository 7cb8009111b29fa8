/** The image and deploy/compose.yaml under a real Docker. See test/hosts/README.md. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { releaseStep } from "../../deploy/release-steps.ts";
import { blocksOf, hostsGuide } from "../hosts-guide.ts";
import { etcdImage } from "../machines/images.ts";
import { Keys } from "../machines/keys.ts";
import type { Lan } from "../machines/lan.ts";
import { runHostSuite } from "../machines/run-on-lan.ts";
import { dockerFiles, SKEIN_IMAGE, startDocker } from "../machines/skein-image.ts";
import { callerScenarios } from "./callers.ts";
import { composeScenarios } from "./compose.ts";
import { type DockerHost, ETCD, SKEIN, containerScenario } from "./host.ts";
import { imageScenarios } from "./image.ts";
import { smallContainerScenario } from "./small.ts";

/** With SKEIN_IMAGE_FILE, that image takes the place of every build. */
export function run(options: LongOptions): Promise<LongResult> {
  return runHostSuite(import.meta.filename, options, async () => {
    const given = process.env["SKEIN_IMAGE_FILE"];
    return {
      ...(await dockerFiles()),
      "images/etcd.tar": await etcdImage("3.6", [ETCD]),
      ...(given ? { "images/skein.tar": given } : {}),
    };
  });
}

/** Builds the image as the guide says, and runs the scenarios. */
export async function onLan(lan: Lan): Promise<void> {
  const box = await startDocker(lan, "docker");
  const builds = !existsSync(lan.shared("images/skein.tar"));
  const host: DockerHost = { lan, box, guide: hostsGuide(), builds };
  await box.run("docker load --quiet --input /share/images/etcd.tar");
  if (builds) await box.run(`cd skein\n${host.guide.commands("containers/1")}`);
  else {
    await box.run("docker load --quiet --input /share/images/skein.tar");
    await box.run(`docker tag ${SKEIN_IMAGE} ${SKEIN}`);
  }

  await guideScenarios(host);
  await imageScenarios(host);
  await smallContainerScenario(host);
  await callerScenarios(host);
  await composeScenarios(host);
  if (lan.runsAll && builds) {
    await lan.scenario("every command of the guide has run", async () => {
      host.guide.assertAllRun(blocksOf("systemd"));
    });
  }
}

async function guideScenarios(host: DockerHost): Promise<void> {
  const { box, guide } = host;
  await containerScenario(host, "guide: a container that is made again has the data", async () => {
    await box.run(guide.commands("containers/2"));
    await box.run(guide.commands("containers/3"));
    assert.equal(await box.run("docker exec skein stat -c %u /proc/1"), "1000");
    await box.run("docker rm --force --volumes skein");
    await box.run(guide.commands("containers/2"));
    assert.equal(await new Keys(box).get("greeting"), "hello");
  });

  await containerScenario(host, "release: its smoke test passes", async () => {
    const step = releaseStep("Build and start the image");
    const withoutBuild = step.replace(/^docker build .*/m, `docker tag ${SKEIN} skein`);
    await box.run(`cd skein\n${host.builds ? step : withoutBuild}`);
  });
}
