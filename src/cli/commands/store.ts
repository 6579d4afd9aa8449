import { createWriteStream, openSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { type Command, Option } from "commander";
import type { Bytes } from "../../api/client/index.ts";
import { renameDurably } from "../../core/index.ts";
import {
  addDecryptionOptions,
  addEncryptionOptions,
  decryptBackup,
  encryptBackup,
  type KeyOptions,
} from "../backup/encryption.ts";
import type { CliContext } from "../framework/context.ts";
import { markLocalOnly } from "../framework/local-only.ts";
import { fieldLines } from "../messages/printable.ts";
import { addDirOptions, type DirOptions, dirsOf } from "../options/daemon-options.ts";

export function storeCommand(command: Command, context: CliContext): void {
  backupCommand(command.command("backup").description("Back up the running daemon's store"), context, () =>
    context.client.backup(),
  );
  restoreCommand(command.command("restore"), context);
  checkCommand(command.command("check"), context);
}

/** Defines a command that encrypts the backup from `read` and writes it to a file. */
export function backupCommand(
  command: Command,
  context: CliContext,
  read: () => AsyncIterable<Uint8Array>,
): void {
  addEncryptionOptions(command)
    .argument("<file>", "Output file (overwritten if it exists), or - for stdout")
    .action(async (file: string, options: KeyOptions) => {
      const chunks = await encryptBackup(context, read(), options);
      if (file === "-") for await (const chunk of chunks) await context.print(chunk);
      else await replaceFile(resolve(context.environment.cwd(), file), chunks);
    });
}

/**
 * Atomically and durably replaces a file with `chunks`, using mode 0600. A failed or interrupted write keeps the
 * old file and leaves no other.
 */
export async function replaceFile(path: string, chunks: Bytes): Promise<void> {
  const partial = `${path}.part-${process.pid}`;
  using cleanup = new DisposableStack();
  const onSignal = (signal: NodeJS.Signals) => {
    cleanup.dispose();
    process.kill(process.pid, signal); // without a listener, it terminates the process
  };
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
    process.on(signal, onSignal);
    cleanup.defer(() => process.off(signal, onSignal));
  }
  const fd = openSync(partial, "wx", 0o600);
  cleanup.defer(() => rmSync(partial, { force: true }));
  await pipeline(chunks, createWriteStream(partial, { fd }));
  renameDurably(partial, path);
}

function restoreCommand(command: Command, context: CliContext): void {
  addDecryptionOptions(addDirOptions(markLocalOnly(command, context)))
    .description("Restore a stopped daemon's store from a backup")
    .argument("<file>", "File created by `weft store backup`")
    .action(async (file: string, options: DirOptions & KeyOptions) => {
      const { restoreStore } = await import("../../daemon/index.ts");
      await restoreStore(dirsOf(options, context), await decryptBackup(context, file, options));
    });
}

function checkCommand(command: Command, context: CliContext): void {
  addDirOptions(markLocalOnly(command, context))
    .description("Check that the store is intact and that this version can open it")
    .addOption(new Option("-f, --format <format>", "Output format").choices(["json"]))
    .action(async (options: DirOptions & { readonly format?: string }) => {
      const { checkStore } = await import("../../daemon/index.ts");
      const report = await checkStore(dirsOf(options, context));
      const text = options.format === "json" ? `${JSON.stringify(report)}\n` : fieldLines("Store", report);
      await context.print(text);
    });
}
