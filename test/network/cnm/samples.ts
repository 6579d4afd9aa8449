import { type Family, type Id, newId, parseAddress, parseInterfaceAddress } from "../../../src/core/index.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../../src/network/cnm/index.ts";
import { seededRandom } from "./deterministic.ts";

/** Derives a deterministic ID from a string. */
export function idOf(text: string): Id {
  return newId(seededRandom(text));
}

export function networkRecord(name: string, overrides: Partial<NetworkRecord> = {}): NetworkRecord {
  return {
    id: idOf(name),
    name,
    driver: "bridge",
    state: "ready",
    created: 0,
    scope: "local",
    attachable: false,
    configOnly: false,
    internal: false,
    ipv4: true,
    ipv6: false,
    options: {},
    labels: {},
    ipamDriver: "default",
    ipamOptions: {},
    pools: [],
    ...overrides,
  };
}

export function sandboxRecord(containerId: string, overrides: Partial<SandboxRecord> = {}): SandboxRecord {
  return {
    id: idOf(containerId),
    containerId,
    state: "ready",
    hostname: "",
    domainName: "",
    hostNetns: false,
    sysctls: {},
    extraHosts: [],
    dns: [],
    dnsSearch: [],
    dnsOptions: [],
    hostResolvConf: "",
    ipv6: true,
    ports: [],
    bindings: [],
    dnsPort: 61053,
    ...overrides,
  };
}

/** Builds an endpoint record, joined to `sandbox` if provided. */
export function endpointRecord(
  network: string,
  name: string,
  overrides: {
    readonly addresses?: readonly string[];
    readonly sandbox?: string;
    readonly order?: number;
    readonly priority?: number;
    readonly gateways?: readonly string[];
    readonly advertised?: readonly Family[];
  } = {},
): EndpointRecord {
  const { addresses = [], sandbox, order = 1, priority = 0, gateways = [], advertised } = overrides;
  const fields = {
    id: idOf(`${network}/${name}`),
    network: idOf(network),
    name,
    addresses: addresses.map((address) => ({ poolId: "p", address: parseInterfaceAddress(address) })),
    aliases: [],
    options: {},
  };
  if (sandbox === undefined) return { ...fields, state: "disconnected" };
  const result = {
    gateways: gateways.map(parseAddress),
    advertised,
    staticRoutes: [],
    disableGatewayService: false,
  };
  const join = { sandbox: idOf(sandbox), ifname: `eth${order}`, order, priority, result };
  return { ...fields, state: "connected", join };
}
