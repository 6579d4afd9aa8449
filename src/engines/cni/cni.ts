import { existsSync } from "node:fs";
import { text } from "node:stream/consumers";
import { containerLabel, isWeftError, type WeftClient } from "../../api/client/index.ts";
import { messageOf } from "../../core/index.ts";
import { addressesOf, attachRequest } from "../attach-client.ts";
import type { PluginProcess } from "../plugin-process.ts";
import {
  type CniAttachment,
  type CniConfig,
  CniError,
  type CniResult,
  cniCodes,
  readAttachment,
  readConfig,
} from "./cni-protocol.ts";
import { containerConfig, endpointRequest, resultOf } from "./cni-translation.ts";

/**
 * Implements `weft cni` and returns the exit code. Container engines run the weft-cni binary, which handles
 * VERSION itself and delegates all other CNI commands here.
 */
export async function cni(plugin: PluginProcess): Promise<number> {
  let cniVersion = "1.1.0";
  try {
    const config = readConfig(await text(plugin.environment.stdin));
    cniVersion = config.cniVersion;
    const result = await dispatch(config, plugin);
    if (result !== undefined) await plugin.print(`${JSON.stringify(result)}\n`);
    return 0;
  } catch (error) {
    const response = { cniVersion, code: codeOf(error), msg: `weft: ${messageOf(error)}` };
    await plugin.print(`${JSON.stringify(response)}\n`);
    return 1;
  }
}

async function dispatch(
  config: CniConfig,
  { client, environment: { env } }: PluginProcess,
): Promise<CniResult | undefined> {
  switch (env.CNI_COMMAND) {
    case "ADD":
      return add(config, readAttachment(env), client);
    case "DEL": {
      const { container, ifname } = readAttachment(env);
      await client.removeAttachment({ Container: container, Interface: ifname });
      return undefined;
    }
    case "CHECK":
      return check(config, readAttachment(env), client);
    case "GC":
      return collectGarbage(config, client);
    case "STATUS":
      return status(config, client);
    default:
      throw new CniError(
        cniCodes.invalidEnvironment,
        `unknown CNI_COMMAND ${JSON.stringify(env.CNI_COMMAND ?? "")}. Use ADD, DEL, CHECK, GC or STATUS`,
      );
  }
}

async function add(config: CniConfig, attachment: CniAttachment, client: WeftClient): Promise<CniResult> {
  if (attachment.netns === "") throw new CniError(cniCodes.invalidEnvironment, "CNI_NETNS is not set");
  const container = containerConfig(config, attachment);
  const endpoint = await client.createAttachment(
    attachRequest(attachment, container, endpointRequest(config, attachment)),
  );
  return resultOf(config, attachment, endpoint);
}

/** Throws CniError if the attachment doesn't match the ADD result, or its kernel state has drifted. */
async function check(
  { prevResult }: CniConfig,
  { container, ifname }: CniAttachment,
  client: WeftClient,
): Promise<undefined> {
  const [found] = await client.containers({
    all: true,
    filters: { label: [`${containerLabel}=${container}`] },
  });
  if (found === undefined)
    throw new CniError(
      cniCodes.unknownContainer,
      `container ${container} is not connected to a weft network`,
    );
  const { Name, Networks } = await client.container(found.Id);
  const endpoint = Object.values(Networks).find(({ Interface }) => Interface === ifname);
  if (endpoint === undefined)
    throw new CniError(cniCodes.failed, `container ${Name} has no interface ${ifname}`);
  const expected = prevResult?.ips?.map(({ address }) => address) ?? [];
  for (const { address } of addressesOf(endpoint))
    if (!expected.includes(address))
      throw new CniError(cniCodes.failed, `${ifname} has the address ${address}, which is not in prevResult`);
  const drifted = (await client.drift()).find(({ EndpointIDs }) =>
    EndpointIDs?.includes(endpoint.EndpointID),
  );
  if (drifted !== undefined)
    throw new CniError(
      cniCodes.failed,
      `${drifted.Object} is ${drifted.Drift}. Repair it with \`weft drift --repair\``,
    );
}

/**
 * Detaches containers that the engine doesn't list and whose namespace is gone. An unlisted container with a
 * live namespace may belong to another engine on the same network.
 */
async function collectGarbage(config: CniConfig, client: WeftClient): Promise<undefined> {
  const valid = config["cni.dev/valid-attachments"] ?? [];
  const filters = { label: [containerLabel], network: [config.name] };
  for (const { Id } of await client.containers({ all: true, filters })) {
    const { Networks, Labels, Config } = await client.container(Id);
    const ifname = Networks[config.name]?.Interface ?? "";
    const container = Labels[containerLabel] ?? "";
    const isValid = valid.some((one) => one.containerID === container && one.ifname === ifname);
    // A Docker container has no interface until its namespace is created.
    if (!isValid && ifname !== "" && !existsSync(Config.Netns))
      await client.removeAttachment({ Container: container, Interface: ifname });
  }
}

/** Throws CniError if the daemon is unreachable or the network doesn't exist. */
async function status({ name }: CniConfig, client: WeftClient): Promise<undefined> {
  try {
    await client.network(name);
  } catch (error) {
    throw new CniError(cniCodes.notReady, messageOf(error));
  }
}

function codeOf(error: unknown): number {
  if (error instanceof CniError) return error.code;
  return isWeftError(error) && error.kind === "Unavailable" ? cniCodes.tryAgainLater : cniCodes.failed;
}
