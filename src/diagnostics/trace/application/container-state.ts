// Describes a container from its runtime's point of view. Sandboxes can't, because a stopped container has none.

import { z } from "zod";
import { type HostOperations, type LogPiece, logBatchesOf } from "../../../api/index.ts";
import {
  type ContainerRegistry,
  isEngineOwned,
  listenerFor,
  listenersIn,
} from "../../../containers/index.ts";
import {
  addressPart,
  composeServiceLabel,
  familyOf,
  resolverAddress,
  serviceLabel,
} from "../../../core/index.ts";
import { type EngineApi, findContainer, listContainers } from "../../../engines/index.ts";
import type { Sandbox } from "../../../network/cnm/index.ts";
import { isUnspecified } from "../../../network/ports/index.ts";
import { logPieces, type OutputLine, wholeLines } from "../../../services/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { ContainerState } from "../protocol/application-rpcs.ts";
import { limits } from "../protocol/evidence.ts";
import { httpLabel } from "./http-target.ts";
import { excerptOf, maxLineLength } from "./log-errors.ts";

export interface ContainerSources {
  readonly registry: Pick<ContainerRegistry, "all">;
  readonly host: Pick<HostOperations, "container" | "logs">;
  /** Clients for Docker and Podman, which may not be installed. */
  readonly engineApis: () => readonly EngineApi[];
}

type Deps = ContainerSources & Pick<TraceDeps, "controller" | "attempts" | "clock">;
type Serving = Pick<ContainerState, "addresses" | "ports" | "published" | "httpLabel">;
type RuntimeState = Omit<ContainerState, "failed" | "networks" | "sinceProbesMs" | keyof Serving>;

const timeoutMs = 2000;
/** Enough for several occurrences of an error, with the stack frames and access log lines between them. */
const logTail = 2000;

/** Returns the container with that name, alias or Compose service. Prefers a running one, then the newest. */
export async function containerState(deps: Deps, name: string): Promise<ContainerState | undefined> {
  // An engine that is missing or hung only means less detail.
  const inEngines = deps.engineApis().map((api) => engineState(deps, api, name).catch(() => undefined));
  const states = await Promise.all([runtimeState(deps, name), ...inEngines]);
  const state = states.find((one) => one?.status === "running") ?? states.find((one) => one !== undefined);
  if (state === undefined) return undefined;
  const sandbox = deps.controller.sandboxes().find(({ containerId }) => containerId === state.container);
  const stopped = (await deps.attempts.stopped()).find(({ container }) => container === state.container);
  const sinceProbesMs = sandbox ? deps.attempts.sinceProbes(sandbox.id) : [];
  const { failed = [] } = (sandbox ? await deps.attempts.inspect(sandbox.id) : stopped) ?? {};
  const ids =
    sandbox?.endpoints().map(({ networkId }) => networkId) ??
    (state.status === "running" ? [] : stopped?.memberships.map(({ network }) => network));
  const networks = deps.controller.networks().flatMap(({ id, name }) => (ids?.includes(id) ? name : []));
  return {
    ...state,
    ...servingOf(deps, sandbox),
    sinceProbesMs,
    networks: networks.slice(0, limits.items),
    failed: [...failed],
  };
}

function servingOf({ controller }: Deps, sandbox: Sandbox | undefined): Serving {
  if (sandbox === undefined || sandbox.info().hostNetns) return { addresses: [], ports: [], published: [] };
  const labels = sandbox.info().labels?.given ?? {};
  const addresses = sandbox
    .endpoints()
    .flatMap((endpoint) => endpoint.record().addresses.map(({ address }) => addressPart(address)))
    .sort((a, b) => familyOf(a) - familyOf(b));
  const listeners = (listenersIn(sandbox.key)("tcp", []) ?? []).filter(
    ({ address }) => address !== resolverAddress,
  );
  const ports = [...new Set(listeners.map(({ port }) => port))]
    .sort((a, b) => a - b)
    .map((port) => ({ port, address: addresses.find((one) => listenerFor(listeners, one, port)) }));
  const mesh = controller
    .services()
    .flatMap(({ name, ports }) => (name === labels[serviceLabel] ? ports : []));
  const published = [
    ...mesh.filter(({ on }) => on === undefined),
    ...sandbox.ports().filter(({ hostAddress }) => isUnspecified(hostAddress) && familyOf(hostAddress) === 4),
  ].flatMap(({ protocol, port, hostPort }) => (protocol === "tcp" ? { port, hostPort } : []));
  return {
    addresses: addresses.slice(0, limits.items),
    ports: ports.slice(0, limits.items),
    published: published.slice(0, limits.items),
    httpLabel: labels[httpLabel]?.slice(0, maxLineLength),
  };
}

