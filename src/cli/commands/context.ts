import { resolve } from "node:path";
import type { Command } from "commander";
import { defaultContext, editContexts, type NamedContext, readContexts } from "../contexts/context-file.ts";
import { parseHost } from "../contexts/selected-daemon.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError, UsageError } from "../messages/failures.ts";
import {
  addColumnFilter,
  filteredByColumns,
  type Listing,
  type ListingOptions,
  listingRenderer,
} from "../text/listing.ts";
import { addFormatOption } from "../text/template.ts";
import { printObjects } from "./inspect.ts";

/** `weft context` never contacts a daemon, so a context can be created before weft is installed. */
export function contextCommand(command: Command, context: CliContext): void {
  createCommand(command.command("create"), context);
  updateCommand(command.command("update"), context);
  useCommand(command.command("use"), context);
  listCommand(command.command("ls").alias("list"), context);
  command
    .command("show")
    .description("Print the name of the current context")
    .action(() => context.print(`${context.daemon.contextName}\n`));
  inspectCommand(command.command("inspect"), context);
  removeCommand(command.command("rm").alias("remove"), context);
}

interface CreateOptions {
  readonly host?: string;
  readonly description?: string;
}

const hostOption = ["--host <address>", "ssh://[USER@]HOST[:PORT], or unix://PATH"] as const;

function createCommand(command: Command, context: CliContext): void {
  command
    .description("Create a context")
    .argument("<name>", "Name of the new context")
    .option(...hostOption)
    .option("--description <text>", "Description of the context")
    .addHelpText("after", examples)
    .action(async (Name: string, { host, description: Description = "" }: CreateOptions) => {
      if (!/^[a-z\d][\w.+-]*$/i.test(Name))
        throw new UsageError(
          `invalid name ${JSON.stringify(Name)}: must start with a letter or digit and contain only letters, digits and _.+-`,
        );
      const Host = savedHost(host, context);
      editContexts(context.environment.env, ({ Current, Contexts }) => {
        if (Name === defaultContext || Contexts.some((one) => one.Name === Name))
          throw new ExitError(1, `context "${Name}" already exists`);
        return { Current, Contexts: [...Contexts, { Name, Host, Description }] };
      });
      await context.print(`${Name}\n`);
    });
}

function updateCommand(command: Command, context: CliContext): void {
  command
    .description("Point a context at another host or cluster")
    .argument("<context>", "Context name")
    .option(...hostOption)
    .action(async (name: string, { host }: { readonly host?: string }) => {
      const Host = savedHost(host, context);
      if (context.daemon.find(name).Name === defaultContext)
        throw new ExitError(1, `the ${defaultContext} context cannot be changed`);
      editContexts(context.environment.env, ({ Current, Contexts }) => ({
        Current,
        Contexts: Contexts.map((one) => (one.Name === name ? { ...one, Host, Cluster: undefined } : one)),
      }));
      await context.print(`${name}\n`);
    });
}

/** Validates `--host`, and makes a socket path absolute. */
function savedHost(host: string | undefined, { environment }: CliContext): string {
  if (!host) throw new UsageError("--host is required. Specify an address such as ssh://root@HOST");
  const address = parseHost(host);
  return typeof address === "string" ? `unix://${resolve(environment.cwd(), address)}` : host;
}

const examples = `
Examples:
  weft context create prod --host ssh://root@a.example.org && weft context use prod
  weft context create test --host 'ssh://admin@b.example.org?sudo'      # use sudo on the host`;

function useCommand(command: Command, context: CliContext): void {
  command
    .description("Set the current context")
    .argument("<context>", `Context name, or "${defaultContext}" for this host`)
    .action(async (name: string) => {
      const { env } = context.environment;
      editContexts(env, ({ Contexts }) => ({ Current: context.daemon.find(name).Name, Contexts }));
      await context.print(`${name}\n`);
      const variable = ["WEFT_HOST", "WEFT_CONTEXT"].find((one) => env[one]);
      // WEFT_HOST selects the default context and sets its address.
      const selected = variable === "WEFT_CONTEXT" ? env.WEFT_CONTEXT : defaultContext;
      if (variable !== undefined && selected !== name)
        await context.printWarnings([
          `${variable} overrides the current context. Unset it to use this context`,
        ]);
    });
}

const listing: Listing<NamedContext & { readonly Current: boolean }> = {
  columns: [
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Current", header: "CURRENT", value: ({ Current }) => String(Current) },
    { name: "Host", header: "HOST", value: ({ Host }) => Host },
    { name: "Description", header: "DESCRIPTION", value: ({ Description }) => Description },
  ],
  shown: ["Name", "Current", "Host", "Description"],
  id: ({ Name }) => Name,
};

function listCommand(command: Command, context: CliContext): void {
  addFormatOption(addColumnFilter(command, listing))
    .description("List contexts")
    .option("-q, --quiet", "Print only the names")
    .action(async (options: ListingOptions) => {
      const render = listingRenderer(listing, options);
      const { daemon, environment } = context;
      const all = [daemon.defaultContext, ...readContexts(environment.env).Contexts];
      const rows = all.map((one) => ({ ...one, Current: one.Name === daemon.contextName }));
      await context.print(render(await filteredByColumns(listing, rows, options), 0));
    });
}

function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .description("Show context details as JSON")
    .argument("[context...]", "Names (default: the current context)")
    .action((names: readonly string[], { format }: { readonly format?: string }) => {
      const { daemon } = context;
      const wanted = names.length > 0 ? names : [daemon.contextName];
      return printObjects(context, wanted, format, async (name) => daemon.find(name));
    });
}

function removeCommand(command: Command, context: CliContext): void {
  command
    .description("Remove contexts (does not affect their hosts)")
    .argument("<context...>", "Names")
    .option("-f, --force", "Remove a context even if it is in use")
    .action((names: readonly string[], { force = false }: { readonly force?: boolean }) =>
      context.changeEach(names, async (name) => {
        const { env } = context.environment;
        if (context.daemon.find(name).Name === defaultContext)
          throw new ExitError(1, `the ${defaultContext} context cannot be removed`);
        if ((name === readContexts(env).Current || name === context.daemon.contextName) && !force)
          throw new ExitError(
            1,
            `context "${name}" is in use. Switch to another context first, or use --force`,
          );
        editContexts(env, ({ Current, Contexts }) => ({
          Current: name === Current ? defaultContext : Current,
          Contexts: Contexts.filter(({ Name }) => Name !== name),
        }));
      }),
    );
}
