import { type Controller, endpointOption } from "../../../../src/network/cnm/index.ts";
import { type InvalidCase, longName } from "./invalid-case.ts";

const network = (controller: Controller) => controller.network("there");
const box = (controller: Controller) => controller.sandbox("c1");

export const invalidEndpoints: readonly InvalidCase[] = [
  [
    "an empty endpoint name",
    (c) => network(c).createEndpoint(""),
    "INVALID_NAME",
    /^invalid endpoint name: name is empty$/,
  ],
  ["a 300-byte name", (c) => network(c).createEndpoint(longName), "INVALID_NAME", /characters, got 300/],
  [
    "an alias with a space",
    (c) => network(c).createEndpoint("e", { aliases: ["a b"] }),
    "INVALID_NAME",
    /^invalid alias name "a b"/,
  ],
  [
    "a duplicate endpoint name",
    (c) => network(c).createEndpoint("e1"),
    "ENDPOINT_EXISTS",
    /^endpoint with name e1 already exists in network there$/,
  ],
  [
    "an address in use",
    (c) => network(c).createEndpoint("e", { ipv4Address: "10.200.0.2" }),
    "ADDRESS_IN_USE",
    /^Address already in use: 10\.200\.0\.2 belongs to \S+ \S+$/,
  ],
  [
    "the gateway's address",
    (c) => network(c).createEndpoint("e", { ipv4Address: "10.200.0.1" }),
    "ADDRESS_IN_USE",
    /^Address already in use: 10\.200\.0\.1 is the network's gateway$/,
  ],
  [
    "an address outside the subnet",
    (c) => network(c).createEndpoint("e", { ipv4Address: "10.99.0.1" }),
    "INVALID_IPAM_CONFIG",
    /^invalid address 10\.99\.0\.1: It does not belong to any of this network's subnets$/,
  ],
  [
    "a malformed address",
    (c) => network(c).createEndpoint("e", { ipv4Address: "10.200.0.300" }),
    "INVALID_ADDRESS",
    /"10\.200\.0\.300"/,
  ],
  [
    "an IPv6 address without IPv6",
    (c) => network(c).createEndpoint("e", { ipv6Address: "fd00::5" }),
    "INVALID_IPAM_CONFIG",
    /^invalid address fd00::5: IPv6 is not enabled on network there$/,
  ],
  [
    "an unknown option",
    (c) => network(c).createEndpoint("e", { options: { "com.example": "1" } }),
    "UNKNOWN_OPTION",
    /^unknown endpoint option "com\.example" for driver bridge\. Valid options: com\.docker\.network\.endpoint\.ifname, /,
  ],
  ...["", "a/b", "sixteen-bytes-xx"].map(
    (name): InvalidCase => [
      `an interface called ${JSON.stringify(name)} by option`,
      (c) => network(c).createEndpoint("e", { options: { [endpointOption.ifname]: name } }),
      "INVALID_NAME",
      /^invalid interface name/,
    ],
  ),
  [
    "an ifname option that is already in use",
    (c) => box(c).connect(c.network("other"), { options: { [endpointOption.ifname]: "eth0" } }),
    "INTERFACE_NAME_IN_USE",
    /^interface name eth0 is already in use in container c1$/,
  ],
  ...[
    "net.ipv4.conf.eth0.log_martians=1",
    "net.ipv4.conf.IFNAME.log_martians",
    "net.ipv9.conf.IFNAME.a=1",
    "net.ipv4.conf.IFNAME=1",
    "net.ipv4.conf.IFNAME.../../x=1",
    "kernel.a.b.IFNAME.c=1",
    "net.ipv4.conf.IFNAME.log_martians=1,",
  ].map(
    (text): InvalidCase => [
      `the sysctl ${text}`,
      (c) => network(c).createEndpoint("e", { options: { [endpointOption.sysctls]: text } }),
      "INVALID_OPTION",
      /^unrecognized network interface sysctl '.*'; represent 'net\.X\.Y\.ethN\.Z=V' as 'net\.X\.Y\.IFNAME\.Z=V', 'X' must be 'ipv4', 'ipv6' or 'mpls'$/,
    ],
  ),
  [
    "an empty sysctl value",
    (c) =>
      network(c).createEndpoint("e", {
        options: { [endpointOption.sysctls]: "net.ipv4.conf.IFNAME.log_martians=" },
      }),
    "INVALID_OPTION",
    /^invalid value for sysctl net\.ipv4\.conf\.IFNAME\.log_martians/,
  ],
  ...["10.0.0.1", "fd00::1", "nonsense"].map(
    (address): InvalidCase => [
      `the link-local address ${address}`,
      (c) => network(c).createEndpoint("e", { linkLocalAddresses: [address] }),
      "INVALID_OPTION",
      /^invalid link local IP address ".*": must be in 169\.254\.0\.0\/16 or fe80::\/64$/,
    ],
  ),
  [
    "an IPv6 link-local address without IPv6",
    (c) => network(c).createEndpoint("e", { linkLocalAddresses: ["fe80::9"] }),
    "INVALID_OPTION",
    /^invalid link local IP address "fe80::9": IPv6 is not enabled on network there$/,
  ],
  [
    "a link-local address twice",
    (c) => network(c).createEndpoint("e", { linkLocalAddresses: ["169.254.0.9", "169.254.0.9"] }),
    "ADDRESS_IN_USE",
    /^Address already in use$/,
  ],
  [
    "a multicast MAC address",
    (c) => network(c).createEndpoint("e", { macAddress: "01:00:00:00:00:01" }),
    "INVALID_MAC",
    /multicast/,
  ],
  [
    "an exhausted address pool",
    (c) => c.network("full").createEndpoint("e"),
    "NO_AVAILABLE_ADDRESSES",
    /^no available IPv4 addresses on this network's address pools: full \([0-9a-f]{64}\)$/,
  ],
  [
    "joining twice",
    (c) => network(c).endpoint("e1").join(c.sandbox("c2")),
    "ENDPOINT_JOINED",
    /^another container is attached to the same network endpoint e1$/,
  ],
  [
    "joining a network twice",
    (c) => network(c).endpoint("e2").join(box(c)),
    "ENDPOINT_JOINED",
    /^container c1 is already attached to network there$/,
  ],
  [
    "connecting to a network twice",
    (c) => box(c).connect(network(c), { name: "e9" }),
    "ENDPOINT_JOINED",
    /already attached/,
  ],
  [
    "a duplicate interface name",
    (c) => box(c).connect(c.network("other"), { interfaceName: "eth0" }),
    "INTERFACE_NAME_IN_USE",
    /^interface name eth0 is already in use in container c1$/,
  ],
  [
    "the loopback interface name",
    (c) => box(c).connect(c.network("other"), { interfaceName: "lo" }),
    "INTERFACE_NAME_IN_USE",
    /name lo is/,
  ],
  ...["", "a/b", ".", "sixteen-bytes-xx", "a b"].map(
    (name): InvalidCase => [
      `an interface called ${JSON.stringify(name)}`,
      (c) => box(c).connect(c.network("other"), { interfaceName: name }),
      "INVALID_NAME",
      /^invalid interface name/,
    ],
  ),
  [
    "a NaN priority",
    (c) => box(c).connect(c.network("other"), { priority: Number.NaN }),
    "INVALID_OPTION",
    /priority NaN/,
  ],
  [
    "joining a nonexistent sandbox",
    (c) =>
      network(c)
        .endpoint("e2")
        .join({ id: network(c).id }),
    "SANDBOX_NOT_FOUND",
    /not found$/,
  ],
  [
    "leaving before joining",
    (c) => network(c).endpoint("e2").leave(),
    "ENDPOINT_NOT_JOINED",
    /is not connected to a sandbox$/,
  ],
  [
    "deleting a joined endpoint",
    (c) => network(c).endpoint("e1").delete(),
    "ENDPOINT_JOINED",
    /has active containers \(c1\)$/,
  ],
  [
    "a nonexistent endpoint",
    async (c) => network(c).endpoint("e7"),
    "ENDPOINT_NOT_FOUND",
    /^endpoint e7 not found in network there$/,
  ],
  [
    "deleting a network with endpoints",
    (c) => network(c).delete(),
    "NETWORK_HAS_ENDPOINTS",
    /^network there has active endpoints \(name:"e1" id:"[0-9a-f]{12}", name:"e2" id:"[0-9a-f]{12}"\)$/,
  ],
];
