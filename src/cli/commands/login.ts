import { text } from "node:stream/consumers";
import type { Command } from "commander";
import {
  findLogin,
  hub,
  registryOf,
  removeLogin,
  saveLogin,
} from "../../containers/images/registry/index.ts";
import type { CliContext } from "../context.ts";
import { UsageError } from "../failures.ts";

interface LoginOptions {
  readonly username?: string;
  readonly password?: string;
  readonly passwordStdin?: boolean;
}

export function loginCommand(command: Command, context: CliContext): void {
  command
    .argument("[registry]", "Host, perhaps with a port (default: Docker Hub)")
    .option("-u, --username <name>", "User name")
    .option("-p, --password <password>", "Password or token; other users can see it in the list of processes")
    .option("--password-stdin", "Read the password or token from stdin")
    .action(
      async (server: string | undefined, { username, password, passwordStdin = false }: LoginOptions) => {
        const { stdin, env } = context.environment;
        if (passwordStdin && (username === undefined || password !== undefined))
          throw new UsageError("--password-stdin needs --username, and cannot be combined with --password");
        const advice = "use --username and --password-stdin";
        const Username = username ?? (await context.prompt("Username: ", advice, { isHidden: false }));
        const Password = passwordStdin
          ? (await text(stdin)).replace(/\r?\n$/, "")
          : (password ?? (await context.prompt("Password: ", advice)));
        if (Username === "" || Password === "")
          throw new UsageError("a login needs a user name and a password");
        const login = { Registry: registryOf(server ?? hub), Username, Password };
        await context.client.checkAuth(login);
        await context.print(`Login succeeded. It is in ${saveLogin(login, env)}, not encrypted.\n`);
      },
    );
}

export function logoutCommand(command: Command, context: CliContext): void {
  command
    .argument("[registry]", "Host, perhaps with a port (default: Docker Hub)")
    .action(async (server: string | undefined) => {
      const { env } = context.environment;
      const registry = registryOf(server ?? hub);
      await context.print(
        removeLogin(registry, env)
          ? `Removed the login at ${registry}\n`
          : `weft has no login at ${registry}\n`,
      );
      if (findLogin({ registry, repository: "" }, env) !== undefined)
        await context.printWarnings([
          `weft still uses the login of Docker or Podman: run docker logout or podman logout ${registry}`,
        ]);
    });
}
