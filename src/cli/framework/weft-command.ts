import { Command, InvalidArgumentError, Option } from "commander";
import type { Filters } from "../../api/index.ts";
import { parseByteSize, parseDuration } from "../../core/index.ts";
import { UsageError } from "../messages/failures.ts";
import type { CliEnvironment } from "./context.ts";
import { dockerHintFor } from "./docker-hints.ts";

/** A Commander command that accepts Docker-style booleans (`--rm=false`) and throws UsageError. */
export class WeftCommand extends Command {
  #endsAtOperand = false;
  #hasOptionsAfterName = false;

  override createCommand(name?: string): WeftCommand {
    return new WeftCommand(name);
  }

  /** Commander calls this for every usage error. */
  override error(message: string): never {
    const line = message
      .replace(/^error: /, "")
      .replaceAll(/\s*\n\s*/g, " ")
      .replace(/\.$/, "");
    const [, kind, arg = ""] = /^unknown (command|option) '([^'=]+)/.exec(line) ?? [];
    const hint = dockerHintFor(commandPath(this), arg);
    if (hint !== undefined) throw new UsageError(`unknown ${kind} '${arg}': ${hint}`);
    throw new UsageError(`${line}; see \`${commandPath(this)} --help\``);
  }

  override passThroughOptions(passThrough = true): this {
    this.#endsAtOperand = passThrough;
    return super.passThroughOptions(passThrough);
  }

  /** Like {@link passThroughOptions}, but option parsing stops at the second operand, not the first. */
  passThroughAfterName(): this {
    this.#hasOptionsAfterName = true;
    return this.passThroughOptions();
  }

  override parseOptions(argv: string[]): ReturnType<Command["parseOptions"]> {
    const parsed = super.parseOptions(this.#normalizeBooleans(argv));
    const [name, ...rest] = parsed.operands;
    if (!this.#hasOptionsAfterName || name === undefined) return parsed;
    const { operands, unknown } = super.parseOptions(this.#normalizeBooleans(rest));
    return { operands: [name, ...operands], unknown };
  }

  /** Rewrites `--flag=true` to `--flag`. `--flag=false` becomes `--no-flag` if defined, or is dropped. */
  #normalizeBooleans(argv: readonly string[]): string[] {
    const endsAtOperand = this.#endsAtOperand || this.commands.length > 0;
    const result: string[] = [];
    for (let at = 0; at < argv.length; at++) {
      const arg = argv[at] ?? "";
      if (arg === "--" || (endsAtOperand && !arg.startsWith("-"))) return [...result, ...argv.slice(at)];
      const { option, takesNext } = optionOf(this, arg);
      const equals = arg.indexOf("=");
      if (option !== undefined && !option.required && !option.optional && equals > 0)
        result.push(...this.#booleanArgs(option, arg.slice(0, equals), arg.slice(equals + 1)));
      else result.push(arg);
      if (takesNext) result.push(...argv.slice(++at, at + 1));
    }
    return result;
  }

  #booleanArgs(option: Option, name: string, value: string): string[] {
    if (["true", "1", "t"].includes(value.toLowerCase())) return [name];
    // Leave invalid values for Commander to reject as an unknown option.
    if (!["false", "0", "f"].includes(value.toLowerCase())) return [`${name}=${value}`];
    const negative = `--no-${option.name()}`;
    return this.options.some(({ long }) => long === negative) ? [negative] : [];
  }
}

/**
 * Finds the option that an argument refers to, or the last one in a group such as `-it`. `takesNext` is true
 * if the next argument is its value.
 */
export function optionOf(
  { options }: Command,
  arg: string,
): { readonly option: Option | undefined; readonly takesNext: boolean } {
  if (!arg.startsWith("-")) return { option: undefined, takesNext: false };
  if (arg.startsWith("--")) {
    const name = arg.split("=", 1)[0];
    const option = options.find(({ long }) => long === name);
    return { option, takesNext: option?.required === true && arg === name };
  }
  let option: Option | undefined;
  for (let at = 1; at < arg.length && arg[at] !== "="; at++) {
    option = options.find(({ short }) => short === `-${arg[at]}`);
    if (option === undefined || option.required)
      return { option, takesNext: option?.required === true && at === arg.length - 1 };
  }
  return { option, takesNext: false };
}

/** Returns a command's full name, such as `weft network create`. */
export function commandPath(command: Command): string {
  return command.parent === null ? command.name() : `${commandPath(command.parent)} ${command.name()}`;
}

const plannable = new WeakSet<Command>();

/** Marks a command as supporting `weft plan`. It must make all changes through CliContext.client. */
export function markPlannable(command: Command): Command {
  plannable.add(command);
  return command;
}

export function isPlannable(command: Command): boolean {
  return plannable.has(command);
}

/** A command-line option that sets a field of an API request. `Value` is the field's type. */
export interface FieldOption<Value> {
  /** Flags in Commander syntax, such as `-u, --user <user>`. */
  readonly flags: string;
  readonly help: string;
  readonly isHidden?: boolean;
  /**
   * Parses the option's argument. `previous` is the value accumulated from earlier occurrences. Boolean flags
   * have no argument and may omit this: they set true, or false for `--no-NAME`.
   */
  parse?(text: string, previous: Value | undefined, environment: CliEnvironment): Value;
}

/** Maps every field of `Fields` to one or more options. A missing field is a compile error. */
export type OptionsFor<Fields> = {
  readonly [Name in keyof Fields]-?:
    | FieldOption<NonNullable<Fields[Name]>>
    | readonly FieldOption<NonNullable<Fields[Name]>>[];
};

/** The parsed values of an option table. Options that weren't passed are omitted. */
export type FieldsOf<Options> = {
  readonly [Name in keyof Options]?: Options[Name] extends
    | FieldOption<infer Value>
    | readonly FieldOption<infer Value>[]
    ? Value
    : never;
};

/** An untyped option table, keyed by field name. */
export type OptionTable = Readonly<Record<string, FieldOption<unknown> | readonly FieldOption<unknown>[]>>;

/** A boolean option. */
export function flag(flags: string, help: string): FieldOption<boolean> {
  return { flags, help };
}

/** A string option. */
export function text(flags: string, help: string): FieldOption<string> {
  return { flags, help, parse: (value) => value };
}

/** A repeatable string option. */
export function list(flags: string, help: string): FieldOption<string[]> {
  return { flags, help, parse: collect };
}

/** A repeatable option whose values are parsed by `read`. */
export function listOf<Item>(
  flags: string,
  help: string,
  read: (text: string, environment: CliEnvironment) => Item,
): FieldOption<Item[]> {
  return {
    flags,
    help,
    parse: (value, previous = [], environment) => [...previous, read(value, environment)],
  };
}

/** A repeatable `KEY=VALUE` option. */
export function keyValues(flags: string, help: string): FieldOption<Record<string, string>> {
  return { flags, help, parse: collectKeyValues };
}

export function hidden<Value>(option: FieldOption<Value>): FieldOption<Value> {
  return { ...option, isHidden: true };
}

/** Creates a hidden Docker-compatible alias for an option, such as `--env-add`. */
export function renamed<Value>(name: string, option: FieldOption<Value>): FieldOption<Value> {
  return hidden({ ...option, flags: option.flags.replace(/^.*--[\w-]+/, name) });
}

/** Adds an option table to `command`, listed under `heading` in the help. */
export function addFieldOptions(
  command: Command,
  environment: CliEnvironment,
  heading: string,
  options: OptionTable,
): Command {
  for (const [field, fieldOptions] of Object.entries(options)) {
    for (const { flags, help, isHidden = false, parse } of [fieldOptions].flat()) {
      const option = new Option(flags, help).hideHelp(isHidden).helpGroup(heading);
      if (parse !== undefined) {
        option.argParser((value, previous) => parse(value, previous, environment));
        option.negate = false; // or Commander would default a `--no-NAME` field to true
      }
      // Commander stores the value under this name. Options for the same field share one value.
      option.attributeName = () => field;
      command.addOption(option);
    }
  }
  return command;
}

/** Picks the values in `given` that belong to an option table. */
export function givenFields<Options extends object>(
  options: Options,
  given: FieldsOf<Options>,
): FieldsOf<Options> {
  // Safe cast: filtering keys doesn't change the types of the remaining entries.
  return Object.fromEntries(Object.entries(given).filter(([name]) => name in options)) as FieldsOf<Options>;
}

/** Strips a prefix from each field name, so that `UpdateDelay` becomes `Delay`. */
export function withoutPrefix(prefix: string, fields: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([key, value]) => [key.slice(prefix.length), value]));
}

