import assert from "node:assert/strict";
import { test } from "node:test";
import { StackSpec } from "../../../src/api/index.ts";
import { isWeftError } from "../../../src/core/index.ts";
import { clashRpc, HostServices } from "../../../src/services/index.ts";
import type { Clash } from "../../../src/services/model/clashes.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

const project = { name: "shop", engine: "docker" } as const;
const web = (Mode: string, fields = {}, Name = "web") => ({
  Name,
  Container: { Command: { Args: ["serve"] } },
  Ports: [80, 81].map((Published) => ({ Published, Target: Published, Mode })),
  ...fields,
});
const on = (number: number) => ({ Constraints: [`node.hostname==host${number}`] });

async function cluster() {
  const fixture = await ServiceFixture.create(2);
  const { node, policies } = fixture.host(1);
  const services = new HostServices(node, fixture.manager.clock, async () => "", policies);
  /** Makes host2 report a clash with every requested network or port. */
  const occupy = (clash: Omit<Clash, "at">) =>
    fixture
      .host(2)
      .node.nodeRpc.handle(clashRpc, ({ networks, ports }) =>
        (clash.kind === "name" ? networks : ports).map((_, at) => ({ ...clash, at })),
      );
  /** Returns the error, which must be the same in a dry run. */
  const deploy = async (stack: object) => {
    const attempt = (DryRun: boolean) =>
      fixture.cluster.during(services.deployStack("app", StackSpec.parse({ ...stack, DryRun }))).then(
        () => "",
        (error: unknown) => (isWeftError(error) ? error.message : assert.fail(String(error))),
      );
    const planned = await attempt(true);
    assert.equal(await attempt(false), planned);
    return planned;
  };
  return { fixture, occupy, deploy };
}

const inUse =
  /^service web: port 80-81\/tcp is in use on host2 by it\. Free the port, or publish a different port$/;

/** Each case is [what host2 has, the deployed service, the new one, whether that is rejected]. */
const cases: Readonly<Record<string, readonly [Clash["kind"], object | undefined, object, boolean]>> = {
  "a mesh port, even if no task runs there": ["port", undefined, web("ingress", on(1)), true],
  "a host-mode port on an eligible node": ["port", undefined, web("host"), true],
  "a host-mode port on an excluded node": ["port", undefined, web("host", on(1)), false],
  "a task's port, if another node is free": ["task", undefined, web("host"), false],
  "a task's port, if too few nodes are free": ["task", undefined, web("host", { Replicas: 2 }), true],
  "a task's port, for a global service": ["task", undefined, web("host", { Mode: "global" }), true],
  "a port that the service already publishes": [
    "port",
    web("ingress"),
    web("ingress", { Replicas: 2 }),
    false,
  ],
  "a port that moves within the stack": ["port", web("ingress", {}, "old"), web("ingress"), false],
  "a host-mode port that joins the mesh": ["port", web("host", on(1)), web("ingress", on(1)), true],
  "a host-mode port that moves there": ["port", web("host", on(1)), web("host", on(2)), true],
  "a port that the service had on the host's network": [
    "port",
    { Name: "web", Container: { Command: { Args: ["serve"] }, NetworkMode: "host" } },
    web("ingress"),
    false,
  ],
};

for (const [what, [kind, before, after, isRejected]] of Object.entries(cases))
  test(`${isRejected ? "rejects" : "accepts"} a clash with ${what}`, async () => {
    const { occupy, deploy } = await cluster();
    if (before !== undefined) assert.equal(await deploy({ Services: [before] }), "");
    occupy({ kind, holder: "it" });
    assert.match(await deploy({ Services: [after], Prune: true }), isRejected ? inUse : /^$/);
  });

test("rejects a new network whose name an engine has, but not an existing one", async () => {
  const { occupy, deploy } = await cluster();
  await deploy({ Networks: [{ Name: "old" }], Services: [] });
  occupy({ kind: "name", holder: "Docker", project });
  assert.equal(
    await deploy({ Networks: [{ Name: "old" }, { Name: "new" }], Services: [] }),
    "network new: Docker on host2 already has a network with this name. Run docker compose -p shop down on host2, which keeps its volumes, or use a different name",
  );
});

test("rejects the first use of an external network whose name an engine has", async () => {
  const { occupy, deploy } = await cluster();
  const using = (Network: string) => ({
    Services: [{ Name: "web", Container: { Command: { Args: ["serve"] }, Networks: [{ Network }] } }],
  });
  await deploy({ ...using("old"), Networks: [{ Name: "old" }, { Name: "proxy" }] });
  occupy({ kind: "name", holder: "Docker" });
  assert.match(await deploy(using("proxy")), /^network proxy: Docker on host2 already has a network/);
  assert.equal(await deploy(using("old")), "");
});

test("a node that fails to respond, or tries to add to a command, doesn't block a deploy", async () => {
  const { occupy, deploy } = await cluster();
  occupy({ kind: "port", holder: "it", project: { ...project, name: "shop; reboot" } });
  assert.equal(await deploy({ Services: [web("ingress")] }), "");
});
