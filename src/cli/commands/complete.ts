import type { Command, Option } from "commander";
import { WeftClient } from "../../api/client/index.ts";
import { defaultContext, readContexts } from "../contexts/context-file.ts";
import type { CliContext } from "../framework/context.ts";
import { optionOf } from "../framework/weft-command.ts";

/** Daemon timeout for completions. Kept short because the user is waiting at the prompt. */
const namesTimeoutMs = 1000;

/** Builds the root `weft` command and its subcommands. */
type CreateProgram = (context: CliContext) => Command;

/** `weft __complete -- WORDS… CURRENT`, called by the shell completion scripts. */
export function completeCommand(command: Command, context: CliContext, createProgram: CreateProgram): void {
  command.argument("[words...]").action(async (words: readonly string[]) => {
    const { candidates, shellWords } = await complete(words, context, createProgram);
    const lines = candidates.map(({ value, description }) =>
      description ? `${value}\t${description}` : value,
    );
    await context.print([...lines, `:${shellWords}`, ""].join("\n"));
  });
}

async function complete(
  words: readonly string[],
  context: CliContext,
  createProgram: CreateProgram,
): Promise<Completion> {
  const current = words.at(-1) ?? "";
  const before = words.slice(0, -1).filter((word, at) => word !== "help" || at !== 0);
  const { daemon } = context;
  const program = createProgram(context);
  // Only read global options before the subcommand: `stack deploy -c` and `context create --host` reuse these
  // flags.
  const commandNames = program.commands.map((command) => command.name());
  const end = before.findIndex((word) => commandNames.includes(word));
  const globalOptions = end < 0 ? before : before.slice(0, end);
  daemon.host = valueIn(globalOptions, "-H", "--host") ?? daemon.host;
  daemon.context = valueIn(globalOptions, "-c", "--context") ?? daemon.context;
  daemon.isBatch = true;
  const position = positionAfter(program, before);
  if (position.command.name() !== "plan") return completionAt(position, current, context);
  // `weft plan` takes a nested weft command line.
  const planned = words.slice(words.indexOf("plan") + 1);
  if (planned.length > 1 && !planned[0]?.startsWith("-")) return complete(planned, context, createProgram);
  return completionAt(current.startsWith("-") ? position : positionAfter(program, []), current, context);
}

/** Returns an option's value from the words typed so far. */
function valueIn(words: readonly string[], short: string, long: string): string | undefined {
  const at = words.findIndex((word) => word === short || word === long);
  const assigned = words.find((word) => word.startsWith(`${long}=`))?.slice(long.length + 1);
  return at < 0 ? assigned : words[at + 1];
}

/** Lists the names of the daemon's objects, keyed by their placeholder in the help text. */
const nameLists: Readonly<Record<string, (client: WeftClient) => Promise<readonly string[]>>> = {
  network: async (client) => (await client.networks()).map(({ Name }) => Name),
  node: async (client) => (await client.nodes()).map(({ Hostname }) => Hostname),
  container: async (client) => (await client.containers({ all: true })).map(({ Name }) => Name),
  image: async (client) => (await client.images()).flatMap(({ RepoTags }) => RepoTags),
  volume: async (client) => (await client.volumes()).map(({ Name }) => Name),
};

/** Returns the values to offer for a placeholder. Object names are omitted if the daemon is unreachable. */
async function namesOf(kind: string, context: CliContext): Promise<readonly string[]> {
  const { env, timeout } = context.environment;
  if (kind === "context") return [defaultContext, ...readContexts(env).Contexts.map(({ Name }) => Name)];
  const list = nameLists[kind];
  if (list === undefined) return knownValues[kind] ?? [];
  try {
    const names = await list(new WeftClient({ ...context.clientOptions, signal: timeout(namesTimeoutMs) }));
    // bash inserts completions unquoted, and these names may come from an untrusted host.
    return names.filter((name) => /^\w[\w.:/@+-]*$/.test(name));
  } catch {
    return []; // An error message would garble the user's command line.
  }
}

/** Which of the shell's built-in completions to add to the candidates. */
type ShellDirective = "none" | "files" | "folders" | "commands";

interface Candidate {
  readonly value: string;
  readonly description?: string;
}

interface Completion {
  readonly candidates: readonly Candidate[];
  readonly shellWords: ShellDirective;
}

/** Parser state at the word being completed. */
interface Position {
  readonly command: Command;
  /** Number of operands before the cursor. */
  readonly operands: number;
  /** The option whose value is being completed. */
  readonly option: Option | undefined;
  /** False after `--` and within a nested command's arguments. */
  readonly optionsAllowed: boolean;
  /** Whether the first operand is an image. True if --rootfs is supported but was not passed. */
  readonly takesImage: boolean;
}

