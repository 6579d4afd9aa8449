import type { Command } from "commander";
import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";
import { addFormatOption, parseTemplate, renderTemplate } from "../text/template.ts";

/** `weft inspect`. If a sandbox and a network have the same name, it prints the sandbox. */
export function inspectCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .argument("<name...>", "Names or IDs of sandboxes or networks")
    .action(async (names: readonly string[], { format }: { readonly format?: string }) => {
      const { client } = context;
      await printObjects(context, names, format, async (name) => {
        try {
          return await client.sandbox(name);
        } catch (error) {
          if (!isWeftError(error, "SANDBOX_NOT_FOUND")) throw error;
        }
        try {
          return await client.network(name);
        } catch (error) {
          if (!isWeftError(error, "NETWORK_NOT_FOUND")) throw error;
          throw new ExitError(1, `no such sandbox or network: ${name}`);
        }
      });
    });
}

/**
 * Prints the objects that `find` returns for the names, and then its errors. Throws ExitError 1 if there was an error,
 * and UsageError for an invalid format.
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

/** Returns a function that prints a JSON array, or each object with the template `format`. */
function objectsRenderer(format = ""): (objects: readonly unknown[]) => string {
  if (format === "") return (objects) => `${JSON.stringify(objects, null, 4)}\n`;
  if (format === "json") return (objects) => `${JSON.stringify(objects)}\n`;
  const parts = parseTemplate(format);
  return (objects) => objects.map((object) => `${renderTemplate(parts, object)}\n`).join("");
}
