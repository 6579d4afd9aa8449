import { compact, type Id, type IpAddress, parseAddress } from "../../../core/index.ts";
import type { PortSpec } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import { changeSandbox, withNameLocks } from "../context/locks.ts";
import { networkOf, sandboxOf } from "../records/lookups.ts";
import { checkName } from "../records/names.ts";
import type { ContainerLabels, SandboxRecord } from "../records/records.ts";
import { withEngineChanges } from "./follow-engine.ts";

/** Changes to a sandbox and its endpoints. Omitted fields are left unchanged. */
export interface SandboxUpdate {
  /** The container's name, which is also the name of its endpoints. */
  readonly name?: string | undefined;
  readonly labels?: ContainerLabels | undefined;
  /** What the container engine reports about the container. */
  readonly engine?:
    | Pick<SandboxRecord, "engineBindings" | "engineNetworks" | "engineImage" | "engineNames">
    | undefined;
  readonly dns?: readonly string[] | undefined;
  /** The engine's `--dns` and `--add-host` addresses, which subnet allocation must avoid. */
  readonly configuredHosts?: readonly IpAddress[] | undefined;
  /** The ports to publish at the next connect. Only valid while none of the networks publishes ports. */
  readonly ports?: readonly PortSpec[] | undefined;
  /** DNS aliases by network name. Networks that the sandbox isn't on are ignored. */
  readonly aliases?: Readonly<Record<string, readonly string[]>> | undefined;
  /** Whether to look for the namespace and interfaces that the engine has created. See follow-engine.ts. */
  readonly followEngine?: boolean | undefined;
}

/**
 * Changes a sandbox and its endpoints, all or nothing. Throws INVALID_NAME, INVALID_ADDRESS, SANDBOX_EXISTS,
 * ENDPOINT_EXISTS, SANDBOX_NOT_FOUND or a kernel error.
 */
export async function updateSandbox(context: CnmContext, id: Id, update: SandboxUpdate): Promise<void> {
  const { name, labels, engine, configuredHosts, ports, aliases = {} } = update;
  if (name !== undefined) checkName("container", name);
  for (const alias of Object.values(aliases).flat()) checkName("alias", alias);
  const dns = update.dns?.map(parseAddress);

  const change = () =>
    changeSandbox(context, id, async (current) => {
      const { sandbox, endpoints } =
        (update.followEngine && (await withEngineChanges(context, current))) || current;
      const isRenamed = name !== undefined && name !== sandbox.containerId;
      if (isRenamed) context.tables.assertContainerNameFree(name);
      return {
        sandbox: {
          ...sandbox,
          ...engine,
          ...compact({ containerId: name, labels, dns, configuredHosts, ports }),
        },
        endpoints: endpoints.map((endpoint) => {
          const network = networkOf(context, endpoint.network);
          if (isRenamed && endpoint.name !== name) context.tables.assertEndpointNameFree(network, name);
          const own = Object.hasOwn(aliases, network.name) ? aliases[network.name] : undefined;
          return { ...endpoint, ...(isRenamed && { name }), ...compact({ aliases: own }) };
        }),
      };
    });
  if (name === undefined) return change();
  // Lock the old name too, because a failed rename takes it back. Only renames change it, so run them one by one.
  await context.locks.run(`rename of ${id}`, async () =>
    withNameLocks(context, "container", [sandboxOf(context, id).containerId, name], change),
  );
}