/** Parses the words before the cursor. */
function positionAfter(program: Command, words: readonly string[]): Position {
  let command = program;
  let operands = 0;
  let option: Option | undefined;
  let optionsAllowed = true;
  for (const word of words) {
    if (option !== undefined) {
      option = undefined;
    } else if (optionsAllowed && word === "--") {
      optionsAllowed = false;
    } else if (optionsAllowed && word.startsWith("-")) {
      const given = optionOf(command, word);
      option = given.takesNext ? given.option : undefined;
    } else {
      const subcommand = command.commands.find((sub) => sub.name() === word || sub.aliases().includes(word));
      if (subcommand !== undefined) command = subcommand;
      else operands++;
      // For run, exec and plan, options after the first operand belong to the nested command.
      const runsCommand = command.registeredArguments.some((argument) => argument.name() === "command");
      if (operands > 0 && runsCommand) optionsAllowed = false;
    }
  }
  const takesImage =
    command.options.some(({ long }) => long === "--rootfs") &&
    command.registeredArguments[0]?.name() === "command" &&
    !words.some((word) => word.startsWith("--rootfs"));
  return { command, operands, option, optionsAllowed, takesImage };
}

/** Returns the candidates at `position` that start with `current`, the partially typed word. */
async function completionAt(position: Position, current: string, context: CliContext): Promise<Completion> {
  const { command, operands, option, optionsAllowed } = position;
  if (option !== undefined) return optionValue(option, current, "", context);
  const [, prefix, value = ""] = /^(--[^=]+=)(.*)$/s.exec(current) ?? [];
  if (prefix !== undefined && optionsAllowed) {
    const assigned = command.options.find(({ long }) => `${long}=` === prefix);
    return assigned?.required ? optionValue(assigned, value, prefix, context) : nothing;
  }
  if (current.startsWith("-") && optionsAllowed) return byPrefix(optionsOf(command), current);
  if (command.commands.length > 0) return operands > 0 ? nothing : byPrefix(commandsOf(command), current);

  if (position.takesImage && operands === 0) return valuesOf("image", current, "", context);
  const known = command.registeredArguments;
  const argument = known[operands] ?? known.findLast(({ variadic }) => variadic);
  if (argument === undefined) return nothing;
  if (argument.argChoices !== undefined) return byPrefix(argument.argChoices.map(candidate), current);
  // Arguments to the nested command are often files.
  const kind = argument.name() === "command" && operands >= known.length ? "file" : argument.name();
  if (kind === "node" && command.parent?.name() === "lab") return nothing; // only cluster node names can be looked up
  return valuesOf(kind, current, "", context);
}

const nothing: Completion = { candidates: [], shellWords: "none" };

function candidate(value: string): Candidate {
  return { value };
}

/** Keeps the candidates that start with `current` and prepends `prefix`, such as `--network=`. */
function byPrefix(candidates: readonly Candidate[], current: string, prefix = ""): Completion {
  const matching = candidates.filter(({ value }) => value.startsWith(current));
  return { candidates: matching.map((one) => ({ ...one, value: prefix + one.value })), shellWords: "none" };
}

function optionsOf(command: Command): Candidate[] {
  const options = command.createHelp().visibleOptions(command);
  return options.map(({ long, short, description }) => ({ value: long ?? short ?? "", description }));
}

function commandsOf(command: Command): Candidate[] {
  const commands = command.createHelp().visibleCommands(command);
  return commands.map((sub) => ({ value: sub.name(), description: sub.description() }));
}

async function optionValue(
  option: Option,
  current: string,
  prefix: string,
  context: CliContext,
): Promise<Completion> {
  if (option.argChoices !== undefined) return byPrefix(option.argChoices.map(candidate), current, prefix);
  return valuesOf(/<([^>.]+)/.exec(option.flags)?.[1] ?? "", current, prefix, context);
}

/** Completes a value based on its placeholder in the help text, such as `<network>` or `<file>`. */
async function valuesOf(
  kind: string,
  current: string,
  prefix: string,
  context: CliContext,
): Promise<Completion> {
  const shellWords = directiveByKind[kind];
  if (shellWords !== undefined) return { candidates: [], shellWords };
  const names =
    kind === "network" && current.startsWith("container:")
      ? (await namesOf("container", context)).map((name) => `container:${name}`)
      : await namesOf(kind, context);
  return byPrefix(names.map(candidate), current, prefix);
}

const knownValues: Readonly<Record<string, readonly string[]>> = {
  availability: ["active", "pause", "drain"],
  driver: ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"],
  policy: ["no", "on-failure", "always", "unless-stopped"],
  format: ["json", "table"],
  signal: ["SIGHUP", "SIGINT", "SIGKILL", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2"],
};

const directiveByKind: Readonly<Record<string, ShellDirective>> = {
  file: "files",
  path: "files",
  socket: "files",
  dir: "folders",
  command: "commands",
};
