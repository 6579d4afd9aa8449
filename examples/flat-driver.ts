// An example cluster-wide network driver: a flat VXLAN Ethernet segment with no gateway. Unlike weft's
// overlay, it accepts tunnel traffic from any host. Add it to the daemon config on every node:
//  { "weft-drivers": ["/path/to/examples/flat-driver.ts"] }
//  weft network create -d flat plain
import type {
  AddressingNeeds,
  ClusterHost,
  Driver,
  DriverCapabilities,
  DriverEndpoint,
  DriverJoin,
  DriverKit,
  DriverNetwork,
  DriverOptions,
  DriverState,
  DriverTables,
  IpAddress,
  KernelObject,
  Wanted,
} from "weft";

/** The Linux default VXLAN port. weft's overlay networks use a different one. */
const port = 8472;
/** 1500 bytes minus the VXLAN-over-IPv6 overhead. */
const mtu = 1430;

const bridgeOf = ({ id }: DriverNetwork) => `fb-${id.slice(0, 12)}`;
const tunnelOf = ({ id }: DriverNetwork) => `fx-${id.slice(0, 12)}`;
const wanted = (objects: readonly KernelObject[]): Wanted[] => objects.map((object) => ({ object }));

/** Driver factory. The daemon injects its own classes; library users pass `driverKit`. */
export default function flatDriver({
  NativeDriver,
  hostNetns,
  floodMac,
  WeftError,
  parseAddress,
  parseMac,
}: DriverKit): Driver {
  class FlatDriver extends NativeDriver {
    readonly name = "flat";
    readonly capabilities: DriverCapabilities = {
      scope: "global",
      needsAddresses: true,
      single: false,
      names: true,
      hostNetns: false,
      imperative: false,
    };
    #localAddress: IpAddress | undefined;

    /** Each host publishes its endpoints' MAC addresses, plus `floodMac` to subscribe to broadcasts. */
    readonly tables: DriverTables = {
      entriesOf: (_network, { macAddress = floodMac }) =>
        [floodMac, macAddress].map((key) => ({ table: "macs", key, value: "" })),
      planEntry: (network, { key }, host) =>
        wanted([
          {
            kind: "fdb",
            netns: hostNetns,
            link: tunnelOf(network),
            mac: key === floodMac ? floodMac : parseMac(key),
            destination: host,
          },
        ]),
    };

    checkNetwork({ options: { vni = "1" } }: Pick<DriverNetwork, "options">): AddressingNeeds {
      if (!/^[1-9]\d{0,6}$/.test(vni))
        throw new WeftError("INVALID_OPTION", `invalid vni ${vni}: must be between 1 and 9999999`);
      return { skipGateway: [4, 6] };
    }

    /** Called once per network, on the leader. Every node then receives the VNI as an option. */
    async allocateNetwork(
      { options }: Pick<DriverNetwork, "options">,
      others: readonly Pick<DriverNetwork, "options">[],
    ): Promise<DriverOptions> {
      const taken = new Set(others.map((other) => Number(other.options.vni)));
      let vni = Number(options.vni ?? 1);
      while (taken.has(vni)) vni++;
      return { vni: String(vni) };
    }

    async discover(hosts: readonly ClusterHost[]): Promise<void> {
      this.#localAddress = hosts.find(({ isSelf }) => isSelf)?.address;
    }

    /** Called on every node. Saves the node's address, since `planNetwork` may only use stored state. */
    override async createNetwork(): Promise<DriverState> {
      return { local: this.#localAddress };
    }

    planNetwork(network: DriverNetwork): readonly Wanted[] {
      const [netns, bridge, tunnel] = [hostNetns, bridgeOf(network), tunnelOf(network)];
      const [vni, local] = [Number(network.options.vni), parseAddress(String(network.driverState.local))];
      return wanted([
        { kind: "link", netns, name: bridge, spec: { type: "bridge" }, mtu },
        { kind: "link", netns, name: tunnel, spec: { type: "vxlan", vni, local, port }, mtu },
        { kind: "port", netns, link: tunnel, master: bridge, hairpin: false, isolated: false },
        { kind: "up", netns, link: tunnel },
        { kind: "up", netns, link: bridge },
      ]);
    }

    planEndpoint(
      network: DriverNetwork,
      endpoint: DriverEndpoint,
      { netns, ifname }: DriverJoin,
    ): readonly Wanted[] {
      const link = `fe-${endpoint.id.slice(0, 12)}`;
      const peer = { netns, name: ifname, mac: endpoint.macAddress };
      return wanted([
        { kind: "link", netns: hostNetns, name: link, spec: { type: "veth", peer }, mtu },
        { kind: "port", netns: hostNetns, link, master: bridgeOf(network), hairpin: false, isolated: false },
        ...endpoint.addresses.map(
          (address): KernelObject => ({ kind: "address", netns, link: ifname, address }),
        ),
        { kind: "up", netns: hostNetns, link },
        { kind: "up", netns, link: ifname },
      ]);
    }
  }

  return new FlatDriver();
}
