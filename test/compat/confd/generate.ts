// Random templates. Most are valid; some have wrong types or damaged syntax.

import { Prng } from "../../../src/base/prng.ts";

type Kind = "string" | "int" | "float" | "bool" | "list" | "map" | "any";

const DATA = JSON.stringify({
  name: "wéb <1>",
  port: 8080,
  big: 12_345_678,
  ratio: 0.125,
  on: true,
  none: null,
  tags: ["b", "a", 3, null],
  empty: [],
  inner: { z: 1, a: { deep: "x" }, é: "", B: [{ k: 2 }] },
});

const words = (text: string): string[] => text.trim().split(/\s+/);

/** In an expression, `<kind>` stands for an operand of that kind. */
const CALLS: Readonly<Record<Kind, readonly string[]>> = {
  string: [
    ...words("base dir toUpper toLower base64Encode").map((name) => `${name} <string>`),
    ...words("print println html js urlquery").flatMap((f) => [`${f} <any>`, `${f} <any> <any>`]),
    "printf <format> <any>",
    "printf <format> <any> <any>",
    "printf <format> <int> <float>",
    "replace <string> <string> <string> <int>",
    "trimSuffix <string> <string>",
    "join (split <string> <string>) <string>",
    "slice <string> <int>",
    "toJson <any>",
    "<string> | base64Encode | base64Decode",
    "<any> | printf <format>",
  ],
  int: ["len <string>", "len <list>", "<map> | len", 'atoi "-12"'],
  float: ["$d.port", "$d.ratio", 'index $d "big"'],
  bool: [
    ...words("eq ne lt le gt ge").flatMap((name) =>
      words("string int float").map((kind) => `${name} <${kind}> <${kind}>`),
    ),
    "eq <int> <int> <int>",
    "eq <any> nil",
    "not <any>",
    "contains <string> <string>",
    'parseBool "T"',
  ],
  list: ["split <string> <string>", "jsonArray `[1,[2],{}]`", "slice $d.tags 1 3"],
  map: ['json `{"b":1,"a":"2"}`', 'index $d "inner" "a"'],
  any: ["and <any> <any>", "or <any> <any> <any>", "<any> | or <any>", "index <list> 0", "$v"],
};

const LITERALS: Readonly<Record<Kind, readonly string[]>> = {
  string: [
    ...words(String.raw`"" "a" "/" "/a/b/" "a/../b.c" "x,y,,z" "," "ßÉ世😀" "\t\"\\\u00a0" "}}"`),
    ...["`r\\n\n`", "\"<a href='x'>& +\"", "$d.name", "$s"],
  ],
  int: words(String.raw`0 1 2 1 0 -1 +3 0x1F 0o17 017 0b11 1_000 'a' '\n' '世' 9007199254740993`),
  float: words("0.0 0.5 1.5 2.5 -2.675 1e3 1e6 1e21 1e-5 123456.789 .25 3. 0.000123 999999.5"),
  bool: words("true false $d.on"),
  list: words("$d.tags $d.empty $d.inner.B"),
  map: words("$d $d.inner $d.inner.a"),
  any: words(". $ $v $v $d.none $d.missing $d.missing.more $d.inner.a.deep ($d.inner).z"),
};

const RARE = words("nil .k $v.a $d.none.x $undefined unknown 1x 08 'ab' $d.name.x");
const TEXTS = ["", " ", "a", "\n", " \t\n x \r\n", "à", "}} { ", "-"];
const DAMAGE = words('{{ }} ( ) | . , := = " $ - {{end}} {{else}} {{break}} /* */ 1');

/** Makes templates from a seed. */
export class Generator {
  readonly #random: Prng;

  constructor(seed: number) {
    this.#random = new Prng(seed);
  }

