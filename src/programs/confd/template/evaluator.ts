// Executes a parsed template. It is asynchronous, because functions may look up names in DNS.

import { setImmediate } from "node:timers/promises";
import { goQuote } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import { BUILTINS } from "./builtins.ts";
import { sprint } from "./fmt.ts";
import {
  type Branch,
  type Node,
  type Operand,
  parse,
  type Pipeline,
  type Template,
} from "./parser.ts";
import {
  ArgumentError,
  type Functions,
  isNil,
  isTrue,
  type Parameter,
  GoSlice,
  sortedEntries,
  Struct,
  TemplateError,
  type TemplateFunction,
  typeName,
  type Value,
} from "./values.ts";

/** Far above any configuration file. A key's value must not be able to exhaust memory. */
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;
/** Calls of templates inside each other. Ends a recursion that has no base case. */
const CALL_DEPTH_MAX = 1000;
/** After this many iterations and template calls, the event loop handles signals and metrics. */
const STEPS_PER_SLICE = 10_000;

export interface RenderOptions {
  /** Added to Go's predefined functions, or in their place. */
  readonly functions?: Functions;
  /** The first value of `.` and `$`. */
  readonly data?: Value;
  readonly signal?: AbortSignal;
}

/**
 * Renders a template as Go's text/template does. `source` and the result are byte strings.
 * @throws TemplateError with `name` and the line; the reason of an aborted `signal`.
 */
export async function render(
  name: string,
  source: string,
  options: RenderOptions = {},
): Promise<string> {
  const functions = { ...BUILTINS, ...options.functions };
  const template = parse(name, source, (word) => Object.hasOwn(functions, word));
  return new Evaluator(template, functions, options.signal).run(options.data);
}

/** How a list of nodes ended, if not by reaching its end. */
type Jump = "break" | "continue" | undefined;

/** The arguments of a command: its other operands, then the result of the previous command. */
interface Arguments {
  readonly operands: readonly Operand[];
  readonly piped: readonly Value[];
}

const NO_ARGUMENTS: Arguments = { operands: [], piped: [] };

class Evaluator {
  readonly #template: Template;
  readonly #functions: Functions;
  readonly #signal: AbortSignal | undefined;
  #variables: { readonly name: string; value: Value }[] = [];
  #output = "";
  #depth = 0;
  #steps = 0;

  constructor(template: Template, functions: Functions, signal: AbortSignal | undefined) {
    this.#template = template;
    this.#functions = functions;
    this.#signal = signal;
  }

  async run(data: Value): Promise<string> {
    await this.#invoke(this.#template.body, data);
    return this.#output;
  }

