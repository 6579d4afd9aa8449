// Attacks that a compromised worker can mount with the gossip key.

import { writeEntry } from "../../../../src/cluster/node/endpoint-entry.ts";
import { addressFromBigInt, type Id, parseMac, rangeOf } from "../../../../src/core/index.ts";
import type { Announcement } from "../../../../src/drivers/index.ts";
import { virtualIdOf, virtualTable } from "../../../../src/services/records.ts";
import { forgeDeath, forgeEntry } from "./forger.ts";
import { lastingNetworks, type Scene, type Step } from "./scene.ts";

/** The MAC address prefix of forged endpoints. */
const madeUpMac = "02:66:00:00:00:";

async function declareDead(scene: Scene): Promise<void> {
  const victim = scene.dice.pick(scene.hosts.slice(0, -1));
  const rounds = scene.dice.pick([1, 10, 50]);
  if (!scene.liar.isUp) return;
  scene.note(`attacker says ${rounds} times that ${victim.name} is dead`);
  for (let round = 0; round < rounds; round++) {
    forgeDeath(scene, scene.idOf(victim));
    await scene.wait(200);
  }
}

/** Returns the real endpoints of the honest hosts on a network. */
function othersEndpoints(scene: Scene, network: Id) {
  return scene.up
    .filter((host) => host !== scene.liar)
    .flatMap((host) => [...host.node.overlay.told.values()].map((endpoint) => ({ host, endpoint })))
    .filter(({ endpoint }) => endpoint.network === network);
}

/** Forges an endpoint that claims to be a service backend, often with another host's address. */
function madeUp(scene: Scene): Announcement | undefined {
  const { dice, liar } = scene;
  if (!liar.isUp) return undefined;
  const { networks } = liar.node.records;
  const services = [...liar.node.records.all(virtualTable).values()];
  const name = dice.pick(lastingNetworks);
  const overlay = networks.find((one) => one.name === name);
  if (overlay === undefined) return undefined;
  const service = dice.any(services.filter(({ network }) => network === overlay.id));
  const { family, last } = rangeOf(dice.pick(overlay.subnets).subnet);
  const free = [addressFromBigInt(family, last - BigInt(dice.between(1, 9)))];
  const stolen = dice.any(othersEndpoints(scene, overlay.id))?.endpoint.addresses ?? free;
  return {
    id: dice.id(),
    network: overlay.id,
    names: [service?.name ?? "ghost"],
    addresses: dice.pick([free, free, stolen, service?.vips ?? free]),
    macAddress: parseMac(madeUpMac + dice.between(10, 99)),
    backend: { service: service?.id ?? virtualIdOf(dice.id(), overlay.id), weight: 100 },
  };
}

function held(spec: Announcement) {
  return { kind: "held", type: "announcement", id: spec.id, spec, within: [] } as const;
}

/** The attacker's daemon keeps announcing the endpoint until {@link stopLying} or until it exits. */
async function announceMadeUp(scene: Scene): Promise<void> {
  const endpoint = madeUp(scene);
  if (endpoint === undefined) return;
  const what = `attacker announces ${JSON.stringify(endpoint)}`;
  await scene.attempt(what, () => scene.liar.node.overlay.announcer.acquire(held(endpoint)));
  await scene.wait(50);
}

async function sendMalformed(scene: Scene): Promise<void> {
  const { dice, liar } = scene;
  const lies: readonly Record<string, unknown>[] = [
    { vtep: dice.pick(scene.hosts.slice(0, -1)).address },
    { vtep: "fd18::3" },
    { addresses: ["203.0.113.7"] },
    { addresses: ["fd00::7"] },
    { epoch: "zzzz" },
    { epoch: "f".repeat(1100) },
    { names: ["a\nb"], backend: 7 },
    { key: "k".repeat(600) },
    { key: "../x" },
  ];
  scene.note("attacker sends malformed entries");
  for (const lie of lies) {
    const endpoint = madeUp(scene);
    if (endpoint === undefined) return;
    const { id, network, ...fields } = endpoint;
    const value = JSON.stringify({
      ...fields,
      vtep: liar.address,
      epoch: liar.node.overlay.peers.epoch,
      ...lie,
    });
    forgeEntry(scene, {
      change: "create",
      node: scene.idOf(liar),
      network,
      key: String(lie.key ?? id),
      value,
    });
  }
  await scene.wait(10);
}

/** Deletes, modifies or hijacks a legitimate entry, or adds one in its author's name. */
async function forgeAuthor(scene: Scene): Promise<void> {
  const { dice, liar } = scene;
  const network = madeUp(scene)?.network;
  const real = network && dice.any(othersEndpoints(scene, network));
  if (network === undefined || real === undefined) return;
  const { host, endpoint } = real;
  const author = { vtep: host.address, epoch: host.node.overlay.peers.epoch };
  const [what, lie] = dice.pick([
    ["deletes", { change: "delete" }],
    ["renames", { value: writeEntry({ ...endpoint, names: ["ghost"] }, author) }],
    ["forges the epoch of", { value: writeEntry(endpoint, { ...author, epoch: "f".repeat(28) }) }],
    ["takes over", { node: scene.idOf(liar) }],
    ["copies", { key: dice.id() }],
  ] as const);
  scene.note(`attacker ${what} the entry of ${endpoint.addresses} on ${host.name}`);
  const entry = { node: scene.idOf(host), network, key: endpoint.id, value: writeEntry(endpoint, author) };
  for (let left = dice.between(1, 3); left > 0; left--) {
    forgeEntry(scene, { change: "update", ...entry, ...lie });
    await scene.wait(300);
  }
}

/** Withdraws the forged endpoints that the attacker's daemon is announcing. */
export async function stopLying({ liar }: Scene): Promise<void> {
  const { overlay } = liar.node;
  for (const one of [...overlay.told.values()].filter(({ macAddress }) =>
    macAddress?.startsWith(madeUpMac),
  )) {
    await overlay.announcer.release(held(one));
    overlay.leaveNetwork({ id: one.network }, one.id);
  }
}

export const lyingGossip: readonly Step[] = [
  [2, declareDead],
  [3, announceMadeUp],
  [2, sendMalformed],
  [2, forgeAuthor],
];
