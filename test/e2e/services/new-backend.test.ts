import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { LinuxKernel, meshTableName, serviceTableName } from "../../../src/linux/kernel/index.ts";
import { overlayFacts } from "../../network/drivers/overlay/overlay-facts.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { withHost } from "../test-host.ts";
import { overlayOn, setWeight, vips, webOn } from "./vip-fixture.ts";

needsKernel("vxlan", "nftables bridge");

test("sets up reply routing for a new replica before load balancing traffic to it", (t) =>
  withHost(
    async (host) => {
      const { controller } = host;
      const network = await overlayOn(host);
      const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
      await controller.setServices([{ ...webOn(network), vips: [parseAddress(vips.ipv4)], ports }]);
      await controller.createSandbox("task", { endpoints: [{ network }] });
      const apply = t.mock.method(LinuxKernel.prototype, "apply");
      await setWeight(host, "task", 1);
      const changes = apply.mock.calls.map(({ arguments: [operations] }) => JSON.stringify(operations));
      const returnPath = changes.findIndex((change) => change.includes(meshTableName));
      const port = changes.findIndex(
        (change) => change.includes(serviceTableName) && change.includes("8080"),
      );
      assert.ok(
        returnPath >= 0 && returnPath < port,
        `return path in change ${returnPath}, port in change ${port}`,
      );
    },
    { overlay: overlayFacts() },
  ));
