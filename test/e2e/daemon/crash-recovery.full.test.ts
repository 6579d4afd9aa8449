import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { Container } from "../../../src/api/index.ts";
import { isWeftError, messageOf } from "../../../src/core/index.ts";
import { seededFraction } from "../../support/seeded-random.ts";
import { readStore, strayAddresses } from "../store-contents.ts";
import { startTicksOf } from "./daemon-processes.ts";
import { assertHostMatches, type HostInventory, inventoryOf } from "./host-inventory.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";
import {
  affectedContainer,
  allowedStates,
  type ClientState,
  type ContainerModel,
  isInternal,
  type Operation,
  perform,
  pickOperation,
  stateAfter,
} from "./workload.ts";

const clientCount = 4;
const kills = Number(process.env.WEFT_CRASH_KILLS ?? "60");
const seed = Number(process.env.WEFT_CRASH_SEED ?? "1");
/** Upper bound on the operations that each client completes before the kill timer starts. */
const maxWarmupOps = 3;
/** Maximum delay before the daemon is killed. One round in five uses `lateMs` instead. */
const soonMs = 60;
const lateMs = 600;
/** Maximum delay before killing a daemon that is starting up. */
const startMs = 600;

/** A running container's last reported state, which must survive a daemon crash unchanged. */
interface ReportedState {
  readonly pid: number;
  readonly startTicks: number | undefined;
  /** Undefined after a connect or disconnect, which may move the ports to another network. */
  readonly Ports: Container["Ports"] | undefined;
}

/** A simulated client. Tracks its acknowledged state and the operation in flight. */
class Client {
  readonly #number: number;
  state: ClientState = { networks: [], boxes: {} };
  pending: Operation | undefined;
  readonly reported = new Map<string, ReportedState>();
  completed = 0;

  constructor(number: number) {
    this.#number = number;
  }

  owns(name: string): boolean {
    return name.startsWith(`client${this.#number}-`);
  }

