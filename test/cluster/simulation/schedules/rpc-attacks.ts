// Malicious RPCs that a compromised worker sends to the managers with its own certificate.

import type { NodeInfo } from "../../../../src/cluster/protocol.ts";
import type { ManagerCaller } from "../../../../src/cluster/rpc/manager-route.ts";
import { managerRoutes } from "../../../../src/cluster/rpc/routes.ts";
import { addressFromBigInt, rangeOf } from "../../../../src/core/index.ts";
import { reportTasks } from "../../../../src/services/manager/routes.ts";
import type { Fixture, ScheduleStep } from "./fixture.ts";

async function send(
  fixture: Fixture,
  what: string,
  request: (manager: ManagerCaller) => Promise<unknown>,
): Promise<void> {
  const { attacker } = fixture;
  if (attacker.isUp) await fixture.attempt(`attacker ${what}`, () => request(attacker.node.managers));
}

function reportOthersTasks(fixture: Fixture): Promise<void> {
  const State = fixture.dice.pick(["failed", "complete", "shutdown", "orphaned", "rejected"] as const);
  const Tasks = fixture.hosts
    .flatMap((host) => (host === fixture.attacker ? [] : host.containers.running()))
    .map(({ task }) => ({ Task: task, State, Message: "a lie" }));
  return send(fixture, `reports the others' tasks as ${State}`, (manager) =>
    manager.call(reportTasks, { Tasks }),
  );
}

function forgeNodeInfo(fixture: Fixture): Promise<void> {
  const { dice, hosts, attacker } = fixture;
  const victim = dice.pick(hosts.slice(0, -1));
  const forged = dice.pick<Partial<NodeInfo>>([
    { Hostname: victim.name },
    { Hostname: fixture.idOf(victim).slice(0, 12) },
    { Address: victim.address },
    { DataAddress: victim.address },
    { Mtu: 1280 },
  ]);
  const real = {
    Hostname: attacker.name,
    Version: "",
    Address: attacker.address,
    DataAddress: attacker.address,
  };
  const facts = { ...real, Subnets: [], Mtu: 1500, HasEtcd: true, ...forged };
  return send(fixture, `says ${JSON.stringify(forged)}`, (manager) =>
    manager.call(managerRoutes.update, facts),
  );
}

async function claimAddresses(fixture: Fixture): Promise<void> {
  const { dice, attacker } = fixture;
  const overlay = dice.any(attacker.isUp ? attacker.node.records.networks : []);
  if (overlay === undefined) return;
  const { subnet } = dice.pick(overlay.subnets);
  const { family, first } = rangeOf(subnet);
  const addresses = Array.from({ length: 64 }, (_, i) => addressFromBigInt(family, first + BigInt(i + 1)));
  const claim = dice.pick([{ Kept: addresses }, { Chosen: addresses.slice(0, 8) }, { Count: 64 }]);
  const request = { Subnet: subnet, Kept: [], Chosen: [], Count: 0, Recall: true, Revision: 0, ...claim };
  await send(fixture, `claims addresses of ${subnet}`, (manager) =>
    manager.call(managerRoutes.assignAddresses, request, overlay.id),
  );
}

export const rpcAttacks: readonly ScheduleStep[] = [
  [1, reportOthersTasks],
  [2, forgeNodeInfo],
  [1, claimAddresses],
];
