import type { WeftClient } from "../../../src/api/client/index.ts";

/** The default network, shared by all clients. */
const sharedNetwork = "bridge";

/** A container's status. A bare sandbox has no process and is always "open". */
export type ModelStatus = "created" | "running" | "exited" | "open";

/** A client's model of one of its containers. */
export interface ContainerModel {
  readonly status: ModelStatus;
  /** Sorted network names. */
  readonly networks: readonly string[];
  /** Port specs, as passed to `-p`. */
  readonly ports: readonly string[];
}

/** A client's networks and containers. Names are unique across clients. */
export interface ClientState {
  /** Sorted network names. */
  readonly networks: readonly string[];
  readonly boxes: Readonly<Record<string, ContainerModel>>;
}

export type Operation =
  | { readonly do: "create network" | "remove network"; readonly network: string }
  | {
      readonly do: "run" | "create" | "open";
      readonly box: string;
      readonly networks: readonly string[];
      readonly ports: readonly string[];
    }
  | {
      readonly do: "start" | "stop" | "kill" | "restart" | "remove" | "remove by force";
      readonly box: string;
    }
  | { readonly do: "connect" | "disconnect"; readonly box: string; readonly network: string };

/** Returns a number in [0, 1). */
type RandomNumber = () => number;

const networksEach = 2;
const boxKinds = ["sleep", "web", "bare"] as const;

/** Container commands, keyed by container name suffix. */
const commands: Readonly<Record<string, readonly string[]>> = {
  sleep: ["busybox", "sleep", "100000"],
  web: ["busybox", "httpd", "-f", "-p", "80", "-h", "/etc"],
};

const webPort = 80;

const kindOf = (box: string): string => box.slice(box.lastIndexOf("-") + 1);
const sorted = (values: Iterable<string>): readonly string[] => [...values].sort();

/** Whether the test workload creates this network with --internal. */
export function isInternal(network: string): boolean {
  return network.startsWith("client1-");
}

/** Picks a random operation that is valid in the client's current state. */
export function pickOperation(client: number, state: ClientState, random: RandomNumber): Operation {
  const choices = [...networkChoices(client, state), ...boxChoices(client, state, random)];
  const choice = choices[Math.floor(random() * choices.length)];
  if (choice === undefined) throw new Error("a client always has an operation");
  return choice;
}

function networkChoices(client: number, { networks, boxes }: ClientState): readonly Operation[] {
  const used = new Set(Object.values(boxes).flatMap((box) => box.networks));
  return Array.from({ length: networksEach }, (_, i) => `client${client}-net${i}`).flatMap(
    (network): readonly Operation[] => {
      if (!networks.includes(network)) return [{ do: "create network", network }];
      return used.has(network) ? [] : [{ do: "remove network", network }];
    },
  );
}

function boxChoices(client: number, state: ClientState, random: RandomNumber): readonly Operation[] {
  const networks = [sharedNetwork, ...state.networks];
  return boxKinds.flatMap((kind, i): readonly Operation[] => {
    const name = `client${client}-${kind}`;
    const box = state.boxes[name];
    if (box === undefined)
      return createChoices(name, networks, pickPorts(20_000 + client * 10 + i, random), random);
    return [...lifecycleChoices(name, box), ...connectChoices(name, box, networks)];
  });
}

/** Picks the ports to publish: none, an ephemeral host port, or a fixed host port. */
function pickPorts(hostPort: number, random: RandomNumber): readonly string[] {
  const choices = [[], [String(webPort)], [`${hostPort}:${webPort}`, `${hostPort}:53/udp`]];
  return choices[Math.floor(random() * choices.length)] ?? [];
}

function createChoices(
  box: string,
  networks: readonly string[],
  ports: readonly string[],
  random: RandomNumber,
): readonly Operation[] {
  const some = networks.filter(() => random() < 0.5);
  const part = { box, networks: sorted(some.length === 0 ? [sharedNetwork] : some), ports };
  if (kindOf(box) === "bare") return [{ do: "open", ...part }];
  // Pick "run" twice as often, since running containers exercise more code.
  return [
    { do: "run", ...part },
    { do: "run", ...part },
    { do: "create", ...part },
  ];
}

function lifecycleChoices(box: string, { status }: ContainerModel): readonly Operation[] {
  const each = (
    ...values: readonly ("start" | "stop" | "kill" | "restart" | "remove" | "remove by force")[]
  ) => values.map((verb) => ({ do: verb, box }) as const);
  if (status === "open") return each("remove", "remove by force");
  return status === "running"
    ? each("stop", "kill", "restart", "remove by force")
    : each("start", "restart", "remove");
}