  /** A template with nested actions. */
  template(): string {
    const start = `{{$d := json \`${DATA}\`}}{{$s := "s"}}{{$v := 1}}`;
    const helper = `{{define "helper"}}[{{.}}{{$v := $}}{{$v}}]{{end}}`;
    const body = this.#list(3, false);
    if (!this.#random.chance(0.15)) return start + body + helper;
    const chars = Array.from(body);
    const inserted = this.#random.chance(0.5) ? this.#pick(DAMAGE) : "";
    chars.splice(this.#random.below(chars.length + 1), this.#random.below(2), inserted);
    return start + chars.join("") + helper;
  }

  /** One call of `printf`. */
  printf(): string {
    const kinds = ["int", "float", "string", "bool", "list", "map"] as const;
    const kind = this.#pick(kinds);
    const value = this.#pick(LITERALS[kind]);
    const format = this.#format(kind === "int" || kind === "string");
    return `{{$d := json \`${DATA}\`}}{{$s := ""}}{{printf ${format} ${value}}}`;
  }

  /** A pattern of `path.Match`, and a key to try it on. */
  glob(): readonly [pattern: string, key: string] {
    const parts = words(String.raw`* * ? a b / é [ab] [^a] [a-c] \* . [\]]`);
    const some = (from: string[]): string =>
      Array.from({ length: this.#random.below(4) }, () => this.#pick(from)).join("");
    return [`/${some(parts)}`, `/${some(words("a a b c / é * . ]"))}`];
  }

  #pick<T>(from: readonly T[]): T {
    return from[this.#random.below(from.length)]!;
  }

  /** For floats, %b, %x and the flag # are not supported. */
  #format(hasNoFloat = false): string {
    const directive = (): string => {
      const verb = this.#pick(Array.from(`vvvssddqqocUtefgEGT%z${hasNoFloat ? "xXb" : ""}`));
      const hasSharp = hasNoFloat && "vsdqxo".includes(verb);
      const flags = ["", "", "-", "+", "0", " ", "+0", "-0", hasSharp ? "#" : ""];
      const width = this.#pick(["", "", "1", "7", "12"]);
      const precision = this.#pick(["", "", "", ".", ".0", ".1", ".2", ".10"]);
      const index = this.#random.chance(0.1) ? this.#pick(["[1]", "[2]"]) : "";
      return `%${this.#pick(flags)}${width}${precision}${index}${verb}`;
    };
    const second = this.#random.chance(0.3) ? this.#pick([directive(), "%*d", "%", "%.*f"]) : "";
    return `"${directive()}|${second}"`;
  }

  #operand(kind: Kind, depth: number): string {
    if (this.#random.chance(0.005)) return this.#pick(RARE);
    const isWrong = this.#random.chance(0.01);
    const kinds = Object.keys(CALLS) as Kind[];
    const chosen = kind === "any" || isWrong ? this.#pick(kinds) : kind;
    if (depth === 0 || this.#random.chance(0.6)) return this.#pick(LITERALS[chosen]);
    return `(${this.#call(chosen, depth - 1)})`;
  }

  #call(kind: Kind, depth: number): string {
    return this.#pick(CALLS[kind]).replace(/<(\w+)>/g, (_, name: Kind | "format") =>
      name === "format" ? this.#format() : this.#operand(name, depth),
    );
  }

  #pipeline(kind = this.#pick(Object.keys(CALLS) as Kind[])): string {
    return this.#random.chance(0.5) ? this.#call(kind, 2) : this.#operand(kind, 2);
  }

  #action(text: string): string {
    const open = this.#pick(["{{", "{{", "{{ ", "{{- ", "{{-\n"]);
    return open + text + this.#pick(["}}", "}}", " }}", " -}}", "\n\t-}}"]);
  }

  #list(depth: number, isInRange: boolean): string {
    const node = (): string => this.#pick(TEXTS) + this.#node(depth, isInRange);
    return Array.from({ length: this.#random.between(1, 3) }, node).join("") + this.#pick(TEXTS);
  }

  #node(depth: number, isInRange: boolean): string {
    const choice = this.#random.below(depth === 0 ? 7 : 11);
    if (choice < 3) return this.#action(this.#pipeline());
    if (choice === 3) return this.#action(`$v ${this.#pick([":=", "="])} ${this.#pipeline()}`);
    if (choice === 4)
      return this.#action(`template "helper" ${this.#pick(["", this.#pipeline()])}`);
    if (choice === 5) return this.#pick(["{{/* a\n}} */}}", "{{- /* b */ -}}", "{{$v}}{{.}}"]);
    if (choice === 6) {
      if (!isInRange) return `{{block "b${this.#random.below(50)}" $v}}<{{.}}>{{end}}`;
      const jump = this.#action(this.#pick(["break", "continue"]));
      return `{{if ${this.#pipeline("bool")}}}${jump}{{end}}`;
    }
    const keyword = this.#pick(["if", "with", "range", "range"]);
    const inner = (): string => this.#list(depth - 1, isInRange);
    let text: string;
    if (keyword === "range") {
      const variables = this.#pick(["", "$v := ", "$i, $v := ", "$v, $e := ", "$v = "]);
      const over = this.#pick([this.#pipeline("list"), this.#pipeline("map"), "2", "$d.none"]);
      text = this.#action(`range ${variables}${over}`) + this.#list(depth - 1, true);
    } else {
      text = this.#action(`${keyword} ${this.#pick(["", "$v := "])}${this.#pipeline()}`) + inner();
      if (this.#random.chance(0.3)) {
        text += this.#action(`else ${keyword} ${this.#pipeline()}`) + inner();
      }
    }
    if (this.#random.chance(0.4)) text += this.#action("else") + inner();
    return text + this.#action("end");
  }
}
