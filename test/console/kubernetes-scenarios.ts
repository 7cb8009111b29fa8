import assert from "node:assert/strict";
import { pod, secret } from "../../src/programs/keyspace/testing/objects.ts";
import { lookTwice } from "./undo-scenarios.ts";
import { go, press, type Scenario, see, type World } from "./world.ts";

async function objects(world: World): Promise<void> {
  const name = "checkout-service-canary-eu-west-7d9c6b5f84-x2k9p";
  const [podKey, secretKey] = [`/k8s/pods/shop/${name}`, "/k8s/secrets/shop/db"];
  const put = (key: string, value: string) => world.put(key, Buffer.from(value, "latin1"));
  const page = await world.open("watch?prefix=/k8s/");
  const assertHidden = async (sign: string): Promise<void> => {
    await see(page, sign);
    assert.doesNotMatch(await page.content(), new RegExp(`hunter|${btoa("hunter")}|68 75 6e`));
  };
  await page.getByText("Live", { exact: true }).waitFor();
  await put(podKey, pod(name, "web:1"));
  await put(secretKey, secret("hunter1"));
  for (const text of ["Pod shop/checkout", "Secret db"]) await page.getByText(text).click();
  await see(page, "image: web:1");
  await assertHidden("password: (hidden)");
  await lookTwice(world, page, "kubernetes-feed");

  await put(podKey, pod(name, "web:2"));
  await go(page, `keys?key=${podKey}`);
  await see(page, "image: web:2");
  assert.equal(await page.getByRole("button", { name: "Edit" }).count(), 0);
  await lookTwice(world, page, "kubernetes-yaml");
  await press(page, "History");
  await page.locator("del").getByText("image: web:1").waitFor();

  await put(secretKey, secret("hunter2"));
  await go(page, `keys?key=${secretKey}`);
  await assertHidden("password: (hidden)");
  await press(page, "Show Secret");
  await see(page, btoa("hunter2"));
  await press(page, "History");
  await assertHidden("differ only in");
  // Beside a binary value, a diff is otherwise one of hex digits.
  await put(secretKey, "\0\xff");
  await press(page, "Show newer versions");
  await assertHidden("00 ff");
}

export const KUBERNETES_SCENARIOS: readonly Scenario[] = [
  { name: "Kubernetes objects as YAML, with hidden Secrets", run: objects },
];
