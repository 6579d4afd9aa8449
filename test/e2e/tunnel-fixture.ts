import assert from "node:assert/strict";
import type { NetworkOptions, Sandbox } from "../../src/index.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import type { FamilyName } from "./attack.ts";
import { uplink } from "./lan.ts";
import { createOutsider, type OverlayFixture, withOverlay } from "./overlay-fixture.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";

/** An {@link OverlayFixture} with more attackers. Host 3 has left the network but is still trusted. */
export interface TunnelFixture extends OverlayFixture {
  readonly underlay: FamilyName;
  /** A sandbox on a bridge network of the third host. */
  readonly farOutsider: Sandbox;
  /** Another engine's container, attached to {@link foreignBridge} on the first host. */
  readonly foreigner: TestNetns;
  /** A container with a macvlan on the third host's uplink. */
  readonly macvlanGuest: TestNetns;
}

/** Secondary addresses of host 2, in addition to its tunnel endpoint. */
export const secondAddresses: PlainAddresses = { ipv4: "192.168.57.102", ipv6: "fd57::102" };
export const foreignBridge = "up5";
/** The veth peer of eth0 in the other engine's container. */
const foreignPort = "up6";

export function withTunnelFixture(
  underlay: FamilyName,
  work: (fixture: TunnelFixture) => Promise<void>,
  options: NetworkOptions["options"] = {},
): Promise<void> {
  const prepared = async (fixture: OverlayFixture) => {
    const [{ host: one }, { host: two }, three] = fixture.hosts;
    const { outside: foreigner, far: macvlanGuest } = one;
    await three.sandbox.delete();
    await three.host.controller.idle();
    assert.doesNotMatch(three.host.netns.exec("ip", "link"), /vx-/);
    // Mark the IPv6 address deprecated so that Linux does not pick it as a source.
    addAddresses(two.netns, uplink, secondAddresses, "preferred_lft", "0");
    for (const line of [
      `link add ${foreignBridge} up type bridge`,
      `link add ${foreignPort} up master ${foreignBridge} type veth peer name eth0 netns ${foreigner.path}`,
    ])
      one.netns.exec("ip", ...line.split(" "));
    three.host.netns.exec(
      "ip",
      ...`link add eth0 link ${uplink} netns ${macvlanGuest.path} type macvlan`.split(" "),
    );
    for (const netns of [foreigner, macvlanGuest]) netns.exec("ip", "link", "set", "eth0", "up");
    addAddresses(one.netns, foreignBridge, { ipv4: "10.66.0.1", ipv6: "fd66::1" });
    addAddresses(macvlanGuest, "eth0", { ipv4: "192.168.57.60", ipv6: "fd57::60" });
    await work({
      ...fixture,
      underlay,
      farOutsider: await createOutsider(three.host),
      foreigner,
      macvlanGuest,
    });
  };
  return withOverlay(underlay, prepared, options);
}

function addAddresses(
  where: TestNetns,
  link: string,
  { ipv4, ipv6 }: PlainAddresses,
  ...ipv6Options: readonly string[]
): void {
  where.exec("ip", "address", "add", `${ipv4}/24`, "dev", link);
  where.exec("ip", "address", "add", `${ipv6}/64`, "dev", link, "nodad", ...ipv6Options);
}

/** Runs `work` while the host has a third-party nftables chain that contains `rule`. */
export async function withForeignRule<T>(
  host: TestNetns,
  chain: string,
  rule: string,
  work: () => T | Promise<T>,
): Promise<T> {
  host.exec("nft", `table inet foreign { chain one { ${chain}; ${rule}; }; }`);
  try {
    return await work();
  } finally {
    host.exec("nft", "delete", "table", "inet", "foreign");
  }
}
