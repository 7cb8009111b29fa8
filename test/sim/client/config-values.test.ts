/** What `Config` and the other recipes accept, they read back. */
import assert from "node:assert/strict";
import { inspect } from "node:util";
import { z } from "zod";
import { fc } from "../../../src/base/testing/fast-check.ts";
import { Config, Queue, Registry } from "../../../src/client/index.ts";
import { scenario } from "./scenario.ts";

const silent = (): void => {};
/** Compiles only if the two types are the same. */
type Same<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

type Validator = (config: { size: number }) => boolean | string | undefined | void;
const VALIDATORS: Record<string, Validator> = {
  "an exception": (config) => void z.object({ size: z.number().min(1) }).parse(config),
  "a boolean": ({ size }) => size > 0,
  "true or a message": ({ size }) => size > 0 || "too small",
  "nothing or a message": ({ size }) => (size > 0 ? undefined : "too small"),
};

scenario("config: a failure that validate returns never goes live", async ({ world, connect }) => {
  const client = connect();
  for (const [name, validate] of Object.entries(VALIDATORS)) {
    const options = { defaults: { size: 1 }, validate, onError: silent };
    using config = await Config.open(client, name, options);
    await config.set({ size: 2 });
    await assert.rejects(config.set({ size: 0 }), Error, name);
    await client.kv.put(`${name}/size`, 0);
    await world.sleep(100);
    assert.equal(config.value.size, 2, name);
    await assert.rejects(Config.open(client, name, options), Error, name);
  }
});

scenario("config: any other result of validate is a TypeError", async ({ connect }) => {
  const client = connect();
  const validators: ((config: { url: string }) => unknown)[] = [
    ({ url }) => url.match(/^https:/),
    ({ url }) => URL.parse(url),
    ({ url }) => url.length,
    ({ url }) => [{ url }].find((each) => each.url === url),
    (config) => z.object({ url: z.url() }).safeParse(config),
    () => "",
  ];
  for (const validate of validators) {
    for (const url of ["https://db", "junk"]) {
      // @ts-expect-error The type refuses it too.
      const opening = Config.open(client, "c", { defaults: { url }, validate });
      await assert.rejects(opening, { name: "TypeError", message: /use the option schema/ });
    }
  }
});

scenario("no recipe rounds a large integer", async ({ connect }) => {
  const client = connect();
  const id = "1234567890123456789";
  const cases: [string, object][] = [
    [`[${id}]`, { defaults: { ids: [] } }],
    [id, { defaults: { ids: 0 } }],
    [`{"a":[-${id}.0]}`, { defaults: { ids: null } }],
    ["[1e999]", { defaults: { ids: [] } }],
    [id, { schema: z.object({ ids: z.number() }) }],
    [`[${id}]`, { schema: z.object({ ids: z.array(z.coerce.bigint()) }) }],
  ];
  for (const [stored, options] of cases) {
    await client.kv.put("c/ids", stored);
    const opening = Config.open(client, "c", options as { defaults: object });
    await assert.rejects(opening, /"c\/ids" has a number too large/, stored);
  }
  const config = await Config.open(client, "d", { defaults: { ids: [] as unknown[] } });
  await config.set({ ids: [2 ** 60, 1e300, id] });
  const { value } = await Config.open(client, "d", { defaults: { ids: [] } });
  assert.deepEqual(value.ids, [2 ** 60, 1e300, id]);

  await client.kv.put("services/web/a", `{"Addr":"a:1","Metadata":{"id":${id}}}`);
  assert.deepEqual((await new Registry(client).list("web"))[0]!.metadata, { id });
});

scenario("a value that would not read back is refused when it is written", async ({ connect }) => {
  const client = connect();
  const defaults = { at: new Date(0), any: null as unknown };
  const config = await Config.open(client, "c", { defaults });
  // @ts-expect-error A Date has no JSON form of its own.
  await assert.rejects(config.set({ at: new Date(1) }), /"c\/at" has a Date/);
  const dates = new Queue<{ at: Date[] }>(client, "q");
  // @ts-expect-error The same holds at any depth.
  await assert.rejects(dates.push({ at: [new Date(1)] }), /a Date at \.at\[0\]/);
  const lossy = [NaN, 1n, /a/, new Uint8Array(1), new Map(), new URL("a:b"), silent, [undefined]];
  for (const value of lossy.flatMap((each): unknown[] => [each, { nested: [each] }])) {
    await assert.rejects(config.set({ any: value }), TypeError);
    await assert.rejects(new Queue(client, "q").push(value), TypeError);
    const options = { address: "a:1", metadata: value };
    await assert.rejects(new Registry(client).register("web", options), TypeError);
  }
  assert.equal(await client.kv.count(""), 0);
});

