import { cni } from "../engines/cni/index.ts";
import { netavark } from "../engines/netavark/index.ts";
import { CliContext, type CliEnvironment, processEnvironment } from "./context.ts";
import { defaultContext } from "./contexts/context-file.ts";
import { localHost } from "./contexts/selected-daemon.ts";

/**
 * Runs `weft cni` or `weft netavark`, the commands that container engines start. Returns the exit status. Errors are answers
 * of the engine's protocol.
 */
export function runPlugin(
  [name, ...args]: readonly string[],
  environment: CliEnvironment = processEnvironment,
): Promise<number> {
  const context = new CliContext(environment);
  context.daemon.context = defaultContext; // the engine's containers are on this host, whatever context root has chosen
  if (environment.env.WEFT_HOST?.startsWith("ssh://")) context.daemon.host = localHost;
  return name === "cni" ? cni(context) : netavark(context, args);
}
