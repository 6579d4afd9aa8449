import { Services } from "../../../../src/services/manager/services.ts";
import { type Order, OrderedService, type ServiceKind } from "./ordered-service.ts";
import { lastingNetworks, type Scene, type Step } from "./scene.ts";

/** The label set on every host except the first and the attacker. */
export const trustedLabel = { trusted: "yes" };

const mostServices = 4;

function placement({ dice, hosts, liar }: Scene): Pick<ServiceKind, "constraints" | "hosts"> {
  const named = dice.pick(hosts.filter((host) => host !== liar));
  return dice.pick([
    { constraints: [], hosts },
    { constraints: [], hosts },
    { constraints: ["node.labels.trusted==yes"], hosts: hosts.slice(1, -1) },
    { constraints: [`node.hostname==${named.name}`], hosts: [named] },
  ]);
}

/** Creates a service unless the limit has been reached. */
export async function createService(scene: Scene): Promise<void> {
  const { dice, services } = scene;
  if (services.filter(({ last }) => last !== undefined).length >= mostServices) return;
  const storage = dice.pick(["none", "none", "local", "network"] as const);
  const service = new OrderedService({
    name: scene.newName("service"),
    mode: dice.oneIn(4) ? "global" : "replicated",
    network: dice.pick(lastingNetworks),
    startsFirst: storage === "none" && dice.oneIn(2),
    storage,
    failover: storage === "network" ? dice.pick(["auto", "manual"] as const) : undefined,
    ...placement(scene),
  });
  services.push(service);
  await deploy(scene, service);
}

/** Removes a service and immediately creates it again, while its old tasks are still running. */
async function redeploy(scene: Scene): Promise<void> {
  await change(scene, () => undefined);
  const service = scene.dice.any(scene.services.filter(({ last }) => last === undefined));
  if (service !== undefined && scene.deciding.length > 0) await deploy(scene, service);
}

async function drain(scene: Scene): Promise<void> {
  const host = scene.dice.pick(scene.hosts);
  if (scene.deciding.length === 0) return;
  scene.drained.add(host);
  await scene.command(`drain ${host.name}`, (manager) =>
    manager.updateNode(scene.idOf(host), { availability: "drain" }),
  );
}

/** Reactivates all drained nodes. */
export async function undrain(scene: Scene): Promise<void> {
  for (const host of scene.deciding.length === 0 ? [] : scene.drained) {
    if (
      !(await scene.command(`activate ${host.name}`, (manager) =>
        manager.updateNode(scene.idOf(host), { availability: "active" }),
      ))
    )
      continue;
    scene.drained.delete(host);
    scene.lastEviction.set(host, scene.now);
  }
}

async function deploy(scene: Scene, service: OrderedService): Promise<void> {
  const order = { replicas: scene.dice.between(1, 3), edition: service.edition + 1 };
  const confirm = service.begin(order);
  const { name, mode, constraints, storage } = service.kind;
  const what = `create ${name}, ${mode} ${order.replicas} ${constraints}, storage ${storage}`;
  if (await scene.command(what, (manager) => Services.of(manager).create(service.specOf(order))))
    confirm(scene.now);
}

/** Updates a random service to the result of `next`, or removes it if that is undefined. */
async function change(scene: Scene, next: (last: Order) => Order | undefined): Promise<void> {
  const service = scene.dice.any(scene.services.filter(({ last }) => last !== undefined));
  if (service?.last === undefined || scene.deciding.length === 0) return;
  const { name } = service.kind;
  const order = next(service.last);
  const confirm = service.begin(order);
  const isDone = await scene.command(`make ${name} ${JSON.stringify(order) ?? "go"}`, (manager) => {
    const services = Services.of(manager);
    if (order === undefined) return services.remove(name);
    return services.update(name, service.specOf(order), services.find(name).version);
  });
  if (isDone) confirm(scene.now);
}

function exitTask(scene: Scene): void {
  const host = scene.dice.pick(scene.hosts);
  const container = scene.dice.any(host.containers.running());
  if (container === undefined) return;
  scene.note(`${container.name} exits on ${host.name}`);
  host.containers.exit(container.task, scene.dice.between(0, 1));
}

/** Service operations, node drains and task exits. */
export const serviceSteps: readonly Step[] = [
  [3, createService],
  [3, (scene) => change(scene, (last) => ({ ...last, replicas: scene.dice.between(0, 4) }))],
  [2, (scene) => change(scene, (last) => ({ ...last, edition: last.edition + 1 }))],
  [1, (scene) => change(scene, () => undefined)],
  [2, exitTask],
  [1, redeploy],
  [1, drain],
  [2, undrain],
];
