import assert from "node:assert/strict";
import { test } from "node:test";
import { floodFindings } from "../../../src/diagnostics/doctor/flood-findings.ts";
import { droppedFloods, hostLinkName, tunnelName } from "../../../src/network/drivers/index.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

test("names each container or host that exceeded the broadcast and multicast rate limit", async () => {
  const fixture = await ServiceFixture.create(1);
  for (const name of ["calm", "loud"]) await fixture.run(1, name);
  const { controller } = fixture.host(1);
  const network = controller.network("front");
  const loud = network.endpoints().find(({ name }) => name === "loud") ?? assert.fail();
  const found = (counts: Readonly<Record<string, number>>) => {
    const elements = Object.entries(counts).map(([port, packets]) => ({ key: [port], packets }));
    return floodFindings(
      { elementsInSet: (member) => (member === droppedFloods ? elements : []) },
      controller,
    ).map(({ Level, Check, Found, Advice }) => `${Level}: ${Check}: ${Found}: ${Advice}`);
  };
  assert.deepEqual([found({}), found({ "veth-gone": 3 })], [[], []]);
  const [container, host, ...more] = found({ [hostLinkName(loud.id)]: 7, [tunnelName(network.id)]: 9 });
  assert.match(
    container ?? "",
    /^warning: flooding on front: 7 frames from loud were dropped .* within the last 10 minutes: keep .* within 1000 frames and 1 MB per second/,
  );
  assert.match(
    host ?? "",
    /^warning: flooding on front: 9 frames from this host were dropped .*: look for a host process/,
  );
  assert.deepEqual(more, []);
});
