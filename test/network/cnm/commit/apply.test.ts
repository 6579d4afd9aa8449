import assert from "node:assert/strict";
import { test } from "node:test";
import { macFromIpv4, parseAddress, parseIpv4 } from "../../../../src/core/index.ts";
import { type Changes, Reconciler } from "../../../../src/linux/reconciler/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { idOf } from "../samples.ts";
import { withFakeHost } from "../world.ts";

test("withdraws the name of a remote endpoint that ends while its network's new facts wait to be staged", (t) =>
  withFakeHost(
    async (world) => {
      const { controller, resources } = world;
      const { id: network } = await controller.createNetwork("overlay", "net", {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
      });
      await controller.createSandbox("local", { endpoints: [{ network: { id: network } }] });
      const address = parseIpv4("10.7.0.107");
      const location = {
        node: idOf("node"),
        vtep: parseAddress("192.0.2.2"),
        macAddress: macFromIpv4(address),
      };
      const endpoint = { ...location, id: idOf("far"), network, names: ["faraway"], addresses: [address] };
      await controller.updateRemotes([{ kind: "endpoint", endpoint }]);
      const isPublished = () => JSON.stringify(resources.all).includes("faraway");
      assert.ok(isPublished());

      // The first published port changes the network's facts, so that it can carry IPv6 clients.
      const stage = Reconciler.prototype.stageAfterPending;
      let ended: Promise<void> | undefined;
      t.mock.method(Reconciler.prototype, "stageAfterPending", function (this: Reconciler, changes: Changes) {
        const busy = this.drift();
        const staged = stage.call(this, changes);
        ended ??= controller.updateRemotes([{ kind: "end", id: endpoint.id }]);
        return Promise.all([busy, staged]);
      });
      const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
      const service = { id: idOf("api"), network, name: "api", aliases: [], vips: [], ports };
      await controller.setServices([{ ...service, balance: "round-robin" }]);
      await (ended ?? assert.fail("nothing was staged"));
      await world.settle();
      assert.ok(!isPublished());
    },
    { overlay: overlayFacts() },
  ));
