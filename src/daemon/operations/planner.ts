import { hostApplication, type Plan, type PlanRequest } from "../../api/index.ts";
import type { Images } from "../../containers/images/index.ts";
import type { ContainerRunner } from "../../containers/index.ts";
import { ContainerManager, ContainerRegistry, checkOwner } from "../../containers/index.ts";
import { HostNetworks, type HostNetworksInit } from "../../containers/networking/index.ts";
import {
  type Container,
  type ContainerInit,
  type FoundContainer,
  type ProcessIdentity,
  parseSignal,
} from "../../containers/runtime/index.ts";
import { type Clock, type Id, Jobs, type Random, WeftError } from "../../core/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import type { DaemonConfig } from "../config.ts";
import { Host, type HostInit } from "./host.ts";

/** The real host's components that a dry run needs. */
export interface PlannerInit extends Omit<HostInit, "registry" | "manager" | "plan"> {
  readonly controller: Controller;
  readonly config: DaemonConfig;
  readonly random: Random;
  readonly images: Pick<Images, "find" | "layersOf">;
}

/**
 * Dry-runs a request against an in-memory copy of this host, using the same records and code. The copy's
 * kernel only records changes. The real host is not modified, and no container is started or signaled.
 */
export async function planRequest(init: PlannerInit, request: PlanRequest): Promise<Plan> {
  await using dryRun = await init.controller.dryRun();
  const runner = new DryRunRunner();
  const { clock, random, config } = init;
  const { controller } = dryRun;
  const registry = new ContainerRegistry(controller.own("containers"));
  const manager = new ContainerManager({
    controller,
    registry,
    runner,
    images: init.images,
    volumes: { open: async ({ Name }) => Name, release: async () => {} }, // don't create volumes
    clock: withoutTimers(clock), // keep pending restarts out of the plan
    jobs: new Jobs({ clock: withoutTimers(clock), random, log: { info: () => {}, warn: () => {} } }),
    random,
    config,
    emit: () => {},
    onError: () => {}, // the response carries the error
  });
  await manager.restore();
  const networks = new HostNetworks({
    controller,
    registry,
    manager,
    cluster: dryRunCluster,
    clock,
    emit: () => {},
  });
  const host = new Host({
    ...init,
    controller,
    registry,
    manager,
    plan: () => Promise.reject(new RangeError("dry runs cannot be nested")),
  });
  const before = { kernel: dryRun.steps().length, commands: runner.steps.length };
  const service = {
    host,
    networks,
    containers: manager,
    checkOwner: checkOwner.bind(undefined, { registry, manager }),
  };
  const { Status, Response } = await hostApplication.dispatch(service, request);
  await controller.idle();
  await manager.close();
  const kernel = dryRun.steps().slice(before.kernel);
  return {
    Status,
    Response,
    Steps: [
      ...runner.steps.slice(before.commands).filter(({ Step }) => Step === "signal"),
      ...kernel.map(({ step, identity, object }) => ({ Step: step, Object: identity, Value: object })),
      ...runner.steps.slice(before.commands).filter(({ Step }) => Step === "start"),
    ],
  };
}

function unsupported(): never {
  throw new WeftError(
    "FEATURE_MISSING",
    "dry runs are not supported for cluster changes because they involve other hosts",
  );
}

/** Cluster stub for dry runs. It rejects any operation that would involve other hosts. */
const dryRunCluster: HostNetworksInit["cluster"] = {
  isJoined: false,
  create: unsupported,
  remove: unsupported,
  catchUp: unsupported,
  endpoints: unsupported,
  record: () => undefined,
  absent: () => [],
};

/** Returns a clock whose sleeps never resolve. */
function withoutTimers(clock: Clock): Clock {
  return {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    sleep: (_ms, signal) =>
      new Promise((_, reject) => signal?.addEventListener("abort", () => reject(signal.reason))),
  };
}

/** Placeholder for a container with no ID. Never read. */
const noId = "" as Id;
/** Placeholder for a process that was never started. */
const noProcess: ProcessIdentity = { pid: 0, startTicks: 0, bootId: "" };

/** Records container starts and signals for a dry run instead of performing them. */
class DryRunRunner implements ContainerRunner {
  readonly steps: Plan["Steps"][number][] = [];

  async create({ id, sandbox, command }: ContainerInit): Promise<Container> {
    const container = this.#container(id ?? noId, noProcess);
    const { containerId } = sandbox.info();
    return {
      ...container,
      start: async () => {
        const Value = { args: command, netns: sandbox.key };
        this.steps.push({ Step: "start", Object: `container ${containerId}`, Value });
      },
    };
  }

  /** Treats every container as running. */
  async find(id: Id, process: ProcessIdentity): Promise<FoundContainer> {
    return { state: "running", container: this.#container(id, process) };
  }

  async clear(): Promise<void> {}

  async remove(): Promise<void> {}

  async removeOthers(): Promise<void> {}

  #container(id: Id, process: ProcessIdentity): Container {
    const { promise: exited, resolve: end } = Promise.withResolvers<number>();
    let isKilled = false;
    const signal = (name: string) => {
      if (isKilled) return; // the process is already dead
      isKilled = parseSignal(name) === parseSignal("SIGKILL");
      this.steps.push({ Step: "signal", Object: `process ${process.pid}`, Value: { signal: name } });
    };
    return {
      id,
      process,
      exited,
      start: async () => {},
      kill: async (name) => signal(name),
      stop: async ({ signal: name = "SIGTERM" }) => {
        signal(name);
        end(0);
        return 0;
      },
    };
  }
}
