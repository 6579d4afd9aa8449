// Malicious RPCs that a compromised worker sends to the managers with its own certificate.

import { managerRoutes } from "../../../../src/cluster/manager/routes.ts";
import type { ManagerCaller } from "../../../../src/cluster/manager-route.ts";
import type { NodeFacts } from "../../../../src/cluster/protocol.ts";
import { addressFromBigInt, rangeOf } from "../../../../src/core/index.ts";
import { reportTasks } from "../../../../src/services/routes.ts";
import type { Scene, Step } from "./scene.ts";

async function ask(
  scene: Scene,
  what: string,
  request: (manager: ManagerCaller) => Promise<unknown>,
): Promise<void> {
  const { liar } = scene;
  if (liar.isUp) await scene.attempt(`attacker ${what}`, () => request(liar.node.managers));
}

function reportOthersTasks(scene: Scene): Promise<void> {
  const State = scene.dice.pick(["failed", "complete", "shutdown", "orphaned", "rejected"] as const);
  const Tasks = scene.hosts
    .flatMap((host) => (host === scene.liar ? [] : host.containers.running()))
    .map(({ task }) => ({ Task: task, State, Message: "a lie" }));
  return ask(scene, `reports the others' tasks as ${State}`, (manager) =>
    manager.call(reportTasks, { Tasks }),
  );
}

function tellFalseFacts(scene: Scene): Promise<void> {
  const { dice, hosts, liar } = scene;
  const victim = dice.pick(hosts.slice(0, -1));
  const lie = dice.pick<Partial<NodeFacts>>([
    { Hostname: victim.name },
    { Hostname: scene.idOf(victim).slice(0, 12) },
    { Address: victim.address },
    { DataAddress: victim.address },
    { Subnets: ["0.0.0.0/0", "::/0"] },
    { Mtu: 1280 },
  ]);
  const truth = { Hostname: liar.name, Version: "", Address: liar.address, DataAddress: liar.address };
  const facts = { ...truth, Subnets: [], Mtu: 1500, HasEtcd: true, ...lie };
  return ask(scene, `says ${JSON.stringify(lie)}`, (manager) => manager.call(managerRoutes.update, facts));
}

async function claimAddresses(scene: Scene): Promise<void> {
  const { dice, liar } = scene;
  const overlay = dice.any(liar.isUp ? liar.node.records.networks : []);
  if (overlay === undefined) return;
  const { subnet } = dice.pick(overlay.subnets);
  const { family, first } = rangeOf(subnet);
  const addresses = Array.from({ length: 254 }, (_, i) => addressFromBigInt(family, first + BigInt(i + 1)));
  const greed = dice.pick([{ Kept: addresses }, { Chosen: addresses.slice(0, 8) }, { Count: 64 }]);
  const request = { Subnet: subnet, Kept: [], Chosen: [], Count: 0, Recall: true, Revision: 0, ...greed };
  await ask(scene, `claims addresses of ${subnet}`, (manager) =>
    manager.call(managerRoutes.assignAddresses, request, overlay.id),
  );
}

export const lyingRequests: readonly Step[] = [
  [1, reportOthersTasks],
  [2, tellFalseFacts],
  [1, claimAddresses],
];