function connectChoices(
  box: string,
  { networks }: ContainerModel,
  all: readonly string[],
): readonly Operation[] {
  return all.flatMap((network): readonly Operation[] => {
    if (!networks.includes(network)) return [{ do: "connect", box, network }];
    return networks.length > 1 ? [{ do: "disconnect", box, network }] : [];
  });
}

export async function perform(client: WeftClient, operation: Operation): Promise<void> {
  switch (operation.do) {
    case "create network":
      await client.createNetwork({
        Name: operation.network,
        EnableIPv6: operation.network.endsWith("0"),
        Internal: isInternal(operation.network),
      });
      return;
    case "remove network":
      return client.removeNetwork(operation.network);
    case "run":
    case "create":
    case "open":
      await client.createContainer(requestOf(operation), { start: operation.do === "run" });
      return;
    case "start":
      return client.startContainer(operation.box);
    case "stop":
      return client.stopContainer(operation.box, { timeout: 5 });
    case "kill":
      await client.killContainer(operation.box);
      await client.waitContainer(operation.box);
      return;
    case "restart":
      return client.restartContainer(operation.box, { timeout: 5 });
    case "remove":
      return client.removeContainer(operation.box);
    case "remove by force":
      return client.removeContainer(operation.box, { force: true });
    case "connect":
      return client.connect(operation.network, { Container: operation.box });
    case "disconnect":
      return client.disconnect(operation.network, { Container: operation.box });
  }
}

function requestOf({ box, networks, ports }: Extract<Operation, { readonly ports: unknown }>) {
  const Args = commands[kindOf(box)];
  return {
    Name: box,
    Networks: networks.map((Network) => ({ Network })),
    Ports: [...ports],
    ...(Args === undefined ? {} : { Command: { Args: [...Args] } }),
  };
}

/** Returns the client's state after `operation` succeeds. */
export function stateAfter(state: ClientState, operation: Operation): ClientState {
  switch (operation.do) {
    case "create network":
      return { ...state, networks: sorted([...state.networks, operation.network]) };
    case "remove network":
      return { ...state, networks: state.networks.filter((one) => one !== operation.network) };
    case "run":
      return withCreated(state, operation, "running");
    case "create":
      return withCreated(state, operation, "created");
    case "open":
      return withCreated(state, operation, "open");
    case "start":
    case "restart":
      return withBox(state, operation.box, { status: "running" });
    case "stop":
    case "kill":
      return withBox(state, operation.box, { status: "exited" });
    case "remove":
    case "remove by force":
      return without(state, operation.box);
    case "connect":
    case "disconnect":
      return withBox(state, operation.box, { networks: networksAfter(state, operation) });
  }
}

function networksAfter(
  state: ClientState,
  { do: verb, box, network }: Extract<Operation, { readonly do: "connect" | "disconnect" }>,
): readonly string[] {
  const before = state.boxes[box]?.networks ?? [];
  return verb === "connect" ? sorted([...before, network]) : before.filter((one) => one !== network);
}

function withCreated(
  state: ClientState,
  { box, networks, ports }: Extract<Operation, { readonly ports: unknown }>,
  status: ModelStatus,
): ClientState {
  return { ...state, boxes: { ...state.boxes, [box]: { status, networks, ports } } };
}

function withBox(state: ClientState, name: string, changed: Partial<ContainerModel>): ClientState {
  const box = state.boxes[name];
  if (box === undefined) throw new Error(`there is no ${name}`);
  return { ...state, boxes: { ...state.boxes, [name]: { ...box, ...changed } } };
}

function without(state: ClientState, name: string): ClientState {
  const { [name]: _, ...boxes } = state.boxes;
  return { ...state, boxes };
}

/**
 * Returns the valid states after a daemon crash interrupts `operation`. The operation may be fully applied or
 * not applied at all. A lifecycle operation may also leave the container in the exited state.
 */
export function allowedStates(state: ClientState, operation: Operation | undefined): readonly ClientState[] {
  if (operation === undefined) return [state];
  const done = stateAfter(state, operation);
  switch (operation.do) {
    case "run":
      return [state, done, withBox(done, operation.box, { status: "exited" })];
    case "start":
    case "restart":
    case "stop":
    case "kill":
      return [state, done, withBox(state, operation.box, { status: "exited" })];
    case "remove by force":
      return state.boxes[operation.box]?.status === "running"
        ? [state, done, withBox(state, operation.box, { status: "exited" })]
        : [state, done];
    default:
      return [state, done];
  }
}

/** Returns the name of the container that the operation may start or stop, if any. */
export function affectedContainer(operation: Operation | undefined): string | undefined {
  if (operation === undefined || !("box" in operation)) return undefined;
  return operation.do === "connect" || operation.do === "disconnect" ? undefined : operation.box;
}
