import type { KeyedLock } from "../core/index.ts";
import type { ContainerLifecycle, ContainerRunner } from "./container-lifecycle.ts";
import type { ContainerNetworks } from "./container-networks.ts";
import type { ContainerRecord } from "./container-record.ts";
import type { ContainerRegistry } from "./container-registry.ts";
import type { OpenSandboxes } from "./open-sandboxes.ts";

interface RestoreDeps {
  readonly registry: ContainerRegistry;
  readonly runner: ContainerRunner;
  readonly openSandboxes: OpenSandboxes;
  readonly networks: ContainerNetworks;
  readonly lifecycle: ContainerLifecycle;
  readonly lock: KeyedLock;
  readonly onError: (what: string, error: unknown) => void;
}

/**
 * Restores containers at daemon startup and cleans up anything left behind by a crash. Errors go to `onError`
 * and don't stop the remaining steps.
 */
export async function restoreContainers(deps: RestoreDeps): Promise<void> {
  const { registry, runner, openSandboxes, networks, lock, onError } = deps;
  const attempt = async (what: string, work: () => Promise<void>) => {
    try {
      await work();
    } catch (error) {
      onError(what, error);
    }
  };
  const orphans = openSandboxes.restore();
  for (const record of [...registry.all()]) {
    const restore = async () => {
      await attempt(`disconnect container ${record.name}`, () => networks.removeUnrecorded(record));
      await restoreContainer(record, deps);
    };
    await attempt(`restore container ${record.name}`, () => lock.run(record.id, restore));
  }
  // Orphaned sandboxes are left over from a crash during creation or removal.
  for (const sandbox of orphans)
    await attempt(`clean up orphaned sandbox ${sandbox.containerId}`, () => sandbox.delete());
  for (const { endpoint, network } of networks.unjoined())
    await attempt(`remove endpoint ${endpoint.record().name} from network ${network}`, () =>
      endpoint.delete(),
    );
  await attempt("clean up orphaned containers", () =>
    runner.removeOthers((id) => registry.get(id) !== undefined),
  );
}

/**
 * Resumes monitoring a container if it is still running. Otherwise, either restarts the container or opens or
 * closes its sandbox as needed.
 */
async function restoreContainer(record: ContainerRecord, deps: RestoreDeps): Promise<void> {
  const { runner, openSandboxes, lifecycle } = deps;
  if (record.process !== undefined) {
    const found = await runner.find(record.id, record.process.identity);
    if (found.state === "running") return lifecycle.monitor(record, found.container);
    if (found.state === "ended") return lifecycle.recordExit(record, found.status);
    return lifecycle.start(record);
  }
  await runner.clear(record.id); // the previous daemon may have died while creating it
  if (record.restarting === true) return lifecycle.restartAfter(record.id, 0);
  if (record.config.Command !== undefined) return lifecycle.save(record.id);
  // The controller has already deleted sandboxes whose external namespace is gone.
  if (record.config.Netns !== "" && openSandboxes.get(record.id) === undefined) return lifecycle.drop(record);
  await openSandboxes.open(record);
}
