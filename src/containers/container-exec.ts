import type { ExecCreate } from "../api/index.ts";
import type { Id } from "../core/index.ts";
import { type ContainerRecord, requireCommand, requireProcess } from "./container-record.ts";
import { environmentOf } from "./container-request.ts";
import type { CheckTarget } from "./health.ts";
import {
  type ExecCall,
  execAttached,
  type Launcher,
  type ProcessIdentity,
  runCheck,
} from "./runtime/index.ts";

/** Builds an OCI runtime exec call. Throws NO_COMMAND, CONTAINER_NOT_RUNNING or INVALID_COMMAND. */
export function execCall(
  launcher: Pick<Launcher, "exec">,
  record: ContainerRecord,
  request: ExecCreate,
): ExecCall {
  requireCommand(record);
  const groups = record.config.Command?.GroupAdd;
  return launcher.exec(record.id, requireProcess(record), {
    command: request.Args,
    environment: environmentOf(request.Env),
    terminal: request.Tty,
    privileged: request.Privileged,
    ...(request.User !== "" && { user: request.User, ...(groups && { groups }) }),
    ...(request.WorkingDir !== "" && { cwd: request.WorkingDir }),
  });
}

/** Returns a function that runs health checks in a container on the built-in runtime. */
export function checkRunner(
  launcher: Pick<Launcher, "exec">,
  id: Id,
  process: ProcessIdentity,
): CheckTarget["exec"] {
  return (command, signal, onOutput, onStart) => {
    const start = (marker: string) =>
      execAttached(launcher.exec(id, process, { command, environment: environmentOf([marker]) }), undefined);
    return runCheck(process.pid, start, signal, onOutput, onStart);
  };
}
