import assert from "node:assert/strict";
import { test } from "node:test";
import { collectNodeInfo, withChoice } from "../../../src/cluster/node/node-info.ts";
import { type IpAddress, parseAddress, parsePrefix } from "../../../src/core/index.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

test("a node switches back to its original address once it is available again", async () => {
  const fixture = await ServiceFixture.create();
  const { address, facts, node } = fixture.host(3);
  const other = parseAddress("192.0.2.33");
  let { chosen = [] } = node.records.joined;
  const reportedWith = async (...addresses: readonly IpAddress[]) => {
    facts.localAddresses = addresses.map((one) => ({ address: one }));
    const info = await collectNodeInfo({ facts }, { advertise: other, chosen });
    chosen = withChoice(chosen, info);
    return [info.Address, info.DataAddress];
  };
  assert.deepEqual(await reportedWith(other, address), [address, address]);
  assert.deepEqual(await reportedWith(other), [other, other]);
  assert.deepEqual(await reportedWith(other, address), [address, address]);
  assert.equal(chosen.length, 2);
});

test("a node reports its nameservers and routes", async () => {
  const { address, facts } = (await ServiceFixture.create()).host(3);
  facts.resolvConfText = "nameserver 10.0.0.2";
  facts.routes = [{ destination: parsePrefix("10.0.1.0/24"), table: 52, link: "tun0", gateways: [] }];
  const { Used } = await collectNodeInfo(
    { facts, nameservers: [parseAddress("fd00::53")] },
    { advertise: address },
  );
  for (const server of ["10.0.0.2/32", "fd00::53/128"]) assert.ok(Used?.taken.includes(server), server);
  assert.ok(Used?.routed.includes("10.0.1.0/24"));
});

test("a node reports its containers' external DNS servers and extra hosts", async () => {
  const fixture = await ServiceFixture.create(1);
  const { address, facts, controller } = fixture.host(1);
  const inFront =
    controller
      .network("front")
      .info()
      .pools[0]?.pool.replace(/0\/24$/, "53") ?? assert.fail();
  await fixture.cluster.during(
    controller.createSandbox("box", {
      dns: ["10.0.7.2", inFront, "127.0.0.1"],
      extraHosts: { db: "fd00::5" },
    }),
  );
  const { Used } = await collectNodeInfo({ facts, controller }, { advertise: address });
  assert.deepEqual(
    Used?.routed.filter((prefix) => /\/(32|128)$/.test(prefix)),
    ["10.0.7.2/32", "fd00::5/128"],
  );
});
