import { Command, InvalidArgumentError, Option } from "commander";
import type { Filters } from "../api/index.ts";
import { parseByteSize, parseDuration } from "../core/index.ts";
import type { CliEnvironment } from "./context.ts";
import { UsageError } from "./failures.ts";
import { adviceFor } from "./lacking-words.ts";

/**
 * A command that also takes switches in Docker's form (`--internal=false`, `--rm=true`), and that reports a wrong command
 * line as UsageError.
 */
export class WeftCommand extends Command {
  #endsAtOperand = false;
  #hasOptionsAfterName = false;

  override createCommand(name?: string): WeftCommand {
    return new WeftCommand(name);
  }

  /** Commander calls this method for every error in the command line. */
  override error(message: string): never {
    const line = message
      .replace(/^error: /, "")
      .replaceAll(/\s*\n\s*/g, " ")
      .replace(/\.$/, "");
    const [, kind, word = ""] = /^unknown (command|option) '([^'=]+)/.exec(line) ?? [];
    const advice = adviceFor(commandPath(this), word);
    if (advice !== undefined) throw new UsageError(`unknown ${kind} '${word}': ${advice}`);
    throw new UsageError(`${line}; see \`${commandPath(this)} --help\``);
  }

  override passThroughOptions(passThrough = true): this {
    this.#endsAtOperand = passThrough;
    return super.passThroughOptions(passThrough);
  }

  /** Like {@link passThroughOptions}, but the first operand is a name, which options may follow. They end at the second operand. */
  passThroughAfterName(): this {
    this.#hasOptionsAfterName = true;
    return this.passThroughOptions();
  }

  override parseOptions(argv: string[]): ReturnType<Command["parseOptions"]> {
    const parsed = super.parseOptions(this.#withoutSwitchValues(argv));
    const [name, ...rest] = parsed.operands;
    if (!this.#hasOptionsAfterName || name === undefined) return parsed;
    const { operands, unknown } = super.parseOptions(this.#withoutSwitchValues(rest));
    return { operands: [name, ...operands], unknown };
  }

  /** Replaces `--flag=true` by `--flag`, and `--flag=false` by `--no-flag` if that option exists, or by nothing. */
  #withoutSwitchValues(argv: readonly string[]): string[] {
    const endsAtOperand = this.#endsAtOperand || this.commands.length > 0;
    const result: string[] = [];
    for (let at = 0; at < argv.length; at++) {
      const word = argv[at] ?? "";
      if (word === "--" || (endsAtOperand && !word.startsWith("-"))) return [...result, ...argv.slice(at)];
      const { option, takesNext } = optionOf(this, word);
      const equals = word.indexOf("=");
      if (option !== undefined && !option.required && !option.optional && equals > 0)
        result.push(...this.#switchWords(option, word.slice(0, equals), word.slice(equals + 1)));
      else result.push(word);
      if (takesNext) result.push(...argv.slice(++at, at + 1));
    }
    return result;
  }

  #switchWords(option: Option, name: string, value: string): string[] {
    if (["true", "1", "t"].includes(value.toLowerCase())) return [name];
    // Commander refuses the word as an unknown option.
    if (!["false", "0", "f"].includes(value.toLowerCase())) return [`${name}=${value}`];
    const negative = `--no-${option.name()}`;
    return this.options.some(({ long }) => long === negative) ? [negative] : [];
  }
}

/**
 * Finds the option in a word of the command line, or the last option if the word combines short ones, such as `-it`.
 * `takesNext` is true if the next word is the option's value.
 */
export function optionOf(
  { options }: Command,
  word: string,
): { readonly option: Option | undefined; readonly takesNext: boolean } {
  if (!word.startsWith("-")) return { option: undefined, takesNext: false };
  if (word.startsWith("--")) {
    const name = word.split("=", 1)[0];
    const option = options.find(({ long }) => long === name);
    return { option, takesNext: option?.required === true && word === name };
  }
  let option: Option | undefined;
  for (let at = 1; at < word.length && word[at] !== "="; at++) {
    option = options.find(({ short }) => short === `-${word[at]}`);
    if (option === undefined || option.required)
      return { option, takesNext: option?.required === true && at === word.length - 1 };
  }
  return { option, takesNext: false };
}

/** Returns the words that select a command: `weft network create`. */
export function commandPath(command: Command): string {
  return command.parent === null ? command.name() : `${commandPath(command.parent)} ${command.name()}`;
}

const plannable = new WeakSet<Command>();

/** Allows `weft plan` to run a command. The command must send all its changes to CliContext.client. */
export function markPlannable(command: Command): Command {
  plannable.add(command);
  return command;
}

/** Returns true if {@link markPlannable} was called for the command. */
export function isPlannable(command: Command): boolean {
  return plannable.has(command);
}

/** A command-line option that sets a field of an API request. `Value` is the field's type. */
export interface FieldOption<Value> {
  /** The option's names and its value, as commander writes them: `-u, --user <user>`. */
  readonly flags: string;
  readonly help: string;
  readonly isHidden?: boolean;
  /** Reads the option's text. `former` is the value from the option's earlier uses. A switch has no text. Without this function it sets true, or false as `--no-NAME`. */
  parse?(text: string, former: Value | undefined, environment: CliEnvironment): Value;
}

/** A table with one or more options for each field of `Fields`. The compiler reports a field that has no option. */
export type OptionsFor<Fields> = {
  readonly [Name in keyof Fields]-?:
    | FieldOption<NonNullable<Fields[Name]>>
    | readonly FieldOption<NonNullable<Fields[Name]>>[];
};

/** The values of the options in a table. A field is missing if the user did not give its option. */
export type FieldsOf<Options> = {
  readonly [Name in keyof Options]?: Options[Name] extends
    | FieldOption<infer Value>
    | readonly FieldOption<infer Value>[]
    ? Value
    : never;
};

/** Any table of options. The keys are names of fields. */
export type OptionTable = Readonly<Record<string, FieldOption<unknown> | readonly FieldOption<unknown>[]>>;

/** An option without a value. */
export function flag(flags: string, help: string): FieldOption<boolean> {
  return { flags, help };
}

/** An option with a text as its value. */
export function text(flags: string, help: string): FieldOption<string> {
  return { flags, help, parse: (value) => value };
}

/** An option that may be repeated. */
export function list(flags: string, help: string): FieldOption<string[]> {
  return { flags, help, parse: collect };
}

/** An option that may be repeated. `read` reads each of its texts. */
export function listOf<Item>(
  flags: string,
  help: string,
  read: (text: string, environment: CliEnvironment) => Item,
): FieldOption<Item[]> {
  return {
    flags,
    help,
    parse: (value, former = [], environment) => [...former, read(value, environment)],
  };
}

/** An option `KEY=VALUE` that may be repeated. */
export function words(flags: string, help: string): FieldOption<Record<string, string>> {
  return { flags, help, parse: collectWords };
}

/** Another name for an option. The help does not list it. */
export function hidden<Value>(option: FieldOption<Value>): FieldOption<Value> {
  return { ...option, isHidden: true };
}

/** Returns an option under the name that it has in Docker, such as `--env-add`. The help does not list it. */
export function renamed<Value>(name: string, option: FieldOption<Value>): FieldOption<Value> {
  return hidden({ ...option, flags: option.flags.replace(/^.*--[\w-]+/, name) });
}

/** Adds the options of a table to `command`, under `heading` in its help. */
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
        option.argParser((value, former) => parse(value, former, environment));
        option.negate = false; // commander would give the field of `--no-NAME` the default true
      }
      // Commander stores the value under this name. Options for the same field share one value.
      option.attributeName = () => field;
      command.addOption(option);
    }
  }
  return command;
}

