import assert from "node:assert/strict";
import { test } from "node:test";
import { StackSpec, type StackSpecInput } from "../../src/api/index.ts";
import { networkView } from "../../src/containers/networking/network-view.ts";
import { HostServices } from "../../src/services/index.ts";
import { front, ServiceFixture } from "../cluster/simulation/service-fixture.ts";
import { dbPolicy } from "./policy-fixture.ts";

const reason =
  "policies are not supported on networks with the lan option, because containers can choose their own addresses";
const withAdvice = `${reason}: use an overlay network without this option`;
const rejection = {
  code: "POLICY_REJECTED",
  details: { problems: [`policy db: network: ${withAdvice}`], parts: ["policy db: network"] },
};

test("explains that policies are unsupported on a network with the lan driver option", async () => {
  const fixture = await ServiceFixture.create(1);
  const during = <T>(work: Promise<T>) => fixture.cluster.during(work);
  const { node, policies, controller } = fixture.host(1);
  await during(node.networks.create({ ...front, name: "ha", options: { lan: "" } }));
  await fixture.pass(1);
  const services = new HostServices(
    node,
    fixture.manager.clock,
    async () => "",
    policies,
    async () => undefined,
  );
  const deploy = (network: string, more: Partial<StackSpecInput> = {}) =>
    during(
      services.deployStack(
        "shop",
        StackSpec.parse({ Services: [], Policies: [{ ...dbPolicy, network }], ...more }),
      ),
    );

  for (const DryRun of [true, false])
    await assert.rejects(
      during(policies.applyPolicies({ Policies: [{ ...dbPolicy, network: "ha" }], DryRun })),
      rejection,
    );
  await assert.rejects(deploy("ha"), rejection);
  await assert.rejects(
    deploy("shop_ha", { Networks: [{ Name: "shop_ha", Options: { lan: "true" } }] }),
    rejection,
  );
  await fixture.pass(1);
  assert.deepEqual(
    [policies.policies({}), controller.networks().filter(({ name }) => name === "shop_ha")],
    [[], []],
  );

  const notices = async (name: string) => [
    (await during(policies.matrix(name))).Warnings,
    networkView(controller.network(name).info()).NoPolicy,
  ];
  assert.deepEqual(await notices("ha"), [[reason], withAdvice]);
  assert.deepEqual(await notices("front"), [[], undefined]);
  await during(controller.createNetwork("bridge", "closed", { internal: true }));
  assert.match(String(await notices("closed")), /^network closed is internal/);
});
