/** Random messages of any model, as fast-check arbitraries. */
import { fc } from "../../base/testing/fast-check.ts";
import { blank, type Field, type Message, type Plain } from "./model.ts";

/** Levels of nested messages that are made. */
const LEVELS_MAX = 3;

const around = (n: bigint): bigint[] => [n - 1n, n, n + 1n];
const POWERS = [7n, 14n, 21n, 28n, 31n, 32n, 35n, 42n, 49n, 52n].flatMap((p) => around(1n << p));
const UNSIGNED_EDGES = [0n, 1n, ...POWERS, (1n << 53n) - 1n, 1n << 53n];
const signedEdges = [...UNSIGNED_EDGES, ...UNSIGNED_EDGES.map((n) => -n)];
const EXACT_EDGES = [...around(1n << 53n), ...around(1n << 56n), (1n << 63n) - 1n];

const UINT = fc.oneof(fc.nat(300).map(BigInt), fc.constantFrom(...UNSIGNED_EDGES));
const INT = fc.oneof(
  fc.integer({ min: -300, max: 300 }).map(BigInt),
  fc.constantFrom(...signedEdges),
);
const UINT64 = fc.oneof(
  UINT,
  fc.constantFrom(...EXACT_EDGES, 1n << 63n, (1n << 64n) - 1n),
  fc.bigInt({ min: 0n, max: (1n << 64n) - 1n }),
);
const INT64 = fc.oneof(
  INT,
  fc.constantFrom(...EXACT_EDGES, ...EXACT_EDGES.map((n) => -n), -(1n << 63n)),
  fc.bigInt({ min: -(1n << 63n), max: (1n << 63n) - 1n }),
);
const BYTES = fc.oneof(
  fc.uint8Array({ maxLength: 6 }),
  fc.uint8Array({ minLength: 120, maxLength: 135 }),
);
const TEXT = fc.oneof(
  fc.string({ maxLength: 6 }),
  fc.string({ unit: "binary", maxLength: 12 }),
  fc.string({ minLength: 28, maxLength: 36 }),
  fc.string({ unit: "binary", minLength: 28, maxLength: 36 }),
);

/** One value of a scalar field, as our codecs have it. */
function scalar(field: Field): fc.Arbitrary<unknown> {
  switch (field.kind) {
    case "bytes":
      return BYTES;
    case "string":
      return TEXT;
    case "bool":
      return fc.boolean();
    case "uint":
      return UINT.map(Number);
    case "int":
      return INT.map(Number);
    case "uint64":
      return UINT64;
    case "int64":
      return INT64;
    case "uint32":
      return fc.oneof(fc.nat(300), fc.constantFrom(2 ** 31, 2 ** 32 - 1));
    default:
      return fc.oneof(fc.nat(5), fc.constantFrom(-1, 127, 128, 2 ** 31 - 1, -(2 ** 31)));
  }
}

function element(field: Field, level: number): fc.Arbitrary<unknown> {
  return field.kind === "message" ? messageOf(field.type as Message, level + 1) : scalar(field);
}

/** Random messages of `model`; a field is absent about as often as not. */
export function messageOf(model: Message, level = 0): fc.Arbitrary<Plain> {
  const slots: Record<string, fc.Arbitrary<unknown>> = {};
  const deep = level >= LEVELS_MAX;
  for (const field of model.fields) {
    if (field.oneof !== undefined || (deep && field.kind === "message")) continue;
    const one = element(field, level);
    slots[field.prop] = field.repeated ? fc.array(one, { maxLength: 3 }) : one;
  }
  for (const oneof of model.oneofs) {
    const members = oneof.fields.filter((f) => !deep || f.kind !== "message");
    if (members.length === 0) continue;
    const cases = members.map((f) => element(f, level).map((value) => ({ case: f.prop, value })));
    slots[oneof.prop] = fc.oneof(...cases);
  }
  return fc.record(slots, { requiredKeys: [] }).map((set) => ({ ...blank(model), ...set }));
}
