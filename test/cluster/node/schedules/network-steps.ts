import type { Network } from "../../../../src/cnm/index.ts";
import type { MemoryHost } from "../memory-cluster.ts";
import { lastingNetworks, type Scene, type Step } from "./scene.ts";

/** Deliberately few names, so that new networks often reuse the name of a removed one. */
const passingNetworks = ["red", "blue"];

export function overlaysOn({ controller }: MemoryHost): readonly Network[] {
  return controller.networks().filter(({ driver }) => driver === "overlay");
}

/** Creates an overlay network and returns whether it succeeded. */
export function createNetwork(scene: Scene, name: string): Promise<boolean> {
  const isBack = name === lastingNetworks[1];
  const options: Record<string, string> = isBack ? { encrypted: "" } : {};
  return scene.command(`create network ${name}`, async (manager, { node }) => {
    const { id } = await node.networks.create({
      name,
      ipv6: isBack,
      internal: false,
      subnets: [],
      options,
      labels: {},
    });
    scene.createdNetworks.push(...manager.networks().filter((overlay) => overlay.id === id));
  });
}

/** Starts a container. The caller must advance virtual time. */
export function runContainer(scene: Scene, host: MemoryHost, network: string): Promise<boolean> {
  const name = scene.newName("box");
  const { controller } = host;
  scene.note(`${host.name}: run ${name} on ${network}`);
  return scene.succeeds(name, () =>
    controller.createSandbox(name, { endpoints: [{ network: controller.network(network) }] }),
  );
}

async function runAnywhere(scene: Scene): Promise<void> {
  const host = scene.dice.any(scene.up);
  const network = host && scene.dice.any(overlaysOn(host));
  if (host !== undefined && network !== undefined)
    await scene.during(runContainer(scene, host, network.name));
}

async function removeContainer(scene: Scene): Promise<void> {
  const host = scene.dice.any(scene.up);
  const boxes = host?.controller.sandboxes().filter(({ containerId }) => containerId.startsWith("box"));
  const box = scene.dice.any(boxes ?? []);
  if (box !== undefined) await scene.attempt(`${host?.name}: remove ${box.containerId}`, () => box.delete());
}

/** Creates a network, or removes it if it exists. Sometimes races with a container start. */
async function createOrRemove(scene: Scene): Promise<void> {
  const { dice, cluster } = scene;
  const name = dice.pick(passingNetworks);
  const id = scene.deciding[0]?.node.records.networks.find((overlay) => overlay.name === name)?.id;
  const host = dice.any(scene.up);
  if (id === undefined) {
    await createNetwork(scene, name);
    await scene.wait(50);
    if (host !== undefined && dice.oneIn(2)) await scene.during(runContainer(scene, host, name));
    return;
  }
  const force = dice.oneIn(2);
  const soon = () => new Promise<void>((resolve) => cluster.time.after(dice.between(0, 15), resolve));
  const racing = host && dice.oneIn(2) ? soon().then(() => runContainer(scene, host, name)) : undefined;
  const isRemoved = await scene.command(`remove network ${name}${force ? " by force" : ""}`, (_, { node }) =>
    soon().then(() => node.networks.remove(id, { force })),
  );
  if (isRemoved && !force) scene.removedNetworks.add(id);
  if (racing !== undefined) await scene.during(racing);
}

/**
 * Force-removes a network that an unreachable host is using, then creates a new one. Random steps would
 * rarely produce this sequence.
 */
async function replaceUsedNetwork(scene: Scene): Promise<void> {
  const { dice, cluster } = scene;
  const name = dice.pick(passingNetworks);
  const host = dice.any(scene.up.filter((one) => one !== scene.hosts[0]));
  if (host === undefined || !(await createNetwork(scene, name))) return;
  await scene.wait(50);
  if (!(await scene.during(runContainer(scene, host, name)))) return;
  const { id } = host.controller.network(name);
  scene.note(`lose ${host.name}`);
  if (dice.oneIn(2)) await host.stop();
  else for (const other of scene.hosts) if (other !== host) cluster.cut(host, other);
  await scene.wait(host.isUp ? 9500 : 100);
  await scene.command(`remove network ${name} by force`, (_, { node }) =>
    node.networks.remove(id, { force: true }),
  );
  await createNetwork(scene, dice.pick(passingNetworks));
}

/** User operations on networks and standalone containers. */
export const networkSteps: readonly Step[] = [
  [5, runAnywhere],
  [3, removeContainer],
  [6, createOrRemove],
  [1, replaceUsedNetwork],
];
