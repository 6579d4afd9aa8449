import { spawn } from "node:child_process";
import { once } from "node:events";
import type { Duplex } from "node:stream";
import { fileURLToPath } from "node:url";
import type { AttachedProcess } from "../../core/index.ts";

/**
 * Keeps a command from mistaking a daemon crash for the end of its input, and committing half of a database
 * restore. A helper process shares the attach socket, so that it stays open, and kills the container whose
 * init process is `pid` if the daemon dies. A real EOF still gets through, because it is sent with shutdown(2).
 */
export async function guardInput(
  command: Pick<AttachedProcess, "exitStatus" | "detach">,
  socket: number | Duplex,
  pid: number,
): Promise<void> {
  const program = fileURLToPath(new URL("./guard-program.ts", import.meta.url));
  try {
    const guard = spawn(process.execPath, [program, String(pid)], {
      cwd: "/",
      detached: true,
      stdio: ["pipe", "ignore", "ignore", socket],
    });
    command.exitStatus().then(
      () => guard.kill("SIGKILL"),
      () => guard.stdin?.destroy(), // the command may still be running, and the client gets the error
    );
    await once(guard, "spawn");
  } catch (error) {
    await command.detach();
    throw error;
  }
}
