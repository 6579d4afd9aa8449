import type { Command, Option } from "commander";
import { WeftClient } from "../../api/client/index.ts";
import type { CliContext } from "../context.ts";
import { defaultContext, readContexts } from "../contexts/context-file.ts";
import { optionOf } from "../weft-command.ts";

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
  const names = namesFrom(context);
  const position = positionAfter(program, before);
  if (position.command.name() !== "plan") return completionAt(position, current, names);
  // `weft plan` takes a nested weft command line.
  const planned = words.slice(words.indexOf("plan") + 1);
  if (planned.length > 1 && !planned[0]?.startsWith("-")) return complete(planned, context, createProgram);
  return completionAt(current.startsWith("-") ? position : positionAfter(program, []), current, names);
}

/** Returns an option's value from the words typed so far. */
function valueIn(words: readonly string[], short: string, long: string): string | undefined {
  const at = words.findIndex((word) => word === short || word === long);
  const assigned = words.find((word) => word.startsWith(`${long}=`))?.slice(long.length + 1);
  return at < 0 ? assigned : words[at + 1];
}

function namesFrom(context: CliContext): NameSource {
  const namesOf = async (
    list: (client: WeftClient) => Promise<readonly { readonly Name: string }[]>,
  ): Promise<readonly string[]> => {
    try {
      const objects = await list(
        new WeftClient({ ...context.clientOptions, signal: context.environment.timeout(namesTimeoutMs) }),
      );
      // bash inserts completions unquoted, and these names may come from an untrusted host.
      return objects.map(({ Name }) => Name).filter((name) => /^\w[\w.:/@+-]*$/.test(name));
    } catch {
      return []; // An error message would garble the user's command line.
    }
  };
  return {
    networks: () => namesOf((client) => client.networks()),
    nodes: () =>
      namesOf(async (client) => (await client.nodes()).map(({ Hostname }) => ({ Name: Hostname }))),
    containers: () => namesOf((client) => client.containers({ all: true })),
    images: () =>
      namesOf(async (client) =>
        (await client.images()).flatMap(({ RepoTags }) => RepoTags.map((Name) => ({ Name }))),
      ),
    volumes: () => namesOf((client) => client.volumes()),
    contexts: () => [
      defaultContext,
      ...readContexts(context.environment.env).Contexts.map(({ Name }) => Name),
    ],
  };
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

/** Fetches object names to complete. Returns empty lists if the daemon is unreachable. */
interface NameSource {
  readonly networks: () => Promise<readonly string[]>;
  readonly nodes: () => Promise<readonly string[]>;
  readonly containers: () => Promise<readonly string[]>;
  readonly images: () => Promise<readonly string[]>;
  readonly volumes: () => Promise<readonly string[]>;
  readonly contexts: () => readonly string[];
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
async function completionAt(position: Position, current: string, names: NameSource): Promise<Completion> {
  const { command, operands, option, optionsAllowed } = position;
  if (option !== undefined) return optionValue(option, current, "", names);
  const [, prefix, value = ""] = /^(--[^=]+=)(.*)$/s.exec(current) ?? [];
  if (prefix !== undefined && optionsAllowed) {
    const assigned = command.options.find(({ long }) => `${long}=` === prefix);
    return assigned?.required ? optionValue(assigned, value, prefix, names) : nothing;
  }
  if (current.startsWith("-") && optionsAllowed) return byPrefix(optionsOf(command), current);
  if (command.commands.length > 0) return operands > 0 ? nothing : byPrefix(commandsOf(command), current);

  if (position.takesImage && operands === 0) return valuesOf("image", current, "", names);
  const known = command.registeredArguments;
  const argument = known[operands] ?? known.findLast(({ variadic }) => variadic);
  if (argument === undefined) return nothing;
  if (argument.argChoices !== undefined) return byPrefix(argument.argChoices.map(candidate), current);
  // Arguments to the nested command are often files.
  const kind = argument.name() === "command" && operands >= known.length ? "file" : argument.name();
  if (kind === "node" && command.parent?.name() === "lab") return nothing; // only cluster node names can be looked up
  return valuesOf(kind, current, "", names);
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
  names: NameSource,
): Promise<Completion> {
  if (option.argChoices !== undefined) return byPrefix(option.argChoices.map(candidate), current, prefix);
  return valuesOf(/<([^>.]+)/.exec(option.flags)?.[1] ?? "", current, prefix, names);
}

/** Completes a value based on its placeholder in the help text, such as `<network>` or `<file>`. */
async function valuesOf(
  kind: string,
  current: string,
  prefix: string,
  names: NameSource,
): Promise<Completion> {
  if (kind === "network" && current.startsWith("container:")) {
    const containers = await names.containers();
    return byPrefix(
      containers.map((name) => candidate(`container:${name}`)),
      current,
      prefix,
    );
  }
  if (kind === "network") return byPrefix((await names.networks()).map(candidate), current, prefix);
  if (kind === "node") return byPrefix((await names.nodes()).map(candidate), current, prefix);
  if (kind === "container") return byPrefix((await names.containers()).map(candidate), current, prefix);
  if (kind === "image") return byPrefix((await names.images()).map(candidate), current, prefix);
  if (kind === "volume") return byPrefix((await names.volumes()).map(candidate), current, prefix);
  if (kind === "context") return byPrefix(names.contexts().map(candidate), current, prefix);
  const known = knownValues[kind];
  if (known !== undefined) return byPrefix(known.map(candidate), current, prefix);
  return { candidates: [], shellWords: directiveByKind[kind] ?? "none" };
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
