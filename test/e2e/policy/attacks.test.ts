import { test } from "node:test";
import { needsKernel } from "../../support/needs-kernel.ts";
import { gatewaysOf } from "../sandbox-addresses.ts";
import { withHost } from "../test-host.ts";
import { joinToHost, outsideAddresses } from "../uplink.ts";
import { attackPolicies } from "./policy-attacks.ts";

needsKernel("nftables bridge", "br_netfilter");

test("crafted frames cannot bypass ingress or egress policies on a bridge network", () =>
  withHost(async (host) => {
    await joinToHost(host);
    const site = { host, network: await host.controller.createNetwork("bridge", "net", { ipv6: true }) };
    const outside = { netns: host.outside.path, link: "wire0", addresses: outsideAddresses };
    await attackPolicies({
      near: site,
      far: site,
      gateways: gatewaysOf(site.network),
      outside,
      announce: async () => {},
    });
  }));
