import { WeftError } from "../../../core/index.ts";
import { parseNetworkConfig } from "../../ipam/index.ts";
import type { CnmContext } from "../context/context.ts";
import { driverOf } from "../plans/view.ts";
import { endpointsUsing } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";
import { makeNetwork } from "./create-network.ts";
import { changedSettings, type DefaultBridge, defaultBridgeOptions, settingsOf } from "./default-bridge.ts";
import { deleteNetwork } from "./delete-network.ts";
import type { NetworkOptions } from "./network-options.ts";

/** @experimental */
export interface PredefinedNetworks {
  /** Settings for the default `bridge` network, or `none` to disable it. */
  readonly bridge: DefaultBridge | "none";
}

/** Serializes calls to {@link ensurePredefined}. */
const predefinedLock = "predefined";

/**
 * Creates the `host`, `none` and `bridge` networks if missing, and recreates `bridge` if its settings
 * changed. Throws NETWORK_HAS_ENDPOINTS, listing the changed settings, if `bridge` is in use. Also throws
 * INVALID_OPTION, NETWORK_EXISTS, DRIVER_NOT_FOUND, or any error from {@link makeNetwork}.
 */
export function ensurePredefined(context: CnmContext, { bridge }: PredefinedNetworks): Promise<void> {
  return context.locks.run(predefinedLock, async () => {
    await ensureSingle(context, "host", "host");
    await ensureSingle(context, "null", "none");
    if (bridge === "none") await removeBridge(context);
    else await ensureBridge(context, bridge);
  });
}

/** Creates a driver's singleton network if it is missing. */
async function ensureSingle(context: CnmContext, driver: string, name: string): Promise<void> {
  if (context.tables.predefined(name) !== undefined) return;
  await makeNetwork(context, driver, name, {}, { predefined: true });
}

async function ensureBridge(context: CnmContext, bridge: DefaultBridge): Promise<void> {
  const settings = settingsOf(bridge);
  const options = defaultBridgeOptions(bridge);
  const previous = context.tables.predefined("bridge");
  if (previous !== undefined) {
    const changed = changedSettings(previous.settings ?? {}, settings);
    if (changed.length === 0) return;
    assertUnused(context, previous, changed);
    check(context, options);
    await deleteNetwork(context, previous, true);
  }
  await makeNetwork(context, "bridge", "bridge", options, { predefined: true, settings });
}

async function removeBridge(context: CnmContext): Promise<void> {
  const previous = context.tables.predefined("bridge");
  if (previous === undefined) return;
  assertUnused(context, previous, ["bridge (none)"]);
  await deleteNetwork(context, previous, true);
}

/** Validates the new settings before the old network is deleted. */
function check(context: CnmContext, { options = {}, ipv6 = false, ipam }: NetworkOptions): void {
  const network = { name: "bridge", options, ipv4: true, ipv6, internal: false };
  driverOf(context, "bridge").checkNetwork(network);
  parseNetworkConfig({ enableIpv4: true, enableIpv6: ipv6, subnets: ipam?.subnets ?? [] });
}

function assertUnused(context: CnmContext, network: NetworkRecord, changed: readonly string[]): void {
  const names = endpointsUsing(context, network.id).map(
    ({ name, join }) => (join && context.tables.sandboxes.get(join.sandbox)?.containerId) ?? name,
  );
  if (names.length === 0) return;
  const list =
    names.length > 10 ? `${names.slice(0, 10).join(", ")} and ${names.length - 10} more` : names.join(", ");
  throw new WeftError(
    "NETWORK_HAS_ENDPOINTS",
    `cannot change ${changed.join(", ")} on the default bridge network while it is in use by ${list}. Remove those containers first, or revert the settings`,
    { details: { changed, sandboxes: names } },
  );
}
