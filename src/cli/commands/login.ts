import { text } from "node:stream/consumers";
import type { Command } from "commander";
import {
  findLogin,
  getFromHelper,
  helperOf,
  hub,
  registryOf,
  removeLogin,
  runHelper,
  saveLogin,
} from "../../containers/images/registry/index.ts";
import type { CliContext } from "../framework/context.ts";
import { UsageError } from "../messages/failures.ts";

interface LoginOptions {
  readonly username?: string;
  readonly password?: string;
  readonly passwordStdin?: boolean;
}

export function loginCommand(command: Command, context: CliContext): void {
  command
    .argument("[registry]", "Registry host and optional port (default: Docker Hub)")
    .option("-u, --username <name>", "Username")
    .option("-p, --password <password>", "Password or token (visible to other users in the process list)")
    .option("--password-stdin", "Read the password or token from stdin")
    .action(
      async (server: string | undefined, { username, password, passwordStdin = false }: LoginOptions) => {
        const { stdin, env } = context.environment;
        if (passwordStdin && (username === undefined || password !== undefined))
          throw new UsageError("--password-stdin requires --username and cannot be combined with --password");
        const advice = "use --username and --password-stdin";
        const Username = username ?? (await context.prompt("Username: ", advice, { isHidden: false }));
        const Password = passwordStdin
          ? (await text(stdin)).replace(/\r?\n$/, "")
          : (password ?? (await context.prompt("Password: ", advice)));
        if (Username === "" || Password === "") throw new UsageError("username and password are required");
        const login = { Registry: registryOf(server ?? hub), Username, Password };
        await context.client.checkAuth(login);
        const helper = helperOf(login.Registry, env);
        if (helper === undefined)
          return context.print(
            `Login succeeded. Credentials are stored unencrypted in ${saveLogin(login, env)}.\n`,
          );
        await runHelper(helper, "store", login);
        removeLogin(login.Registry, env); // don't leave an older password in plain text
        await context.print(`Login succeeded. Credentials are stored by ${helper.program}.\n`);
      },
    );
}

export function logoutCommand(command: Command, context: CliContext): void {
  command
    .argument("[registry]", "Registry host and optional port (default: Docker Hub)")
    .action(async (server: string | undefined) => {
      const { env } = context.environment;
      const registry = registryOf(server ?? hub);
      const wasInFile = removeLogin(registry, env);
      const helper = helperOf(registry, env);
      const wasInHelper = helper !== undefined && (await getFromHelper(helper)) !== undefined;
      if (wasInHelper) await runHelper(helper, "erase");
      await context.print(
        wasInFile || wasInHelper ? `Removed credentials for ${registry}\n` : `Not logged in to ${registry}\n`,
      );
      if (findLogin({ registry, repository: "" }, env) !== undefined)
        await context.printWarnings([
          `weft will still use your Docker or Podman credentials. To remove them, run docker logout ${registry} or podman logout ${registry}`,
        ]);
    });
}
