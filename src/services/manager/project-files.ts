// The managers' side of a stack's relative bind mounts. Mounts that were not uploaded refer to the *project
// directory* on the node where the stack was first deployed. The scheduler treats that directory as one
// local volume that the services share.

import { relative, resolve } from "node:path";
import { bundleLabel, type SecretCreate, type ServiceSpec, type StackChange } from "../../api/index.ts";
import { stackLabel, WeftError } from "../../core/index.ts";
import type { Transaction } from "../../core/store/index.ts";
import { retainedSpecs } from "../model/last-deploy.ts";
import { serviceTable } from "../model/records.ts";
import { projectOf, type VolumeBinding, volumeBindingKey, volumeBindingTable } from "../model/storage.ts";
import { deleteSecret, latestSecrets } from "../secrets/index.ts";

/**
 * Binds a service to the node that has its project directory, which is `origin` on the first deploy. Returns
 * the spec with that node's paths, since another manager may keep the Compose file in a different directory.
 * Throws VOLUME_CONFLICT if the bound node itself deploys from a different directory.
 */
export function bindProject(
  transaction: Transaction,
  requested: ServiceSpec,
  origin: VolumeBinding["node"] | undefined,
  now: number,
): ServiceSpec {
  const spec = withExistingPin(transaction, requested);
  const project = projectOf(spec);
  if (project === undefined || origin === undefined) return spec;
  const volume = project.Volume;
  const bindings = volumeBindingTable.find(transaction, "volume", volume);
  const { node = { id: origin.id, hostname: origin.hostname }, directory = project.Dir } = bindings[0] ?? {};
  if (node.id === origin.id && directory !== project.Dir)
    throw new WeftError(
      "VOLUME_CONFLICT",
      `the stack's relative bind mounts are in ${directory}, not ${project.Dir}. Deploy from there, or stop the services, move the data and run weft volume release ${volume}`,
    );
  // Binding the first replica is enough, because the others follow a shared volume.
  const key = volumeBindingKey(spec.Name, 1, volume);
  if (!volumeBindingTable.has(transaction, key))
    volumeBindingTable.put(transaction, key, {
      volume,
      service: spec.Name,
      slot: 1,
      node,
      directory,
      changed: now,
    });

  const Mounts = spec.Container.Command.Mounts.map((mount) => {
    if (mount.Project === undefined) return mount;
    const Source = resolve(directory, relative(project.Dir, mount.Source));
    return { ...mount, Source, Project: { Volume: volume, Dir: directory } };
  });
  return { ...spec, Container: { ...spec.Container, Command: { ...spec.Container.Command, Mounts } } };
}

/** Keeps a pinned service with its data after the Compose file starts to place it with constraints. */
function withExistingPin(transaction: Transaction, spec: ServiceSpec): ServiceSpec {
  const pin = volumeBindingTable
    .list(transaction, volumeBindingKey(spec.Name, 1))
    .find(({ directory }) => directory);
  if (pin?.directory === undefined || projectOf(spec) !== undefined) return spec;
  const Project = { Volume: pin.volume, Dir: pin.directory };
  const [deployed] = serviceTable.find(transaction, "name", spec.Name.toLowerCase());
  const Mounts = spec.Container.Command.Mounts.map((mount) => {
    if (mount.Type !== "bind") return mount;
    const pinned = deployed?.spec.Container.Command.Mounts.find(
      (one) => one.Project && one.Target === mount.Target,
    );
    if (mount.Source === pinned?.Source || `${mount.Source}/`.startsWith(`${Project.Dir}/`))
      return { ...mount, Project };
    if (pinned === undefined) return mount;
    throw new WeftError(
      "VOLUME_CONFLICT",
      `the files of service ${spec.Name} are in ${pinned.Source} on ${pin.node.hostname}, not in ${mount.Source}. To switch, stop the services, move the data and run weft volume release ${pin.volume}`,
    );
  });
  return { ...spec, Container: { ...spec.Container, Command: { ...spec.Container.Command, Mounts } } };
}

/** Deletes a stack's uploaded mounts once they are not `wanted` and no service uses or can roll back to them. */
export function pruneBundles(
  transaction: Transaction,
  stack: string,
  wanted: readonly SecretCreate[],
): readonly StackChange[] {
  const used = retainedSpecs(transaction).flatMap(({ Configs }) => Configs);
  const kept = new Set([...wanted, ...used].map(({ Name }) => Name));
  const stale = latestSecrets(transaction, "config").filter(
    ({ name, labels }) => labels[stackLabel] === stack && bundleLabel in labels && !kept.has(name),
  );
  for (const config of stale) deleteSecret(transaction, config, []);
  return stale.map(({ name }) => ({ Kind: "config", Name: name, Action: "removed" }));
}