/** Returns the fields that the user gave by the options of a table. `given` may hold values of other options too. */
export function givenFields<Options extends object>(
  options: Options,
  given: FieldsOf<Options>,
): FieldsOf<Options> {
  // Only keys are left out, so the remaining entries keep their types.
  return Object.fromEntries(Object.entries(given).filter(([name]) => name in options)) as FieldsOf<Options>;
}

/** Returns the long name of an option: `--user`. */
export function longName({ flags }: FieldOption<unknown>): string {
  return /--[\w-]+/.exec(flags)?.[0] ?? flags;
}

// Commander calls these functions with an option's text and with the value from the option's earlier uses.

/** Collects the values of an option that may be repeated. */
export function collect(text: string, former: readonly string[] = []): string[] {
  return [...former, text];
}

/** Collects `KEY=VALUE`. `KEY` alone has an empty value. */
export function collectWords(text: string, former?: Readonly<Record<string, string>>) {
  const [key, value = ""] = splitAtEquals(text);
  if (key === "") throw new InvalidArgumentError("It should be KEY=VALUE.");
  return { ...former, [key]: value };
}

/** Collects `KEY=VALUE`, where the value is required. */
export function collectPairs(text: string, former?: Readonly<Record<string, string>>) {
  if (!text.includes("=")) throw new InvalidArgumentError("It should be KEY=VALUE.");
  return collectWords(text, former);
}

/** Collects the `KEY=VALUE` of a list's filters. A key may have several values. */
export function collectFilters(text: string, former: Filters = {}): Filters {
  const [key, value] = splitAtEquals(text);
  if (key === "" || value === undefined) {
    throw new InvalidArgumentError("It should be KEY=VALUE, such as name=web or label=tier=front.");
  }
  return { ...former, [key]: [...(former[key] ?? []), value] };
}

/** Splits `text` at its first `=`. The second part is undefined if there is none. */
export function splitAtEquals(text: string): readonly [string, string | undefined] {
  const at = text.indexOf("=");
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
}

/**
 * Splits a value such as `name=web,"driver-opt=K=a,b"` at its commas. As with Docker, it is a line of CSV (RFC 4180):
 * double quotes around a field protect its commas, and `""` stands for a quote in it.
 */
export function csvFields(text: string): string[] {
  const line = `,${text}`;
  const fields = [...line.matchAll(/,(?:"((?:[^"]|"")*)"|([^",]*))/gy)];
  if (fields.map(([field]) => field).join("") !== line)
    throw new InvalidArgumentError(
      'Double quotes should enclose a whole field, such as name=web,"driver-opt=KEY=A,B".',
    );
  return fields.map(([, quoted, plain = ""]) => quoted?.replaceAll('""', '"') ?? plain);
}

/** Reads a whole number that is not negative. */
export function count(text: string): number {
  const number = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new InvalidArgumentError("It should be a whole number, 0 or more.");
}

/** Reads a whole number. */
export function integer(text: string): number {
  const number = Number(text);
  if (/^[+-]?\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new InvalidArgumentError("It should be a whole number.");
}

/** Reads a size such as `64k` or `10m`. Returns bytes. */
export function byteSize(text: string): number {
  const bytes = parseByteSize(text);
  if (bytes !== undefined) return bytes;
  throw new InvalidArgumentError("It should be a size, such as 512m or 2g.");
}

/** An option with a duration as its value. The field has seconds. */
export function time(flags: string, help: string): FieldOption<number> {
  return { flags, help, parse: seconds };
}

/** Reads a duration such as `10s`. Returns seconds. */
export function seconds(value: string): number {
  const ms = parseDuration(value);
  if (ms === undefined) throw new InvalidArgumentError("It should be a duration, such as 10s.");
  return ms / 1000;
}