  /** Runs `count` random operations in sequence, stopping early if the daemon dies. */
  async work({ client }: TestDaemon, count: number, random: () => number): Promise<void> {
    for (let i = 0; i < count; i++) {
      const operation = pickOperation(this.#number, this.state, random);
      this.pending = operation;
      const touched = affectedContainer(operation);
      try {
        await perform(client, operation);
        this.done(operation);
        if (touched !== undefined && this.state.boxes[touched]?.status === "running")
          this.note(await client.container(touched));
      } catch (error) {
        if (isWeftError(error, "RESPONSE_LOST")) return;
        if (!isWeftError(error, "DAEMON_UNREACHABLE"))
          throw new Error(`${JSON.stringify(operation)} was refused: ${messageOf(error)}`, { cause: error });
        this.pending = undefined;
        return;
      }
    }
  }

  done(operation: Operation): void {
    this.forget(operation);
    this.state = stateAfter(this.state, operation);
    this.pending = undefined;
    this.completed++;
  }

  /** Discards any recorded container state that `operation` may have changed. */
  forget(operation: Operation | undefined): void {
    if (operation === undefined || !("box" in operation)) return;
    const reported = this.reported.get(operation.box);
    if (affectedContainer(operation) !== undefined) this.reported.delete(operation.box);
    else if (reported !== undefined) this.reported.set(operation.box, { ...reported, Ports: undefined });
  }

  /** Records the reported state of a running container. */
  note({ Name, State, Ports }: Container): void {
    this.reported.set(Name, { pid: State.Pid, startTicks: startTicksOf(State.Pid), Ports });
  }
}

/** Returns the client's networks and containers as the daemon currently reports them. */
async function actualState(
  daemon: TestDaemon,
  client: Client,
  { sandboxes }: HostInventory,
): Promise<ClientState> {
  const networks = await daemon.client.networks();
  const own = sandboxes.filter(({ Name }) => client.owns(Name));
  return {
    networks: networks
      .map(({ Name }) => Name)
      .filter((name) => client.owns(name))
      .sort(),
    boxes: Object.fromEntries(own.map((sandbox) => [sandbox.Name, boxOf(sandbox)])),
  };
}

function boxOf({ Name, State, Config, SandboxKey, Networks, Ports }: Container): ContainerModel {
  const networks = (Config.Networks ?? []).map(({ Network }) => Network).sort();
  const isOpen = SandboxKey !== "";
  assert.equal(
    isOpen,
    Config.Command === undefined || State.Running,
    `${Name} has a namespace only while running`,
  );
  if (isOpen) assert.deepEqual(Object.keys(Networks).sort(), networks, `the networks of ${Name}`);
  const ports = Config.Ports ?? [];
  if (isOpen)
    assert.deepEqual(Object.keys(Ports).sort(), publishedPorts(ports, networks), `the ports of ${Name}`);
  const { Status } = State;
  assert.notEqual(Status, "restarting");
  return {
    status: Config.Command === undefined ? "open" : (Status as ContainerModel["status"]),
    networks,
    ports,
  };
}

/** Returns the ports that should be published: none if all the container's networks are internal. */
function publishedPorts(requested: readonly string[], networks: readonly string[]): readonly string[] {
  if (networks.every(isInternal)) return [];
  return requested
    .map((port) => port.replace(/^.*:/, ""))
    .map((port) => (port.includes("/") ? port : `${port}/tcp`))
    .sort();
}

/** Kills the daemon while the clients are busy, and sometimes again during its next startup. */
async function workAndKill(daemon: TestDaemon, clients: readonly Client[], round: number): Promise<void> {
  const random = seededFraction(seed * 10_007 + round);
  const randoms = clients.map(() => seededFraction(random() * 2 ** 32));
  const work = (count: () => number) =>
    Promise.all(clients.map((client, i) => client.work(daemon, count(), randoms[i] ?? random)));
  await work(() => Math.floor(random() * maxWarmupOps));
  const working = work(() => Number.POSITIVE_INFINITY);
  working.catch(() => {}); // awaited below
  await delay(random() * (random() < 0.8 ? soonMs : lateMs));
  await daemon.kill();
  await working;
  if (random() < 0.2) {
    daemon.launch();
    await delay(random() * startMs);
    await daemon.kill();
  }
}

/** Asserts that all acknowledged state survived. In-flight operations may or may not have applied. */
async function assertRecovered(daemon: TestDaemon, clients: readonly Client[]): Promise<void> {
  const inventory = await inventoryOf(daemon);
  for (const client of clients) {
    const now = await actualState(daemon, client, inventory);
    const allowed = allowedStates(client.state, client.pending);
    const isAllowed = allowed.some((one) => isDeepStrictEqual(one, now));
    if (!isAllowed)
      assert.deepEqual(now, allowed.at(-1), `with ${JSON.stringify(client.pending)} unanswered`);
    assertUntouched(client, inventory);
    client.state = now;
    await settle(daemon, client);
  }
  const settled = await inventoryOf(daemon);
  await assertHostMatches(daemon, settled);
  assert.deepEqual(await daemon.client.drift(), []);
  for (const client of clients)
    for (const sandbox of settled.sandboxes)
      if (client.owns(sandbox.Name) && sandbox.State.Running) client.note(sandbox);
}

/** Asserts that containers untouched by client operations still have the same process and ports. */
function assertUntouched(client: Client, { sandboxes }: HostInventory): void {
  client.forget(client.pending);
  for (const [name, reported] of client.reported) {
    const sandbox = sandboxes.find(({ Name }) => Name === name);
    const Ports = reported.Ports === undefined ? undefined : sandbox?.Ports;
    assert.deepEqual(
      { pid: sandbox?.State.Pid, startTicks: startTicksOf(reported.pid), Ports },
      reported,
      `${name} is still running`,
    );
  }
}

/**
 * Stops containers that were starting or stopping when the daemon crashed, as they could exit at any time.
 */
async function settle({ client: api }: TestDaemon, client: Client): Promise<void> {
  const touched = affectedContainer(client.pending);
  client.pending = undefined;
  if (touched === undefined) return;
  if (client.state.boxes[touched]?.status !== "running") return;
  const operation: Operation = { do: "stop", box: touched };
  await perform(api, operation);
  client.done(operation);
}

async function assertStoreClean({ root }: TestDaemon): Promise<void> {
  const contents = await readStore(root);
  assert.deepEqual(strayAddresses(contents), []);
  const { networks, endpoints, sandboxes } = contents;
  const deleting = [...networks, ...endpoints, ...sandboxes].filter(({ state }) => state === "deleting");
  assert.deepEqual(deleting, []);
}

suite("daemon crashes under load", () => {
  test(`no successful API change is lost when the daemon is killed ${kills} times under load (WEFT_CRASH_SEED=${seed})`, () =>
    withDaemon(async (daemon) => {
      const clients = Array.from({ length: clientCount }, (_, i) => new Client(i));
      for (let round = 1; round <= kills; round++) {
        try {
          await workAndKill(daemon, clients, round);
          await daemon.start();
          await assertRecovered(daemon, clients);
        } catch (error) {
          throw new Error(`after kill ${round} with WEFT_CRASH_SEED=${seed}`, { cause: error });
        }
      }
      const completed = clients.reduce((sum, client) => sum + client.completed, 0);
      assert.ok(completed > kills, `only ${completed} operations completed`);
      await daemon.kill("SIGTERM");
      await assertStoreClean(daemon);
    }));
});