scenario("config: an optional field takes plain text, but no broken JSON", async ({ connect }) => {
  const client = connect();
  const open = () =>
    Config.open(client, "c", { defaults: { url: undefined as string | undefined } });
  assert.equal((await open()).value.url, undefined);
  for (const text of ["pg://x", "[::1]:5432", "10.0.0.1", "3f2a", "node", "数据库"]) {
    await client.kv.put("c/url", text);
    assert.equal((await open()).value.url, text);
  }
  for (const broken of ['{"a":1', "[1,", '"pg://x', Uint8Array.of(0xff)]) {
    await client.kv.put("c/url", broken);
    await assert.rejects(open(), /"c\/url" is not (JSON|valid UTF-8)/);
  }
});

scenario("config: a mistyped number or boolean is no optional text", async ({ connect }) => {
  const client = connect();
  const options = { defaults: { f: null as boolean | null } };
  // @ts-expect-error Nothing would keep a string out of this field.
  const open = () => Config.open(client, "c", options);
  for (const text of ["False", "off", "None", "30s", "1h30m", "1,000", "007", ".5", "5 MB", ""]) {
    await client.kv.put("c/f", text);
    await assert.rejects(open(), /"c\/f" .*in double quotes/, text);
  }
  const config = await Config.open(client, "d", { defaults: { f: null as string | null } });
  await config.set({ f: "30s" });
  assert.equal(await client.kv.getText("d/f"), '"30s"');
});

scenario("config: an error does not quote the stored value", async ({ connect }) => {
  const client = connect();
  const refusing = (message: (db: string) => string) => ({
    schema: z.object({
      db: z.string().refine(() => false, { error: (i) => message(String(i.input)) }),
    }),
  });
  const cases: [string, object][] = [
    ['{"password":hunter2}', { defaults: { db: {} } }],
    ['"hunter2"', { defaults: { db: {} } }],
    ["pg://app:hunter2@db", refusing((db) => `Invalid URL: Received "${db}"`)],
    [" hunter2", refusing((db) => `db must be a URL string (was "${db.trim()}")`)],
    ["hunter2\\", refusing((db) => `${JSON.stringify(db)} is too short`)],
    ["hunter2", { defaults: { db: "" }, validate: () => 'bad db "hunter2"' }],
  ];
  for (const [stored, options] of cases) {
    await client.kv.put("c/db", stored);
    await assert.rejects(
      Config.open(client, "c", options as { defaults: object }),
      (error) => String(error).includes("db") && !inspect(error).includes("hunter2"),
      stored,
    );
  }
});

scenario("config: a schema gets the digits that JSON would change", async ({ connect }) => {
  const client = connect();
  const schema = z.object({
    id: z.coerce.bigint().optional(),
    version: z.coerce.string().optional(),
    ratio: z.number().optional(),
    any: z.unknown().optional(),
  });
  await (await Config.open(client, "c", { schema })).set({ any: 2 ** 60 });
  await client.kv.put("c/version", "1.10");
  await client.kv.put("c/ratio", "0.50");
  for (const id of [1234567890123456789n, 1234567890123456800n]) {
    await client.kv.put("c/id", String(id));
    const { value } = await Config.open(client, "c", { schema });
    assert.deepEqual({ ...value }, { id, version: "1.10", ratio: 0.5, any: 2 ** 60 });
  }
});

scenario("values are immutable snapshots", async ({ connect }) => {
  const client = connect();
  const defaults = { db: { hosts: ["a"] } };
  const config = await Config.open(client, "c", { defaults });
  // @ts-expect-error The type is read-only too.
  assert.throws(() => config.value.db.hosts.push("b"), TypeError);
  defaults.db.hosts.push("c");
  assert.deepEqual(config.value, { db: { hosts: ["a"] } });
  const queue = new Queue<typeof defaults>(client, "q");
  await queue.push(config.value);
  assert.ok(Object.isFrozen((await queue.take()).value.db.hosts));
  const registry = new Registry<typeof defaults>(client);
  await registry.register("web", { address: "a:1", metadata: defaults });
  assert.ok(Object.isFrozen((await registry.discover("web")).pick().metadata!.db.hosts));
});

scenario("registry: a check that returns a failure has failed", async ({ connect }) => {
  const registry = new Registry(connect());
  for (const result of [{ success: false }, { error: "down" }, new Error("down"), "PONG"]) {
    const options = { address: "a:1", check: () => result, onError: silent };
    await using registration = await registry.register("web", options);
    assert.equal(registration.status, result === "PONG" ? "registered" : "unhealthy");
  }
});

