// Decides from a task's listening sockets which ports it serves, and whether it is ready for traffic.

import { checkListeningPorts, type ListenersOf, whyNotListening } from "../../containers/index.ts";
import { addressPart, compact, isLoopback } from "../../core/index.ts";
import { parseExposedRange } from "../../network/ports/index.ts";
import type { FilledTask } from "../model/placeholders.ts";
import { firstEphemeralPort, maxListedPorts, type TaskReport } from "../model/protocol.ts";
import { digestOf, type publishedPorts } from "../model/records.ts";
import { firstTcpPorts } from "../model/served-ports.ts";
import type { ExecutorContainer } from "./executor.ts";

type PublishedPorts = ReturnType<typeof publishedPorts>;
type Container = Pick<ExecutorContainer, "endpoints" | "imagePorts">;

export interface ListenerStatus {
  /** Whether the task listens on its published ports. */
  readonly isReady: boolean;
  /** Whether it has no listeners at all, as during its startup. */
  readonly noListeners: boolean;
  readonly Listeners: NonNullable<TaskReport["Listeners"]>;
  /** Why a published port is closed, or empty. */
  readonly Message: string;
}

/** Whether a task could be a server, so that its listeners are worth checking. */
export function mayServe(task: FilledTask, container: Container, published: PublishedPorts): boolean {
  return published.length + declaredPorts(task, container).length > 0 || task.spec.proxyPorts !== undefined;
}

/** Checks a task's published ports, and lists the TCP ports that it serves. */
export function checkListeners(
  task: FilledTask,
  container: Container,
  published: PublishedPorts,
  listenersOf: ListenersOf,
): ListenerStatus {
  const endpoints = container.endpoints();
  const { why, closed, isReady, noListeners } = checkListeningPorts(published, endpoints, listenersOf);
  // An exiting container loses its endpoints before weft sees the exit. Treating it as ready would let a
  // rolling update stop its predecessor.
  const isGone = published.length > 0 && endpoints.length === 0;

  const open = mayServe(task, container, published) ? openPorts(container, listenersOf) : [];
  const stable = open.filter((port) => port < firstEphemeralPort);
  const declared = open.filter(isDeclared(task, container));
  const served = declared.length === 0 && task.spec.proxyPorts?.length === 0 ? stable : declared;
  const listed = (ports: number[]) => (ports.length === 0 ? undefined : ports.slice(0, maxListedPorts));
  return {
    isReady: isReady && !isGone,
    noListeners: noListeners || isGone,
    Listeners: {
      checked: digestOf(published),
      closed: closed.slice(0, maxListedPorts),
      ...compact({
        served: listed(served),
        image: listed(firstTcpPorts(container.imagePorts)),
        open: listed(published.length > 0 || task.spec.proxyPorts ? stable : []),
      }),
    },
    Message: why === "" ? "" : `container ${why}`,
  };
}

/**
 * Compares a starting task's listeners with the ports that its predecessor served. A port that the task no longer
 * exposes is optional, since a new version may have moved to another one.
 */
export function checkAwaitedPorts(
  task: FilledTask,
  container: Container,
  listenersOf: ListenersOf,
): { readonly open: "all" | "some" | "none"; readonly Message: string } {
  const { awaitedPorts = [] } = task.spec;
  const [first] = awaitedPorts;
  if (first === undefined) return { open: "all", Message: "" };
  const [open, declared] = [openPorts(container, listenersOf), isDeclared(task, container)];
  if (open.some((port) => declared(port) || awaitedPorts.includes(port))) {
    const hasAll = awaitedPorts.filter(declared).every((port) => open.includes(port));
    return { open: hasAll ? "all" : "some", Message: "" };
  }
  const [address] = container.endpoints().flatMap((endpoint) => endpoint.record().addresses);
  const why = address && whyNotListening(listenersOf("tcp", []) ?? [], addressPart(address.address), first);
  const advice = task.spec.proxyPorts?.length ? "change its port label" : "expose the new port";
  return {
    open: "none",
    Message: `container ${why ?? `is not listening on ${first}`}. If it has moved, ${advice}`,
  };
}

/** Returns the TCP ports that other containers can connect to, in ascending order. */
function openPorts(container: Container, listenersOf: ListenersOf): number[] {
  // With host networking, the sockets are the host's.
  const isConnected = container.endpoints().some((endpoint) => endpoint.record().addresses.length > 0);
  const listeners = (isConnected && listenersOf("tcp", [])) || [];
  const ports = listeners.filter(({ address }) => !isLoopback(address)).map(({ port }) => port);
  return [...new Set(ports)].sort((a, b) => a - b);
}

function isDeclared(task: FilledTask, container: Container): (port: number) => boolean {
  const ranges = declaredPorts(task, container);
  return (port) => ranges.some(({ first, last }) => first <= port && port <= last);
}

/** Returns the TCP ports in a task's proxy labels, or else those that its service and image expose. */
function declaredPorts({ spec: { proxyPorts = [] }, container }: FilledTask, { imagePorts = [] }: Container) {
  if (proxyPorts.length > 0) return proxyPorts.map((port) => ({ first: port, last: port }));
  return [...(container.ExposedPorts ?? []), ...imagePorts]
    .map(parseExposedRange)
    .filter(({ protocol }) => protocol === "tcp");
}
