import type { Command } from "commander";
import type { Finding } from "../../api/index.ts";
import { isWeftError } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { ExitError } from "../failures.ts";
import { type Listing, listingRenderer } from "../text/listing.ts";
import { printable } from "../text/printable.ts";
import { addFormatOption } from "../text/template.ts";

const listing: Listing<Finding> = {
  columns: [
    { name: "Check", header: "CHECK", value: ({ Check }) => Check },
    { name: "Level", header: "LEVEL", value: ({ Level }) => Level },
    { name: "Found", header: "FOUND", value: ({ Found }) => Found },
    { name: "Advice", header: "ADVICE", value: ({ Advice }) => Advice },
  ],
  shown: ["Check", "Level", "Found"],
};

/** Returns a line for each finding with advice. In the table, the advice would make all lines too long for a terminal. */
function adviceText(findings: readonly Finding[]): string {
  const lines = findings
    .filter(({ Advice }) => Advice !== "")
    .map(({ Check, Advice }) => `${printable(`${Check}: ${Advice}`)}\n`);
  return lines.length === 0 ? "" : `\nWhat to do:\n${lines.join("")}`;
}

/** `weft doctor`. */
export function doctorCommand(command: Command, context: CliContext): void {
  addFormatOption(command)
    .addHelpText("after", "\nThe exit status is 1 if there is a problem. The command works without a daemon.")
    .action(async (options: { readonly format?: string }) => {
      const render = listingRenderer(listing, options);
      const findings = await findingsOf(context);
      await context.print(render(findings, 0));
      if (options.format === undefined) await context.print(adviceText(findings));
      if (findings.some(({ Level }) => Level === "problem")) throw new ExitError(1);
    });
}

/** Asks the daemon. Examines the host itself if no daemon answers, because the host may be why it does not start. */
async function findingsOf(context: CliContext): Promise<readonly Finding[]> {
  try {
    return await context.client.doctor();
  } catch (error) {
    if (!isWeftError(error, "DAEMON_UNREACHABLE")) throw error;
    const { examineHost } = await import("../../daemon/index.ts");
    return examineHost(context.socketPath);
  }
}