/** Returns an option's long name, such as `--user`. */
export function longName({ flags }: FieldOption<unknown>): string {
  return /--[\w-]+/.exec(flags)?.[0] ?? flags;
}

// Option parsers. Commander passes each the argument and the value accumulated so far.

/** Collects the values of a repeatable option. */
export function collect(text: string, previous: readonly string[] = []): string[] {
  return [...previous, text];
}

/** Collects `KEY=VALUE` pairs. A bare `KEY` gets an empty value. */
export function collectKeyValues(text: string, previous?: Readonly<Record<string, string>>) {
  const [key, value = ""] = splitAtEquals(text);
  if (key === "") throw new InvalidArgumentError("Expected KEY=VALUE.");
  return { ...previous, [key]: value };
}

/** Collects `KEY=VALUE`, where the value is required. */
export function collectPairs(text: string, previous?: Readonly<Record<string, string>>) {
  if (!text.includes("=")) throw new InvalidArgumentError("Expected KEY=VALUE.");
  return collectKeyValues(text, previous);
}

/** Collects `--filter KEY=VALUE` options. A key may be repeated. */
export function collectFilters(text: string, previous: Filters = {}): Filters {
  const [key, value] = splitAtEquals(text);
  if (key === "" || value === undefined) {
    throw new InvalidArgumentError("Expected KEY=VALUE, such as name=web or label=tier=front.");
  }
  return { ...previous, [key]: [...(previous[key] ?? []), value] };
}

