import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Id,
  macFromIpv4,
  newId,
  parseAddress,
  parseIpv4,
  systemRandom,
} from "../../../src/core/index.ts";
import { overlayFacts } from "../../network/drivers/overlay/overlay-facts.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { withHost } from "../test-host.ts";
import { overlayOn, vips, webOn } from "./vip-fixture.ts";

needsKernel("vxlan", "nftables bridge");

test("a remote host cannot hijack a service's DNS names with colliding endpoint names or IDs", () =>
  withHost(
    async (host) => {
      const { controller } = host;
      const network = await overlayOn(host);
      const box = await controller.createSandbox("box", {
        endpoints: [{ network, ipv4Address: "10.88.0.9" }],
      });
      const service = { ...webOn(network), vips: [parseAddress(vips.ipv4)] };
      const names = ["WEB", "web.net.", "tasks.web", "tasks.web.net"];
      const claim = (id: Id, number: number) => {
        const address = parseIpv4(`10.88.0.${number}`);
        const place = {
          addresses: [address],
          macAddress: macFromIpv4(address),
          vtep: parseAddress("192.0.2.2"),
        };
        const endpoint = { id, network: network.id, node: id, names: [`far${number}`, ...names], ...place };
        return controller.updateRemotes([{ kind: "endpoint", endpoint }]);
      };
      await claim(service.id, 66);
      await claim(box.endpoints()[0]?.id ?? assert.fail(), 67);
      await controller.setServices([service]);

      const assertNames = async () => {
        const dig = (name: string) => runProgram(box.key, "dig", ["+short", "@127.0.0.11", name]);
        const answers = await Promise.all([...names, "box", "far66", "far67"].map(dig));
        assert.deepEqual(
          answers.map((answer) => answer.trim()),
          [vips.ipv4, vips.ipv4, "", "", "10.88.0.9", "10.88.0.66", "10.88.0.67"],
        );
      };
      await assertNames();
      await controller.close().then(() => host.open());
      await assertNames();
    },
    { overlay: overlayFacts() },
  ));

test("a service alias shared by two stacks resolves to the service in the caller's own stack", () =>
  withHost(
    async (host) => {
      const { controller } = host;
      const network = await overlayOn(host);
      const serviceOf = (stack: string, vip: string) => ({
        ...webOn(network),
        id: newId(systemRandom),
        name: `${stack}_db`,
        aliases: ["db"],
        stack,
        vips: [parseAddress(vip)],
      });
      const [shop, other] = [serviceOf("my_shop", "10.88.0.100"), serviceOf("my", "10.88.0.101")];
      await controller.setServices([shop, other]);
      const task = await controller.createSandbox("my_shop_db.1.0123456789ab", {
        hostname: "db",
        endpoints: [{ network, ipv4Address: "10.88.0.9" }],
      });
      const endpoint = task.endpoints()[0] ?? assert.fail();
      const answers = async () => {
        const dig = (name: string) => runProgram(task.key, "dig", ["+short", "@127.0.0.11", name]);
        const all = await Promise.all(["db", "tasks.db", "peers.db"].map(dig));
        const rules = await runProgram(task.key, "nft", ["list", "ruleset"]);
        return [...all.map((answer) => answer.trim()), /: 10\.88\.0\.9\b/.test(rules)];
      };
      await endpoint.setBackend({ service: shop.id, weight: 0, isStarting: true });
      assert.deepEqual(await answers(), ["10.88.0.9", "", "10.88.0.9", false]);
      const client = await controller.createSandbox("my_shop_web", {
        endpoints: [{ network, ipv4Address: "10.88.0.10" }],
      });
      const answer = await runProgram(client.key, "dig", ["+short", "@127.0.0.11", "my_shop_db"]);
      assert.equal(answer.trim(), "10.88.0.100", "only the starting task resolves the service to itself");

      const peer = client.endpoints()[0] ?? assert.fail();
      const ownName = async () => (await answers())[0];
      for (const [vips, expected] of [
        [[], "10.88.0.10"],
        [shop.vips, "10.88.0.100"],
      ] as const) {
        await controller.setServices([{ ...shop, vips }, other]);
        await peer.setBackend({ service: shop.id, weight: 1 });
        assert.equal(await ownName(), expected, "a starting task finds its healthy peers");
        await peer.setBackend({ service: shop.id, weight: 0 });
        assert.equal(await ownName(), "10.88.0.9");
      }

      await endpoint.setBackend({ service: shop.id, weight: 1 });
      assert.deepEqual(await answers(), ["10.88.0.100", "10.88.0.9", "10.88.0.9", true]);
      await endpoint.setBackend({ service: shop.id, weight: 0 });
      assert.deepEqual(await answers(), ["10.88.0.100", "", "", true]);
    },
    { overlay: overlayFacts() },
  ));
