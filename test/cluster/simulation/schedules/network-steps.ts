import type { Network } from "../../../../src/network/cnm/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import { type Fixture, fixedNetworks, type ScheduleStep } from "./fixture.ts";

/** Deliberately few names, so that new networks often reuse the name of a removed one. */
const tempNetworks = ["red", "blue"];

export function overlaysOn({ controller }: MemoryHost): readonly Network[] {
  return controller.networks().filter(({ driver }) => driver === "overlay");
}

/** Creates an overlay network and returns whether it succeeded. */
export function createNetwork(fixture: Fixture, name: string): Promise<boolean> {
  const isBack = name === fixedNetworks[1];
  const options: Record<string, string> = isBack ? { encrypted: "" } : {};
  return fixture.command(`create network ${name}`, async (manager, { node }) => {
    const { id } = await node.networks.create({
      name,
      ipv6: isBack,
      internal: false,
      subnets: [],
      options,
      labels: {},
    });
    fixture.createdNetworks.push(...manager.networks().filter((overlay) => overlay.id === id));
  });
}

/** Starts a container. The caller must advance virtual time. */
export function runContainer(fixture: Fixture, host: MemoryHost, network: string): Promise<boolean> {
  const name = fixture.newName("box");
  const { controller } = host;
  fixture.note(`${host.name}: run ${name} on ${network}`);
  return fixture.succeeds(name, () =>
    controller.createSandbox(name, { endpoints: [{ network: controller.network(network) }] }),
  );
}

async function runAnywhere(fixture: Fixture): Promise<void> {
  const host = fixture.dice.any(fixture.up);
  const network = host && fixture.dice.any(overlaysOn(host));
  if (host !== undefined && network !== undefined)
    await fixture.during(runContainer(fixture, host, network.name));
}

async function removeContainer(fixture: Fixture): Promise<void> {
  const host = fixture.dice.any(fixture.up);
  const boxes = host?.controller.sandboxes().filter(({ containerId }) => containerId.startsWith("box"));
  const box = fixture.dice.any(boxes ?? []);
  if (box !== undefined)
    await fixture.attempt(`${host?.name}: remove ${box.containerId}`, () => box.delete());
}

/** Creates a network, or removes it if it exists. Sometimes races with a container start. */
async function createOrRemove(fixture: Fixture): Promise<void> {
  const { dice, cluster } = fixture;
  const name = dice.pick(tempNetworks);
  const id = fixture.quorate[0]?.node.records.networks.find((overlay) => overlay.name === name)?.id;
  const host = dice.any(fixture.up);
  if (id === undefined) {
    await createNetwork(fixture, name);
    await fixture.wait(50);
    if (host !== undefined && dice.oneIn(2)) await fixture.during(runContainer(fixture, host, name));
    return;
  }
  const force = dice.oneIn(2);
  const soon = () => new Promise<void>((resolve) => cluster.time.after(dice.between(0, 15), resolve));
  const racing = host && dice.oneIn(2) ? soon().then(() => runContainer(fixture, host, name)) : undefined;
  const isRemoved = await fixture.command(
    `remove network ${name}${force ? " by force" : ""}`,
    (_, { node }) => soon().then(() => node.networks.remove(id, { force })),
  );
  if (isRemoved && !force) fixture.removedNetworks.add(id);
  if (racing !== undefined) await fixture.during(racing);
}

/**
 * Force-removes a network that an unreachable host is using, then creates a new one. Random steps would
 * rarely produce this sequence.
 */
async function replaceUsedNetwork(fixture: Fixture): Promise<void> {
  const { dice, cluster } = fixture;
  const name = dice.pick(tempNetworks);
  const host = dice.any(fixture.up.filter((one) => one !== fixture.hosts[0]));
  if (host === undefined || !(await createNetwork(fixture, name))) return;
  await fixture.wait(50);
  if (!(await fixture.during(runContainer(fixture, host, name)))) return;
  const { id } = host.controller.network(name);
  fixture.note(`lose ${host.name}`);
  if (dice.oneIn(2)) await host.stop();
  else for (const other of fixture.hosts) if (other !== host) cluster.cut(host, other);
  await fixture.wait(host.isUp ? 9500 : 100);
  await fixture.command(`remove network ${name} by force`, (_, { node }) =>
    node.networks.remove(id, { force: true }),
  );
  await createNetwork(fixture, dice.pick(tempNetworks));
}

/** User operations on networks and standalone containers. */
export const networkSteps: readonly ScheduleStep[] = [
  [5, runAnywhere],
  [3, removeContainer],
  [6, createOrRemove],
  [1, replaceUsedNetwork],
];