/** Splits `text` at its first `=`. The second part is undefined if there is none. */
export function splitAtEquals(text: string): readonly [string, string | undefined] {
  const at = text.indexOf("=");
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
}

/**
 * Splits a value such as `name=web,"driver-opt=K=a,b"` as a CSV record (RFC 4180), like Docker. Quoted fields
 * may contain commas, and `""` escapes a quote.
 */
export function csvFields(text: string): string[] {
  const line = `,${text}`;
  const fields = [...line.matchAll(/,(?:"((?:[^"]|"")*)"|([^",]*))/gy)];
  if (fields.map(([field]) => field).join("") !== line)
    throw new InvalidArgumentError(
      'Double quotes must enclose an entire field, as in name=web,"driver-opt=KEY=A,B".',
    );
  return fields.map(([, quoted, plain = ""]) => quoted?.replaceAll('""', '"') ?? plain);
}

/** Parses a non-negative integer. */
export function count(text: string): number {
  const number = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new InvalidArgumentError("Must be a non-negative integer.");
}

export function integer(text: string): number {
  const number = Number(text);
  if (/^[+-]?\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new InvalidArgumentError("Must be an integer.");
}

/** Parses a size such as `64k` or `10m` into bytes. */
export function byteSize(text: string): number {
  const bytes = parseByteSize(text);
  if (bytes !== undefined) return bytes;
  throw new InvalidArgumentError("Expected a size, such as 512m or 2g.");
}

/** A duration option, parsed into seconds. */
export function time(flags: string, help: string): FieldOption<number> {
  return { flags, help, parse: seconds };
}

/** Parses a duration such as `10s` into seconds. */
export function seconds(value: string): number {
  const ms = parseDuration(value);
  if (ms === undefined) throw new InvalidArgumentError("Expected a duration, such as 10s.");
  return ms / 1000;
}
