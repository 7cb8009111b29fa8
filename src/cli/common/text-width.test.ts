import assert from "node:assert/strict";
import { test } from "node:test";
import { toByteString } from "../../base/text.ts";
import { fit } from "../ctl/top/layout.ts";
import { renderTable } from "./table.ts";
import { wrapWords } from "./text-width.ts";

const FOUR_COLUMNS = ["abcd", "北京", "서울", "cafe\u0301", "✅✅", "👩‍💻ab", "ｱｲｳｴ", "𝐚𝐛𝐜𝐝"];

for (const name of FOUR_COLUMNS) {
  test(`tables, screens and paragraphs give ${name} four columns`, () => {
    const table = renderTable({ header: ["N", "MEMBER"], rows: [[name, name].map(toByteString)] });
    assert.equal(table.split("\n")[0], "┌──────┬────────┐");
    assert.equal(table.split("\n")[3], `│ ${name} │   ${name} │`);
    assert.equal(fit(name, 6), `${name}  `);
    assert.deepEqual(wrapWords(`${name} ${name} x`, 9), [`${name} ${name}`, "x"]);
    assert.deepEqual(wrapWords(`${name} x`, 3), [name, "x"]);
  });
}
