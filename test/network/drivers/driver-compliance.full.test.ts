import {
  BridgeDriver,
  HostDriver,
  MacvlanDriver,
  NullDriver,
  OverlayDriver,
  overlayOption,
} from "../../../src/network/drivers/index.ts";
import type { HostAdmin } from "../cnm/host-admin.ts";
import { plainHost } from "./bridge-facts.ts";
import { driverCompliance } from "./driver-compliance.ts";
import { FakePluginDriver } from "./fake-plugin-driver.ts";
import { overlayFacts } from "./overlay/overlay-facts.ts";
import { hostLink, parentFacts } from "./parent/parent-facts.ts";

driverCompliance({ name: "bridge", driver: () => new BridgeDriver(plainHost) });
driverCompliance({
  name: "overlay",
  driver: () => new OverlayDriver(plainHost, overlayFacts()),
  options: { [overlayOption.vni]: "70000" },
  world: () => ({ overlay: overlayFacts() }),
});
driverCompliance({ name: "host", driver: () => new HostDriver(), sandbox: { hostNetns: true } });
for (const mode of ["bridge", "passthru"])
  driverCompliance({
    name: "macvlan",
    driver: () => new MacvlanDriver(parentFacts({ links: [hostLink("eth0")] })),
    options: { parent: "eth0", macvlan_mode: mode },
    prepare: ({ hand }) => hand.addUplink("eth0"),
  });
driverCompliance({ name: "null", driver: () => new NullDriver() });

/** No-op host operations, since planning never touches the host. */
const noopAdmin: HostAdmin = {
  addBridge() {},
  addVeth() {},
  addMarkedBridge() {},
  addUplink() {},
  addVlan() {},
  setMtu() {},
  renameLink() {},
  deleteLink() {},
  enslave() {},
  hasLink: () => false,
  addAddress() {},
  bringUp() {},
  flushNftables() {},
  setSysctl() {},
  writeFile() {},
  takePort() {},
  freePort() {},
};

let plugin: FakePluginDriver | undefined;
driverCompliance({
  name: "plugin",
  driver: () => new FakePluginDriver(noopAdmin),
  world: () => {
    // Create one plugin per test host, because a plugin survives controller restarts.
    let own: FakePluginDriver | undefined;
    let pluginAdmin: HostAdmin | undefined;
    return {
      drivers: (hand) => {
        if (own === undefined || pluginAdmin !== hand) own = new FakePluginDriver(hand);
        pluginAdmin = hand;
        plugin = own;
        return [own];
      },
    };
  },
  leftovers: () => [
    ...(plugin?.state ?? []),
    ...(plugin?.calls ?? []).filter((call) => call.endsWith("not given back")),
  ],
});
