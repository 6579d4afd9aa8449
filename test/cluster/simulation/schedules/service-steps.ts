import { Services } from "../../../../src/services/manager/services.ts";
import { type Fixture, fixedNetworks, type ScheduleStep } from "./fixture.ts";
import { type ServiceConfig, type ServiceKind, ServiceModel } from "./service-model.ts";

/** The label set on every host except the first and the attacker. */
export const trustedLabel = { trusted: "yes" };

const maxServices = 4;

function placement({ dice, hosts, attacker }: Fixture): Pick<ServiceKind, "constraints" | "hosts"> {
  const named = dice.pick(hosts.filter((host) => host !== attacker));
  return dice.pick([
    { constraints: [], hosts },
    { constraints: [], hosts },
    { constraints: ["node.labels.trusted==yes"], hosts: hosts.slice(1, -1) },
    { constraints: [`node.hostname==${named.name}`], hosts: [named] },
  ]);
}

/** Creates a service unless the limit has been reached. */
export async function createService(fixture: Fixture): Promise<void> {
  const { dice, services } = fixture;
  if (services.filter(({ last }) => last !== undefined).length >= maxServices) return;
  const storage = dice.pick(["none", "none", "local", "network"] as const);
  const service = new ServiceModel({
    name: fixture.newName("service"),
    mode: dice.oneIn(4) ? "global" : "replicated",
    network: dice.pick(fixedNetworks),
    startsFirst: storage === "none" && dice.oneIn(2),
    storage,
    failover: storage === "network" ? dice.pick(["auto", "manual"] as const) : undefined,
    ...placement(fixture),
  });
  services.push(service);
  await deploy(fixture, service);
}

/** Removes a service and immediately creates it again, while its old tasks are still running. */
async function redeploy(fixture: Fixture): Promise<void> {
  await change(fixture, () => undefined);
  const service = fixture.dice.any(fixture.services.filter(({ last }) => last === undefined));
  if (service !== undefined && fixture.quorate.length > 0) await deploy(fixture, service);
}

async function drain(fixture: Fixture): Promise<void> {
  const host = fixture.dice.pick(fixture.hosts);
  if (fixture.quorate.length === 0) return;
  fixture.drained.add(host);
  await fixture.command(`drain ${host.name}`, (manager) =>
    manager.updateNode(fixture.idOf(host), { availability: "drain" }),
  );
}

/** Reactivates all drained nodes. */
export async function undrain(fixture: Fixture): Promise<void> {
  for (const host of fixture.quorate.length === 0 ? [] : fixture.drained) {
    if (
      !(await fixture.command(`activate ${host.name}`, (manager) =>
        manager.updateNode(fixture.idOf(host), { availability: "active" }),
      ))
    )
      continue;
    fixture.drained.delete(host);
    fixture.lastEviction.set(host, fixture.now);
  }
}

async function deploy(fixture: Fixture, service: ServiceModel): Promise<void> {
  const config = { replicas: fixture.dice.between(1, 3), generation: service.generation + 1 };
  const confirm = service.begin(config);
  const { name, mode, constraints, storage } = service.kind;
  const what = `create ${name}, ${mode} ${config.replicas} ${constraints}, storage ${storage}`;
  if (await fixture.command(what, (manager) => Services.of(manager).create(service.specOf(config))))
    confirm(fixture.now);
}

/** Updates a random service to the result of `next`, or removes it if that is undefined. */
async function change(
  fixture: Fixture,
  next: (last: ServiceConfig) => ServiceConfig | undefined,
): Promise<void> {
  const service = fixture.dice.any(fixture.services.filter(({ last }) => last !== undefined));
  if (service?.last === undefined || fixture.quorate.length === 0) return;
  const { name } = service.kind;
  const config = next(service.last);
  const confirm = service.begin(config);
  const isDone = await fixture.command(`make ${name} ${JSON.stringify(config) ?? "go"}`, (manager) => {
    const services = Services.of(manager);
    if (config === undefined) return services.remove(name);
    return services.update(name, service.specOf(config), services.find(name).version);
  });
  if (isDone) confirm(fixture.now);
}

function exitTask(fixture: Fixture): void {
  const host = fixture.dice.pick(fixture.hosts);
  const container = fixture.dice.any(host.containers.running());
  if (container === undefined) return;
  fixture.note(`${container.name} exits on ${host.name}`);
  host.containers.exit(container.task, fixture.dice.between(0, 1));
}

/** Service operations, node drains and task exits. */
export const serviceSteps: readonly ScheduleStep[] = [
  [3, createService],
  [3, (fixture) => change(fixture, (last) => ({ ...last, replicas: fixture.dice.between(0, 4) }))],
  [2, (fixture) => change(fixture, (last) => ({ ...last, generation: last.generation + 1 }))],
  [1, (fixture) => change(fixture, () => undefined)],
  [2, exitTask],
  [1, redeploy],
  [1, drain],
  [2, undrain],
];
