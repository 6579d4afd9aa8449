import { cni } from "../engines/cni/index.ts";
import { netavark } from "../engines/netavark/index.ts";
import { defaultContext } from "./contexts/context-file.ts";
import { localHost } from "./contexts/selected-daemon.ts";
import { CliContext, type CliEnvironment, processEnvironment } from "./framework/context.ts";

/** Runs the CNI or netavark plugin and returns its exit code. Errors use the plugin protocol's format. */
export function runPlugin(
  [name, ...args]: readonly string[],
  environment: CliEnvironment = processEnvironment,
): Promise<number> {
  const context = new CliContext(environment);
  context.daemon.context = defaultContext; // plugins always use the local daemon, regardless of root's context
  if (environment.env.WEFT_HOST?.startsWith("ssh://")) context.daemon.host = localHost;
  return name === "cni" ? cni(context) : netavark(context, args);
}
