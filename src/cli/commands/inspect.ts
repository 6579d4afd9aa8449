import { type Command, Option } from "commander";
import type { Task } from "../../api/index.ts";
import { isWeftError, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { ExitError } from "../messages/failures.ts";
import { idText } from "../text/listing.ts";
import { addFormatOption, parseTemplate, renderTemplate } from "../text/template.ts";

/** Lookup function per object type. If a name is ambiguous, the first type listed wins. */
const finders = {
  container: ({ client }, name) => client.container(name),
  network: ({ client }, name) => client.network(name),
  image: ({ client }, name) => client.image(name),
  volume: ({ client }, name) => client.volume(name),
  service: ({ client }, name) => client.service(name),
  node: ({ client }, name) => client.node(name),
  task: findTask,
  secret: ({ client }, name) => client.secret(name),
  config: ({ client }, name) => client.config(name),
} satisfies Record<string, (context: CliContext, name: string) => Promise<unknown>>;

interface InspectOptions {
  readonly format?: string;
  readonly type?: keyof typeof finders;
}

export function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .argument("<name...>", "Names or IDs of containers, networks, images or other objects")
    .addOption(new Option("--type <type>", "Only inspect objects of this type").choices(Object.keys(finders)))
    .action(async (names: readonly string[], { format, type }: InspectOptions) => {
      const find = type === undefined ? findAny : finders[type];
      await printObjects(context, names, format, (name) => find(context, name));
    });
}

/** `weft container inspect` and `weft sandbox inspect`. */
export function containerInspectCommand(command: Command, context: CliContext): void {
  defineInspect(command, context, "container").argument("<container...>", "Names or IDs");
}

/** Adds `--format` and the action that prints objects of one type. The caller declares the names argument. */
export function defineInspect(command: Command, context: CliContext, type: keyof typeof finders): Command {
  return addFormatOption(command).action((names: readonly string[], { format }: InspectOptions) =>
    printObjects(context, names, format, (name) => finders[type](context, name)),
  );
}

async function findAny(context: CliContext, name: string): Promise<unknown> {
  for (const find of Object.values(finders)) {
    try {
      return await find(context, name);
    } catch (error) {
      if (!isWeftError(error)) throw error;
      if (error.code === "NOT_IN_CLUSTER")
        throw new ExitError(1, `no such container, network, image or volume: ${name}`);
      if (error.code === "NOT_A_MANAGER" || error.code === "NO_QUORUM")
        throw new ExitError(
          1,
          `no such container, network, image or volume: ${name}. Looking up services, nodes and tasks requires a manager, but ${error.message}`,
        );
      if (!error.code.endsWith("_NOT_FOUND") && find !== finders.image) throw error; // may be an invalid image name
    }
  }
  throw new ExitError(1, `no such object: ${name}`);
}

/** Finds a task by name or ID. A slot name such as `web.1` resolves to its newest task. */
async function findTask({ client }: CliContext, name: string): Promise<Task> {
  const tasks = await client.clusterTasks();
  const task = tasks.find(({ Id, Name, Service, Slot }) =>
    [Id, idText(Id, false), Name, `${Service}.${Slot}`].includes(name),
  );
  if (task === undefined) throw new WeftError("TASK_NOT_FOUND", `task ${name} not found`);
  return task;
}

/**
 * Looks up each name and prints the results, followed by any errors. Throws ExitError(1) if a lookup failed,
 * or UsageError for an invalid format.
 */
export async function printObjects(
  context: CliContext,
  names: readonly string[],
  format: string | undefined,
  find: (name: string) => Promise<unknown>,
): Promise<void> {
  const render = objectsRenderer(format);
  const objects: unknown[] = [];
  const errors: unknown[] = [];
  for (const name of names) {
    try {
      objects.push(await find(name));
    } catch (error) {
      errors.push(error);
    }
  }
  await context.print(render(objects));
  for (const error of errors) await context.printError(error);
  if (errors.length > 0) throw new ExitError(1);
}

/** Returns a renderer that outputs a JSON array, or applies the `format` template to each object. */
function objectsRenderer(format = ""): (objects: readonly unknown[]) => string {
  if (format === "") return (objects) => `${JSON.stringify(objects, null, 4)}\n`;
  if (format === "json") return (objects) => `${JSON.stringify(objects)}\n`;
  const parts = parseTemplate(format);
  return (objects) => objects.map((object) => `${renderTemplate(parts, object)}\n`).join("");
}
