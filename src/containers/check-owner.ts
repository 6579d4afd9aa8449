import { existsSync } from "node:fs";
import { unlessError, WeftError } from "../core/index.ts";
import { engineOf } from "./container-engine.ts";
import type { ContainerManager } from "./container-manager.ts";
import type { ContainerRegistry } from "./container-registry.ts";

interface OwnerDeps {
  readonly registry: Pick<ContainerRegistry, "find">;
  readonly manager: Pick<ContainerManager, "openSandboxes">;
}

/** Throws ENGINE_OWNED if another engine runs the container, suggesting that engine's `command`. */
export function checkOwner({ registry, manager }: OwnerDeps, reference: string, command: string): void {
  const record = unlessError("CONTAINER_NOT_FOUND", () => registry.find(reference));
  if (record === undefined) return; // each operation handles this in its own way
  const { id, name, config } = record;
  const engine = engineOf(config, manager.openSandboxes.get(id)?.info().handover === true);
  if (engine === undefined) return;
  // An engine may remove a container without notifying weft. Only weft can clean up what is left.
  if (command === "rm" && !existsSync(config.Netns)) return;
  const advice =
    engine === "cni"
      ? "a CNI runtime. Use that runtime's tools, such as kubectl or nerdctl"
      : `${engine}. Use ${engine} ${command} instead`;
  throw new WeftError("ENGINE_OWNED", `container ${name} is managed by ${advice}`);
}
