// Describes a container from its runtime's point of view. Sandboxes can't, because a stopped container has none.

import { stripVTControlCharacters } from "node:util";
import { z } from "zod";
import { type HostOperations, type LogPiece, logLinesOf } from "../../../api/index.ts";
import { type ContainerRegistry, isEngineOwned } from "../../../containers/index.ts";
import { composeServiceLabel } from "../../../core/index.ts";
import { type EngineApi, findContainer, listContainers } from "../../../engines/index.ts";
import { logPieces, type OutputLine, wholeLines } from "../../../services/index.ts";
import type { TraceDeps } from "../node/trace-deps.ts";
import type { ContainerState } from "../protocol/application-rpcs.ts";
import { limits } from "../protocol/evidence.ts";

export interface ContainerSources {
  readonly registry: Pick<ContainerRegistry, "all">;
  readonly host: Pick<HostOperations, "container" | "logs">;
  /** Clients for Docker and Podman, which may not be installed. */
  readonly engineApis: () => readonly EngineApi[];
}

type Deps = ContainerSources & Pick<TraceDeps, "controller" | "attempts" | "clock">;
type RuntimeState = Omit<ContainerState, "failed" | "networks">;

const timeoutMs = 2000;
/** Enough to get past the stack frames and access log lines that follow an error message. */
const logTail = 200;
const maxLineLength = 300;

/** Returns the container with that name, alias or Compose service. Prefers a running one, then the newest. */
export async function containerState(deps: Deps, name: string): Promise<ContainerState | undefined> {
  // An engine that is missing or hung only means less detail.
  const inEngines = deps.engineApis().map((api) => engineState(deps, api, name).catch(() => undefined));
  const states = await Promise.all([runtimeState(deps, name), ...inEngines]);
  const state = states.find((one) => one?.status === "running") ?? states.find((one) => one !== undefined);
  if (state === undefined) return undefined;
  const sandbox = deps.controller.sandboxes().find(({ containerId }) => containerId === state.container);
  const stopped = (await deps.attempts.stopped()).find(({ container }) => container === state.container);
  const { failed = [] } = (sandbox ? await deps.attempts.inspect(sandbox.id) : stopped) ?? {};
  const ids =
    sandbox?.endpoints().map(({ networkId }) => networkId) ??
    (state.status === "running" ? [] : stopped?.memberships.map(({ network }) => network));
  const networks = deps.controller.networks().flatMap(({ id, name }) => (ids?.includes(id) ? name : []));
  return { ...state, networks: networks.slice(0, limits.items), failed: [...failed] };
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
  const lines = startedAt === undefined ? [] : await readLines(logLinesOf(host.logs(record.id, query)));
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

async function readLines(pieces: AsyncIterable<LogPiece>): Promise<readonly OutputLine[]> {
  return Array.fromAsync(wholeLines(pieces));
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

type LogLine = Pick<OutputLine, "Time" | "Text">;

/** How programs commonly mark an error. This only chooses a line to quote, and never decides a trace's result. */
const errorWords =
  /\b(err|fatal|panic|emerg|crit|denied|refused|failed|invalid|timed out|critical)\b|(error|exception)\b(?!["']?[:=] ?(null|false|0|nil|""))/i;

/** Picks the last line and the last error. Skips indented continuations, and the footer of a Node.js crash. */
export function excerptOf(
  lines: readonly LogLine[],
  now: number,
): Pick<ContainerState, "lastLogLine" | "lastError"> {
  const plain = lines
    .map(({ Time, Text }) => ({ Time, Text: stripVTControlCharacters(Text.slice(0, 2 * maxLineLength)) }))
    .filter(({ Text }) => /\w/.test(Text));
  const messages = plain.filter(({ Text }) => !/^(\s|Node\.js v\d)/.test(Text));
  const quote = ({ Text }: LogLine) => Text.trim().slice(0, maxLineLength);
  const [last, error] = [
    messages.at(-1) ?? plain.at(-1),
    messages.findLast(({ Text }) => errorWords.test(Text)),
  ];
  return {
    lastLogLine: last && quote(last),
    lastError: error && { text: quote(error), sinceMs: Math.max(0, now - Date.parse(error.Time)) || 0 },
  };
}