  async #invoke(body: readonly Node[], dot: Value): Promise<void> {
    const outer = this.#variables;
    this.#variables = [{ name: "$", value: dot }];
    this.#depth++;
    await this.#step();
    await this.#list(body, dot);
    this.#depth--;
    this.#variables = outer;
  }

  async #step(): Promise<void> {
    if (++this.#steps % STEPS_PER_SLICE !== 0) return;
    await setImmediate();
    this.#signal?.throwIfAborted();
  }

  async #list(nodes: readonly Node[], dot: Value): Promise<Jump> {
    for (const node of nodes) {
      const jump = await this.#node(node, dot);
      if (jump !== undefined) return jump;
    }
    return undefined;
  }

  async #node(node: Node, dot: Value): Promise<Jump> {
    switch (node.kind) {
      case "text":
        return this.#write(node.text, node.line);
      case "output": {
        const value = await this.#pipeline(node.pipeline, dot);
        if (node.pipeline.variables.length > 0) return undefined;
        return this.#write(isNil(value) ? "<no value>" : sprint([value]), node.pipeline.line);
      }
      case "break":
      case "continue":
        return node.kind;
      case "template": {
        const body = this.#definition(node.name, node.line);
        await this.#invoke(body, node.pipeline && (await this.#pipeline(node.pipeline, dot)));
        return undefined;
      }
      default: {
        const scope = this.#variables.length;
        const jump = await this.#branch(node, dot);
        this.#variables.length = scope;
        return jump;
      }
    }
  }

  #definition(name: string, line: number): readonly Node[] {
    if (this.#depth > CALL_DEPTH_MAX) {
      this.#fail(line, `exceeded maximum template depth (${CALL_DEPTH_MAX})`);
    }
    const { definitions, body, name: path } = this.#template;
    // As in Go, a file is also a template with its base name.
    const own = toByteString(path).split("/").at(-1) === name ? body : undefined;
    return (
      definitions.get(name) ?? own ?? this.#fail(line, `template ${goQuote(name)} not defined`)
    );
  }

  #write(text: string, line: number): undefined {
    this.#output += text;
    if (this.#output.length > OUTPUT_BYTES_MAX) {
      this.#fail(line, `the output is longer than ${OUTPUT_BYTES_MAX} bytes`);
    }
  }

  async #branch(node: Branch, dot: Value): Promise<Jump> {
    const value = await this.#pipeline(node.pipeline, dot);
    if (node.kind === "range") return this.#range(node, value, dot);
    if (!isTrue(value)) return this.#list(node.otherwise, dot);
    return this.#list(node.body, node.kind === "with" ? value : dot);
  }

  async #range({ pipeline, body, otherwise }: Branch, over: Value, dot: Value): Promise<Jump> {
    const { variables, line } = pipeline;
    const scope = this.#variables.length;
    let isEmpty = true;
    for (const [key, element] of this.#entries(over, pipeline)) {
      isEmpty = false;
      if (variables.length === 2) this.#variable(variables[0]!, line).value = key;
      if (variables.length > 0) this.#variable(variables.at(-1)!, line).value = element;
      await this.#step();
      const jump = await this.#list(body, element);
      this.#variables.length = scope;
      if (jump === "break") break;
    }
    // In Go, a {{break}} in the {{else}} part ends this range, not an outer one.
    return isEmpty && (await this.#list(otherwise, dot)) === "continue" ? "continue" : undefined;
  }

  *#entries(over: Value, { variables, line }: Pipeline): Generator<readonly [Value, Value]> {
    if (over instanceof Map) yield* sortedEntries(over);
    else if (over instanceof GoSlice) {
      for (const [index, item] of over.items.entries()) yield [BigInt(index), item];
    } else if (typeof over === "bigint" && variables.length < 2) {
      for (let index = 0n; index < over; index++) yield [index, index];
    } else if (!isNil(over)) this.#fail(line, `range can't iterate over ${sprint([over])}`);
  }

  async #pipeline(pipeline: Pipeline, dot: Value): Promise<Value> {
    let piped: Value[] = [];
    for (const [first, ...operands] of pipeline.commands) {
      if (first!.term.kind === "nil") this.#fail(first!.line, "nil is not a command");
      // A nil interface leaves a command as no value.
      piped = [(await this.#operand(first!, dot, { operands, piped })) ?? undefined];
    }
    const [value] = piped;
    for (const name of pipeline.variables) {
      if (pipeline.isAssignment) this.#variable(name, pipeline.line).value = value;
      else this.#variables.push({ name, value });
    }
    return value;
  }

  #variable(name: string, line: number): { value: Value } {
    const variable = this.#variables.findLast((each) => each.name === name);
    return variable ?? this.#fail(line, `undefined variable: ${name}`);
  }

  /** `args` go to the last field, or to the term if there are no fields. */
  async #operand(operand: Operand, dot: Value, args: Arguments): Promise<Value> {
    const { fields, line } = operand;
    let value = await this.#term(operand, dot, fields.length === 0 ? args : NO_ARGUMENTS);
    for (const [index, name] of fields.entries()) {
      if (value === undefined) break;
      const own = index === fields.length - 1 ? args : NO_ARGUMENTS;
      if (value instanceof Struct && Object.hasOwn(value.methods, name)) {
        value = await this.#call({ name, line }, value.methods[name]!, dot, own);
        continue;
      }
      if (value instanceof Map) value = value.get(name);
      else if (value instanceof Struct && value.fields.has(name)) value = value.fields.get(name);
      else this.#fail(line, `can't evaluate field ${name} in type ${typeName(value)}`);
      if (count(own) > 0) this.#fail(line, `${name} is not a method but has arguments`);
    }
    return value;
  }

  #term({ term, line }: Operand, dot: Value, args: Arguments): Value | Promise<Value> {
    if (term.kind === "function") {
      return this.#call({ name: term.name, line }, this.#functions[term.name]!, dot, args);
    }
    if (count(args) > 0) this.#fail(line, "can't give argument to non-function");
    if (term.kind === "constant") return term.value;
    if (term.kind === "variable") return this.#variable(term.name, line).value;
    if (term.kind === "pipeline") return this.#pipeline(term.pipeline, dot);
    return term.kind === "dot" ? dot : null;
  }

  async #call(
    { name, line }: { readonly name: string; readonly line: number },
    callee: TemplateFunction,
    dot: Value,
    args: Arguments,
  ): Promise<Value> {
    const { parameters, rest } = callee;
    const given = count(args);
    if (given < parameters.length || (given > parameters.length && rest === undefined)) {
      const wanted = `${rest === undefined ? "" : "at least "}${parameters.length}`;
      this.#fail(line, `wrong number of args for ${name}: want ${wanted} got ${given}`);
    }
    const values: Value[] = [];
    for (let index = 0; index < given; index++) {
      const operand = args.operands.at(index);
      const type = parameters[index] ?? rest!;
      let value = operand ? await this.#operand(operand, dot, NO_ARGUMENTS) : args.piped[0];
      // A constant such as 1e3 has no type yet.
      if (type === "int" && operand?.term.kind === "constant" && Number.isSafeInteger(value)) {
        value = BigInt(value as number);
      }
      if (!hasType(value, type)) {
        const problem = `expected ${type}; got ${typeName(value)}`;
        this.#fail(line, `wrong type for argument ${index + 1} of ${name}: ${problem}`);
      }
      // These two do not evaluate the arguments after the one that decides.
      if ((name === "and" || name === "or") && isTrue(value) === (name === "or")) return value;
      values.push(value);
    }
    try {
      return await callee.call(...values);
    } catch (error) {
      // RangeError: a string has outgrown V8's limit, or a value is nested too deeply.
      if (!(error instanceof ArgumentError || error instanceof RangeError)) throw error;
      return this.#fail(line, `error calling ${name}: ${error.message}`);
    }
  }

  #fail(line: number, problem: string): never {
    throw new TemplateError(this.#template.name, line, problem);
  }
}

function count({ operands, piped }: Arguments): number {
  return operands.length + piped.length;
}

function hasType(value: Value, type: Parameter): boolean {
  if (type === "slice") return value instanceof GoSlice;
  return type === "any" || typeName(value) === type;
}
