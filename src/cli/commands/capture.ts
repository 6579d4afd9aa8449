import { promises as files } from "node:fs"; // lazily loaded, unlike node:fs/promises
import type { FileHandle } from "node:fs/promises";
import { resolve } from "node:path";
import { type Command, InvalidArgumentError } from "commander";
import { withContainerOrTask } from "../foreground/resolve-task.ts";
import type { CliContext } from "../framework/context.ts";
import { UsageError } from "../messages/failures.ts";

const help = `
Captures packets in pcapng format until you press Ctrl-C or the container stops.

Examples:
  weft capture web --port 80 | tcpdump -n -r -
  weft capture web -w web.pcapng
  ssh HOST weft capture web | wireshark -k -i -`;

export function captureCommand(command: Command, context: CliContext): void {
  command
    .argument("<container>", "Container on this host (any engine)")
    .option("-w, --write <file>", "Write to this file (default: standard output)")
    .option("--port <port>", "Only capture packets to or from this port", parsePort)
    .addHelpText("after", help)
    .action(
      async (name: string, { write = "-", port }: { readonly write?: string; readonly port?: number }) => {
        const { terminals, cwd } = context.environment;
        if (write === "-" && terminals().stdout)
          throw new UsageError(
            "cannot write binary capture data to a terminal. Use -w FILE, or pipe to tcpdump -n -r -",
          );
        await withContainerOrTask(context, name, async (container) => {
          const drops = new DropDetector();
          let file: FileHandle | undefined;
          try {
            for await (const chunk of context.client.capture(container, { port })) {
              // Open the file lazily, so that a mistyped container name doesn't truncate it. Only the owner
              // may read the file, because packets may contain passwords.
              if (write !== "-") file ??= await openPrivate(resolve(cwd(), write));
              await (file === undefined ? context.print(chunk) : file.appendFile(chunk));
              if (drops.hasFirstDrop(chunk))
                await context.printWarnings([
                  "the capture cannot keep up and is missing packets. Use --port to capture less traffic",
                ]);
            }
          } finally {
            await file?.close();
          }
        });
      },
    );
}

/** Opens a file for writing. If it is a regular file owned by this user, sets its mode to 0600. */
async function openPrivate(path: string): Promise<FileHandle> {
  const file = await files.open(path, "w", 0o600);
  const stats = await file.stat();
  if (stats.isFile() && stats.uid === process.getuid?.()) await file.chmod(0o600);
  return file;
}

function parsePort(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new InvalidArgumentError("Must be a port from 1 to 65535.");
}

/** Detects the first pcapng statistics block, which the daemon emits when the kernel drops packets. */
class DropDetector {
  #unread = Buffer.alloc(0);
  #isFound = false;

  hasFirstDrop(chunk: Uint8Array): boolean {
    if (this.#isFound) return false;
    this.#unread = Buffer.concat([this.#unread, chunk]);
    // Each block starts with a 32-bit type and a 32-bit length.
    while (this.#unread.length >= 8 && this.#unread.length >= this.#unread.readUInt32LE(4)) {
      this.#isFound ||= this.#unread.readUInt32LE(0) === statisticsBlock;
      this.#unread = this.#unread.subarray(Math.max(8, this.#unread.readUInt32LE(4)));
    }
    return this.#isFound;
  }
}

const statisticsBlock = 5;
