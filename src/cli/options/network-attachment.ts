import type { ContainerCreateInput, EndpointConfig } from "../../api/index.ts";
import type { CliEnvironment } from "../framework/context.ts";
import {
  csvFields,
  type FieldOption,
  type FieldsOf,
  hidden,
  integer,
  keyValues,
  list,
  longName,
  type OptionsFor,
  type OptionTable,
  splitAtEquals,
  text,
} from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";

/** Options for `weft network connect`. Also valid as keys in `--network name=NETWORK,KEY=VALUE`. */
export const endpointOptions = {
  IPv4Address: text("--ip <ip>", "IPv4 address"),
  IPv6Address: text("--ip6 <ip>", "IPv6 address"),
  MacAddress: text("--mac-address <mac>", "MAC address"),
  Aliases: list("--alias <name>", "Add a network-scoped alias for the container"),
  LinkLocalIPs: list("--link-local-ip <ip>", "Add a link-local address"),
  Links: list("--link <name:alias>", "Add a private alias for another container"),
  GwPriority: {
    flags: "--gw-priority <number>",
    help: "Default gateway priority (highest wins)",
    parse: integer,
  },
  DriverOpts: keyValues("-o, --driver-opt <key=value>", "Set a driver option"),
} satisfies OptionsFor<Omit<EndpointConfig, "Network">>;

/** `weft run` options that apply to the container's first network. */
export const firstNetworkOptions = {
  IPv4Address: endpointOptions.IPv4Address,
  IPv6Address: endpointOptions.IPv6Address,
  MacAddress: endpointOptions.MacAddress,
  Aliases: [
    list("--network-alias <name>", endpointOptions.Aliases.help),
    hidden(list("--net-alias <name>", endpointOptions.Aliases.help)),
  ],
  LinkLocalIPs: endpointOptions.LinkLocalIPs,
  Links: endpointOptions.Links,
};

const endpointFields = Object.entries<FieldOption<unknown>>(endpointOptions).map(([field, option]) => ({
  field,
  option,
  key: longName(option).slice("--".length),
}));

/** Parses `--network`: either a name or Docker's long syntax, `name=NETWORK,alias=NAME,ip=IP`. */
export function parseNetwork(value: string, environment: CliEnvironment): EndpointConfig {
  if (!value.includes("=")) return { Network: value };
  let Network = "";
  const endpoint: Record<string, unknown> = {};
  for (const part of csvFields(value)) {
    const [name, partValue] = splitAtEquals(part);
    if (partValue === undefined)
      throw new UsageError(`invalid --network field ${JSON.stringify(part)}: expected KEY=VALUE`);
    const key = name.trim().toLowerCase(); // accepts `name=web, IP=10.7.0.9`
    const known = endpointFields.find((one) => one.key === key);
    if (key === "name") Network = partValue;
    else if (known !== undefined)
      endpoint[known.field] = known.option.parse?.(partValue, endpoint[known.field], environment);
    else {
      const keys = ["name", ...endpointFields.map((one) => one.key)].join(", ");
      throw new UsageError(`invalid --network key ${JSON.stringify(key)}. Valid keys are ${keys}`);
    }
  }
  // Each value was already parsed by its field's option parser.
  return { ...endpoint, Network };
}

/** Combines `--network` with {@link firstNetworkOptions}. Throws UsageError if they conflict. */
export function networkFields(
  networks: readonly EndpointConfig[],
  first: FieldsOf<typeof firstNetworkOptions>,
): Pick<ContainerCreateInput, "NetworkMode" | "Networks"> {
  const names = networks.map(({ Network }) => Network);
  if (names.includes("")) throw new UsageError("invalid --network: network name is required");
  const duplicate = names.find((name, at) => names.indexOf(name) !== at);
  if (duplicate !== undefined)
    throw new UsageError(`network ${JSON.stringify(duplicate)} is specified multiple times`);
  const mode = names.find((name) => /^(host|none|container:.*)$/.test(name));
  if (mode !== undefined && names.length > 1)
    throw new UsageError(`conflicting options: --network ${mode} cannot be combined with another network`);

  const [{ Network = "bridge", ...endpoint } = {}, ...others] = networks;
  if (mode !== undefined) {
    const [field] = Object.keys({ ...endpoint, ...first });
    if (field === undefined) return { NetworkMode: mode };
    throw new UsageError(`conflicting options: --network ${mode} cannot be combined with ${optionOf(field)}`);
  }
  const conflict = Object.keys(first).find((field) => field in endpoint);
  if (conflict !== undefined)
    throw new UsageError(`conflicting options: --network ${Network} already sets ${optionOf(conflict)}`);
  if (networks.length === 0 && Object.keys(first).length === 0) return {};
  return { Networks: [{ Network, ...endpoint, ...first }, ...others] };
}

/** Returns the `weft run` flag that sets an endpoint field. */
function optionOf(field: string): string {
  const table: OptionTable = { ...endpointOptions, ...firstNetworkOptions };
  const [option] = [table[field] ?? []].flat();
  return option === undefined ? field : longName(option);
}
