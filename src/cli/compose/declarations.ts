// The networks and volumes at the top of a Compose file (compose-spec, 06-networks.md and 07-volumes.md).
import type { StackSpecInput } from "../../api/index.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { Variables } from "./interpolate.ts";

/** A network that services can name. */
export interface DeclaredNetwork {
  /** The name in the cluster. */
  readonly name: string;
  /** Absent for an external network. */
  readonly request?: NonNullable<StackSpecInput["Networks"]>[number];
}

/** Where a Compose file is deployed from, and as which stack. */
export interface StackOrigin {
  readonly stack: string;
  /** The folder in which relative paths begin. */
  readonly folder: string;
  readonly variables: Variables;
}

/** What the services of a file can refer to. The maps have the file's keys. */
export interface Declarations extends StackOrigin {
  readonly networks: ReadonlyMap<string, DeclaredNetwork>;
  /** The names that the volumes have in the engines. */
  readonly volumes: ReadonlyMap<string, string>;
}

/** Reads a file's networks and volumes. The network `default` needs no declaration. */
export function declarationsOf(file: ComposeValue, origin: StackOrigin): Declarations {
  const { stack } = origin;
  const networks = new Map([["default", networkOf(stack, "default")]]);
  for (const [key, network] of file.get("networks")?.entries() ?? [])
    networks.set(key, networkOf(stack, key, network));
  const volumes = new Map<string, string>();
  for (const [key, volume] of file.get("volumes")?.entries() ?? []) {
    volume.get("driver")?.oneOf("local");
    volumes.set(key, identityOf(stack, key, volume).name);
  }
  return { ...origin, networks, volumes };
}

function identityOf(stack: string, key: string, value?: ComposeValue) {
  const external = value?.get("external");
  const hasOldForm = external?.form === "mapping"; // external: { name: … }
  const isExternal = hasOldForm || external?.flag() === true;
  const name = (hasOldForm ? external : value)?.get("name")?.text();
  return { isExternal, name: name ?? (isExternal ? key : `${stack}_${key}`) };
}

function networkOf(stack: string, key: string, network?: ComposeValue): DeclaredNetwork {
  const { isExternal, name } = identityOf(stack, key, network);
  const Driver = network?.get("driver")?.oneOf("overlay");
  if (isExternal) return { name };
  const attachable = network?.get("attachable");
  if (attachable?.flag() === false)
    attachable.warn("weft ignores this key: containers can join every overlay network");
  const ipam = network?.get("ipam");
  const pools = ipam?.get("config")?.items();
  const request = {
    Name: name,
    Driver,
    EnableIPv6: network?.get("enable_ipv6")?.flag(),
    Internal: network?.get("internal")?.flag(),
    Options: network?.get("driver_opts")?.record(),
    Labels: network?.get("labels")?.record(),
    IPAM: ipam && {
      Driver: ipam.get("driver")?.oneOf("default"),
      Config: pools?.map((pool) => ({
        Subnet: pool.get("subnet")?.text(),
        IPRange: pool.get("ip_range")?.text(),
        AuxiliaryAddresses: pool.get("aux_addresses")?.record(),
      })),
    },
  };
  return { name, request };
}
