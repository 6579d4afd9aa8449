import { type Command, InvalidArgumentError } from "commander";
import type { IpamConfig, NetworkCreateInput } from "../../api/index.ts";
import {
  contains,
  containsPrefix,
  familyOf,
  type IpAddress,
  isLinkLocal,
  overlaps,
  type Prefix,
  parseAddress,
  parsePrefix,
} from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import {
  addFieldOptions,
  collect,
  collectKeyValues,
  collectPairs,
  type FieldsOf,
  flag,
  givenFields,
  hidden,
  keyValues,
  markPlannable,
  type OptionsFor,
  text,
} from "../framework/weft-command.ts";
import { UsageError } from "../messages/failures.ts";

/** Options for `weft network create`, keyed by API request field. */
const networkOptions = {
  Driver: text("-d, --driver <driver>", "Network driver (default: bridge)"),
  Scope: {
    flags: "--scope <scope>",
    help: "Network scope: local, or swarm for cluster-wide (default: set by the driver)",
    parse: parseScope,
  },
  EnableIPv4: [
    flag("--ipv4", "Assign IPv4 addresses (default: true)"),
    hidden(flag("--no-ipv4", "Do not assign IPv4 addresses")),
  ],
  EnableIPv6: flag("--ipv6", "Assign IPv6 addresses"),
  Internal: flag("--internal", "Block traffic to other networks"),
  Attachable: flag("--attachable", "Allow attaching containers manually if the driver restricts it"),
  ConfigOnly: flag("--config-only", "Create a config-only network for use with --config-from"),
  ConfigFrom: text("--config-from <network>", "Copy the configuration of a config-only network"),
  Options: keyValues("-o, --opt <key=value>", "Set a driver option"),
  Labels: keyValues("--label <key=value>", "Add a label"),
} satisfies OptionsFor<Omit<NetworkCreateInput, "Name" | "IPAM">>;

interface CreateOptions extends FieldsOf<typeof networkOptions>, IpamOptions {
  readonly ipamDriver?: string;
  readonly ipamOpt?: Record<string, string>;
}

export function networkCreateCommand(command: Command, context: CliContext): void {
  addFieldOptions(markPlannable(command), context.environment, "Options:", networkOptions)
    .description("Create a network")
    .argument("<name>", "Name of the network")
    .optionsGroup("Addresses:")
    .option("--subnet <cidr>", "Subnet, such as 10.7.0.0/24 or fd07::/64", collect)
    .option("--ip-range <cidr>", "Allocate container addresses from this range of the subnet", collect)
    .option("--gateway <ip>", "Gateway address (default: first address in the subnet)", collect)
    .option("--aux-address <name=ip>", "Reserve an address", collectPairs)
    .option("--ipam-driver <driver>", "IP address management (IPAM) driver")
    .option("--ipam-opt <key=value>", "Set an IPAM driver option", collectKeyValues)
    .addHelpText("after", examples)
    .action(async (name: string, options: CreateOptions) => {
      const config = ipamConfigOf(options);
      const ipam = {
        ...(options.ipamDriver !== undefined && { Driver: options.ipamDriver }),
        ...(options.ipamOpt !== undefined && { Options: options.ipamOpt }),
        ...(config.length > 0 && { Config: config }),
      };
      const created = await context.client.createNetwork({
        Name: name,
        ...givenFields(networkOptions, options),
        ...(Object.keys(ipam).length > 0 && { IPAM: ipam }),
      });
      await context.printCreated(created);
    });
}

function parseScope(text: string): NonNullable<NetworkCreateInput["Scope"]> {
  if (text === "local" || text === "swarm" || text === "global") return text;
  throw new InvalidArgumentError("Must be local or swarm.");
}

const examples = `
Examples:
  weft network create web
  weft network create --subnet 10.7.0.0/24 --ip-range 10.7.0.128/25 --ipv6 db
  weft network create --internal -o com.docker.network.bridge.name=brnet brnet
  weft network create -d macvlan --scope swarm --config-from wire --subnet 192.0.2.0/24 lan`;

interface IpamOptions {
  readonly subnet?: readonly string[];
  readonly ipRange?: readonly string[];
  readonly gateway?: readonly string[];
  readonly auxAddress?: Readonly<Record<string, string>>;
}

type Config = { -readonly [K in keyof IpamConfig]: IpamConfig[K] };

/**
 * Assigns each range, gateway and auxiliary address to the subnet that contains it. Throws UsageError,
 * INVALID_PREFIX and INVALID_ADDRESS.
 */
function ipamConfigOf({
  subnet: subnets = [],
  ipRange: ranges = [],
  gateway: gateways = [],
  auxAddress = {},
}: IpamOptions): IpamConfig[] {
  const auxAddresses = Object.entries(auxAddress);
  if (subnets.length === 0 && ranges.length + gateways.length + auxAddresses.length > 0)
    throw new UsageError("every ip-range or gateway must have a corresponding subnet");
  const configs = subnets.map((text): { readonly subnet: Prefix; readonly config: Config } => ({
    subnet: parsePrefix(text),
    config: { Subnet: text },
  }));
  // An unspecified address (0.0.0.0 or ::) requests any free subnet, so it can't overlap.
  const explicit = configs.map(({ subnet }) => subnet).filter((subnet) => !/^(0\.0\.0\.0|::)\//.test(subnet));
  if (explicit.some((subnet, at) => explicit.slice(0, at).some((previous) => overlaps(previous, subnet))))
    throw new UsageError("multiple overlapping subnet configuration is not supported");

  const configFor = (what: string, isInside: (subnet: Prefix) => boolean): Config => {
    const found = configs.find(({ subnet }) => isInside(subnet));
    if (found === undefined) throw new UsageError(`no matching subnet for ${what}`);
    return found.config;
  };
  for (const text of ranges) {
    const range = parsePrefix(text);
    const config = configFor(`range ${text}`, (subnet) => containsPrefix(subnet, range));
    if (config.IPRange !== undefined) throw duplicate("ranges", config.IPRange, text, config.Subnet);
    config.IPRange = text;
  }
  for (const text of gateways) {
    const gateway = parseAddress(text);
    const config = configFor(`gateway ${text}`, (subnet) => isValidGateway(subnet, gateway));
    if (config.Gateway !== undefined) throw duplicate("gateways", config.Gateway, text, config.Subnet);
    config.Gateway = text;
  }
  for (const [name, text] of auxAddresses) {
    const address = parseAddress(text);
    const config = configFor(`aux-address ${text}`, (subnet) => isValidGateway(subnet, address));
    config.AuxiliaryAddresses = { ...config.AuxiliaryAddresses, [name]: text };
  }
  return configs.map(({ config }) => config);
}

/** Whether the address is a valid gateway: inside the subnet, or link-local for an IPv6 subnet. */
function isValidGateway(subnet: Prefix, address: IpAddress): boolean {
  return (
    contains(subnet, address) || (familyOf(subnet) === 6 && familyOf(address) === 6 && isLinkLocal(address))
  );
}

function duplicate(what: string, previous: string, later: string, subnet: string | undefined): UsageError {
  return new UsageError(
    `cannot configure multiple ${what} (${previous}, ${later}) on the same subnet (${subnet})`,
  );
}