scenario("config: a schema gives the fields and their types", async ({ world, connect }) => {
  const client = connect();
  const schema = z.object({
    url: z.url(),
    pin: z.string().min(4).optional(),
    port: z.number().max(65_535).default(80),
    tags: z
      .array(z.string())
      .transform((tags) => new Set(tags))
      .optional(),
    big: z.coerce.bigint().optional(),
  });
  const errors: string[] = [];
  const open = () => Config.open(client, "c", { schema, onError: (e) => errors.push(e.message) });
  await assert.rejects(open(), /"c\/url": .*expected string/);
  await client.kv.put("c/url", "pg://x");
  await client.kv.put("c/pin", "1234");
  await client.kv.put("c/prot", Uint8Array.of(0xff));
  const config = await open();
  true satisfies Same<typeof config.value.port, number>;
  true satisfies Same<typeof config.value.pin, string | undefined>;
  assert.deepEqual({ ...config.value }, { url: "pg://x", pin: "1234", port: 80 });
  await world.sleep(100);
  assert.match(errors.join(), /ignores "c\/prot"/);
  // @ts-expect-error The PIN is a string.
  await assert.rejects(config.set({ pin: 1234 }), /"c\/pin": .*expected string/);
  // @ts-expect-error The schema has no such field.
  await assert.rejects(config.set({ prot: 1 }), /"prot" is not a field/);
  await assert.rejects(config.set({ pin: "123" }), /"c\/pin": Too small/);
  await assert.rejects(config.set({ url: undefined }), /"c\/url"/);
  const lease = await client.lease.grant(60);
  await assert.rejects(config.set({ url: "pg://y" }, { lease }), /end of the lease.*"c\/url"/);
  for (const tag of ["a", "b"]) {
    await config.set({ tags: [tag], big: "5" });
    await world.sleep(100);
    assert.deepEqual(config.value.tags, new Set([tag]));
  }
  await client.kv.put("c/port", 70_000);
  await world.sleep(100);
  assert.equal(config.value.port, 80);
  assert.match(config.error!.message, /"c\/port": Too big/);
  const slow = z.object({}).refine(() => Promise.resolve(true));
  await assert.rejects(Config.open(client, "d", { schema: slow }), /must be synchronous/);
});

scenario("config: concurrent sets of absent fields cannot break a schema", async ({ connect }) => {
  const schema = z
    .object({ a: z.number().optional(), b: z.number().optional() })
    .refine(({ a, b }) => a === undefined || b === undefined);
  const one = await Config.open(connect(), "", { schema });
  const two = await Config.open(connect(), "", { schema });
  const results = await Promise.allSettled([one.set({ a: 1 }), two.set({ b: 1 })]);
  assert.deepEqual(results.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
});

const json = fc.jsonValue({ maxDepth: 2, stringUnit: "binary" });
const text = fc.oneof(
  fc.string({ unit: "binary" }),
  json.map((value) => JSON.stringify(value)),
);
const FIELDS = fc.record({
  text,
  number: fc.double({ noNaN: true, noDefaultInfinity: true }),
  list: fc.array(json, { maxLength: 3 }),
  optional: fc.oneof(text, json),
});
const DEFAULTS = { text: "", number: 0, list: [] as unknown[], optional: undefined as unknown };
const SCHEMA = z.object({
  text: z.string().default(""),
  number: z.number().default(0),
  list: z.array(z.unknown()).default([]),
  optional: z.unknown().optional(),
});

scenario("config: generated values read back (vary with SEED)", async ({ connect }) => {
  const client = connect();
  const plain = () => Config.open(client, "plain", { defaults: DEFAULTS });
  const typed = () => Config.open(client, "typed", { schema: SCHEMA });
  using plainWriter = await plain();
  using typedWriter = await typed();
  const property = fc.property(FIELDS, async (generated) => {
    // The clone has ordinary prototypes, as parsed JSON has.
    const fields = structuredClone(generated);
    await Promise.all([plainWriter.set(fields), typedWriter.set(fields)]);
    for (const open of [plain, typed]) {
      using reader = await open();
      assert.deepEqual(reader.value, fields);
    }
  });
  await fc.assert(property);
});

scenario("config: values in the format of 0.1.0 read back (vary with SEED)", async (scene) => {
  const client = scene.connect();
  const property = fc.property(FIELDS, async (fields) => {
    const expected: Record<string, unknown> = { text: fields.text };
    await client.kv.put("c/text", fields.text);
    for (const field of ["number", "list", "optional"] as const) {
      await client.kv.put(`c/${field}`, JSON.stringify(fields[field]));
      expected[field] = JSON.parse(JSON.stringify(fields[field]));
    }
    using config = await Config.open(client, "c", { defaults: DEFAULTS });
    assert.deepEqual(config.value, expected);
  });
  await fc.assert(property);
});