async function runtimeState(
  { registry, host, clock }: Deps,
  name: string,
): Promise<RuntimeState | undefined> {
  const [record] = [...registry.all()]
    .filter(({ config }) => config.Command !== undefined && !isEngineOwned(config))
    .filter((one) => one.name === name || one.networks.some(({ Aliases }) => Aliases?.includes(name)))
    .sort(
      (a, b) => Number(b.process !== undefined) - Number(a.process !== undefined) || b.created - a.created,
    );
  if (record === undefined) return undefined;
  const { Status, Health } = (await host.container(record.id)).State;
  const { ending, startedAt } = record;
  const query = { tail: logTail, follow: false, signal: AbortSignal.timeout(timeoutMs) };
  const lines = startedAt === undefined ? [] : await readLines(logBatchesOf(host.logs(record.id, query)));
  return {
    container: record.name,
    engine: "weft",
    status: Status,
    exit: ending && { code: ending.code, sinceMs: Math.max(0, clock.now() - ending.at), isOomKilled: false },
    health: healthOf(Health?.Status, Health?.Message),
    ...excerptOf(lines, clock.now()),
    ...(ending?.error && { lastLogLine: ending.error.slice(0, maxLineLength) }),
  };
}

async function readLines(pieces: AsyncIterable<readonly LogPiece[]>): Promise<readonly OutputLine[]> {
  return (await Array.fromAsync(wholeLines(pieces))).flat();
}

/** The statuses that a trace reports. The engines have others for a container that has stopped. */
const EngineStatus = z.enum(["created", "running", "paused", "restarting", "exited"]).catch("exited");

async function engineState({ clock }: Deps, api: EngineApi, name: string): Promise<RuntimeState | undefined> {
  const signal = AbortSignal.timeout(timeoutMs);
  const all = await listContainers(api, ["Id", "Names", "State", "Labels"], { all: true, signal });
  const matches = all.filter(
    ({ Names, Labels }) => Names.includes(name) || Labels[composeServiceLabel] === name,
  );
  const listed = matches.find(({ State }) => State === "running") ?? matches[0];
  const inspected =
    listed && (await findContainer(api, listed.Id, ["Name", "State", "Config", "HostConfig"], signal));
  if (listed === undefined || inspected === undefined) return undefined;
  const { ExitCode, OOMKilled, FinishedAt, Health } = inspected.State;
  const Status = EngineStatus.parse(inspected.State.Status);
  const logs = `/containers/${listed.Id}/logs?stdout=1&stderr=1&timestamps=1&tail=${logTail}`;
  const chunks = await api.open(logs, signal).catch(() => undefined); // some log drivers can't be read
  const lines = chunks ? await readLines(logPieces(chunks, inspected.Config.Tty)) : [];
  const sinceMs = Math.max(0, clock.now() - Date.parse(FinishedAt));
  return {
    container: inspected.Name,
    engine: api.name === "Docker" ? "docker" : "podman",
    isolatedBy: isolationOf(inspected.HostConfig?.Runtime),
    status: Status,
    exit:
      Status === "exited" || Status === "restarting"
        ? { code: ExitCode, sinceMs, isOomKilled: OOMKilled }
        : undefined,
    health: healthOf(Health?.Status, Health?.Log.at(-1)?.Output),
    ...excerptOf(lines, clock.now()),
  };
}

/** Recognizes the usual names of a runtime, such as `runsc` and `io.containerd.kata.v2`. */
export function isolationOf(runtime = ""): ContainerState["isolatedBy"] {
  if (/runsc|gvisor/.test(runtime)) return "gVisor";
  return runtime.includes("kata") ? "Kata" : undefined;
}

function healthOf(status: string | undefined, output = ""): ContainerState["health"] {
  if (status !== "starting" && status !== "unhealthy") return undefined;
  return { status, output: output.trim().slice(-maxLineLength) };
}
