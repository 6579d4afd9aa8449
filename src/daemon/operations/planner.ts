import { hostApplication, type Plan, type PlanRequest } from "../../api/index.ts";
import type { Controller } from "../../cnm/index.ts";
import type { CommandRunner } from "../../containers/index.ts";
import { ContainerManager, ContainerRegistry } from "../../containers/index.ts";
import { type Clock, type Id, Jobs, type Random, WeftError } from "../../core/index.ts";
import type { Images } from "../../images/index.ts";
import { HostNetworks, type HostNetworksInit } from "../../networks/index.ts";
import {
  type Container,
  type ContainerInit,
  type FoundContainer,
  type ProcessIdentity,
  parseSignal,
} from "../../runtime/index.ts";
import { Host, type HostInit } from "./host.ts";

/** The parts of the real host that a plan needs. */
export interface PlannerInit extends Omit<HostInit, "registry" | "manager" | "plan"> {
  readonly controller: Controller;
  readonly random: Random;
  readonly images: Pick<Images, "find" | "layersOf">;
}

/**
 * Plans a request. Runs the request on a copy of this host in memory, with the same records and the same code. The
 * copy's kernel only records its changes. The real host does not change, and no command is started or signalled.
 */
export async function planRequest(init: PlannerInit, request: PlanRequest): Promise<Plan> {
  const twin = await init.controller.twin();
  try {
    const runner = new PlannedRunner();
    const { clock, random, config } = init;
    const { controller } = twin;
    const registry = new ContainerRegistry(controller.own("containers"));
    const manager = new ContainerManager({
      controller,
      registry,
      runner,
      images: init.images,
      volumes: { open: async ({ Name }) => Name, release: async () => {} }, // a plan creates no volume
      clock: withoutTimers(clock), // restarts that are due are not part of the request
      jobs: new Jobs({ clock: withoutTimers(clock), random, log: { info: () => {}, warn: () => {} } }),
      random,
      config,
      emit: () => {},
      onError: () => {}, // the answer of the request has the error
    });
    await manager.restore();
    const networks = new HostNetworks({
      controller,
      registry,
      manager,
      cluster: unplannedNetworks,
      clock,
      emit: () => {},
    });
    const host = new Host({
      ...init,
      controller,
      registry,
      manager,
      plan: () => Promise.reject(new RangeError("a plan cannot contain a plan")),
    });
    const before = { kernel: twin.steps().length, commands: runner.steps.length };
    const service = { host, networks, containers: manager };
    const { Status, Response } = await hostApplication.dispatch(service, request);
    await controller.idle();
    await manager.close();
    const kernel = twin.steps().slice(before.kernel);
    return {
      Status,
      Response,
      Steps: [
        ...runner.steps.slice(before.commands).filter(({ Step }) => Step === "signal"),
        ...kernel.map(({ step, identity, object }) => ({ Step: step, Object: identity, Value: object })),
        ...runner.steps.slice(before.commands).filter(({ Step }) => Step === "start"),
      ],
    };
  } finally {
    await twin.close();
  }
}

function refuse(): never {
  throw new WeftError(
    "FEATURE_MISSING",
    "a dry run cannot change the cluster, because other hosts take part in it",
  );
}

/** A request for a network of the cluster has a planned route, but reaches the cluster. */
const unplannedNetworks: HostNetworksInit["cluster"] = {
  isJoined: false,
  create: refuse,
  remove: refuse,
  catchUp: refuse,
  endpoints: refuse,
  record: () => undefined,
  absent: () => [],
};

/** Returns a clock on which no wait ever ends. */
function withoutTimers(clock: Clock): Clock {
  return {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    sleep: (_ms, signal) =>
      new Promise((_, reject) => signal?.addEventListener("abort", () => reject(signal.reason))),
  };
}

/** The id of a container without one. Nobody reads it. */
const nothing = "" as Id;
/** A process that does not exist. */
const nobody: ProcessIdentity = { pid: 0, startTicks: 0, bootId: "" };

/** Records the commands and signals of a plan instead of starting and sending them. */
class PlannedRunner implements CommandRunner {
  readonly steps: Plan["Steps"][number][] = [];

  async create({ id, sandbox, command }: ContainerInit): Promise<Container> {
    const container = this.#container(id ?? nothing, nobody);
    const { containerId } = sandbox.info();
    return {
      ...container,
      start: async () => {
        const Value = { args: command, netns: sandbox.key };
        this.steps.push({ Step: "start", Object: `command of sandbox ${containerId}`, Value });
      },
    };
  }

  /** Treats every command as running. */
  async find(id: Id, process: ProcessIdentity): Promise<FoundContainer> {
    return { state: "running", container: this.#container(id, process) };
  }

  async clear(): Promise<void> {}

  async remove(): Promise<void> {}

  async removeOthers(): Promise<void> {}

  #container(id: Id, process: ProcessIdentity): Container {
    let end: (status: number) => void = () => {};
    const exited = new Promise<number>((resolve) => {
      end = resolve;
    });
    let isKilled = false;
    const signal = (name: string) => {
      if (isKilled) return; // no process is left that could get it
      isKilled = parseSignal(name) === parseSignal("SIGKILL");
      this.steps.push({ Step: "signal", Object: `process ${process.pid}`, Value: { signal: name } });
    };
    return {
      id,
      process,
      exited,
      start: async () => {},
      kill: async (name) => signal(name),
      end: async ({ signal: name = "SIGTERM" }) => {
        signal(name);
        end(0);
        return 0;
      },
    };
  }
}
