import assert from "node:assert/strict";
import { test } from "node:test";
import { templateFunctions } from "./functions.ts";
import type { Dialect } from "./number-functions.ts";
import { render } from "./template/evaluator.ts";

const KEYS = new Map([
  ["/app/db/user", "rob"],
  ["/app/up/a", "2"],
  ["/app/up/b", "10"],
  ["/app/name", "\xff\x00"],
]);

function run(source: string, dialect: Dialect = "confd"): Promise<string> {
  return render("t.tmpl", source, { functions: templateFunctions(KEYS, dialect) });
}

test("functions give the documented results", async () => {
  const cases = {
    '{{exists "/app/up/a"}} {{exists "/app/up"}}': "true false",
    '{{with get "/app/db/user"}}{{base .Key}}={{.Value}}{{end}}': "user=rob",
    '{{getv "/app/name"}}|{{getv "/no" "x"}}|{{getv "/no" ""}}': "\xff\x00|x|",
    '{{gets "/app/up/*"}} {{getvs "/app/up/*"}}': "[{/app/up/a 2} {/app/up/b 10}] [10 2]",
    '{{ls "/app/"}} {{lsdir "/app"}} {{lsdir "/"}} {{ls "/ap"}}': "[db name up] [db up] [app] []",
    '{{(map "a" 1 "b" "c").b}} {{seq 2 4}} {{seq 2 1}}': "c [2 3 4] []",
    '{{split "ccc,a,bb" "," | sortByLength | reverse}}': "[ccc bb a]",
    '{{add 3 2}} {{div "3" 2}} {{div "3.0" 2}} {{mod 3 2}} {{max "3" 2}}': "5 1 1.5 1 3",
    '{{eq "3" 3}} {{eq 3 "a"}} {{gt "3" 2.0}} {{eq 1 2 1}}': "true false true true",
    '{{ls "/app" | filter "(?i)^[[:upper:]]{2}$"}}': "[db up]",
    '{{gets "/app/up/*" | filter "^1" | toJson}}': '[{"Key":"/app/up/b","Value":"10"}]',
    '{{toYaml (map "b" (split "1,x" ",") "a" 2)}}': 'a: 2\nb:\n- "1"\n- x\n',
    '{{getenv "SKEIN_UNSET" "d"}} {{fileExists "/"}}': "d true",
    '{{lookupIP "127.0.0.1"}} {{lookupIPV6 "127.0.0.1"}}': "[127.0.0.1] []",
  };
  for (const [source, expected] of Object.entries(cases)) {
    assert.equal(await run(source), expected, source);
  }
});

test("the dialect decides how two numeric strings compare", async () => {
  const source = '{{lt "10" "9"}} {{eq "1.0" "1"}} {{lookupIP "::1"}}';
  assert.equal(await run(source, "confd"), "true false [::1]");
  assert.equal(await run(source, "yunify"), "false true []");
});

test("errors name the file and the line", async () => {
  const cases = {
    'a\n{{/*\n*/}}{{getv "/no"}}': "t.tmpl:3: error calling getv: key does not exist: /no",
    "\n{{if 1}}\n\n": "t.tmpl:2: {{if}} has no {{end}}",
    "{{print\n nope}}": 't.tmpl:2: function "nope" not defined',
    "{{div 1 0}}": "t.tmpl:1: error calling div: division by zero",
    "{{seq 0 1000000}}": "t.tmpl:1: error calling seq: more than 1000000 numbers",
    '{{template "t.tmpl"}}': "t.tmpl:1: exceeded maximum template depth (1000)",
  };
  for (const [source, message] of Object.entries(cases)) {
    await assert.rejects(run(source), { name: "TemplateError", message });
  }
});
