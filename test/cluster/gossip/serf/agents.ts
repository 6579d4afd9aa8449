import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { z } from "zod";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";

/** Time between attempts to reconnect to failed members. Serf's default of 30 s would slow the tests down. */
const reconnectSeconds = 3;

/** An agent of Serf or weft in its own network namespace. */
export interface Peer {
  readonly name: string;
  readonly address: string;
  /** Returns the output of the agent, for the message of a failed test. */
  readonly output: () => string;
  /** Returns the status of each member as this agent sees it, by name. */
  view(): Promise<Readonly<Record<string, string>>>;
  /** Starts the agent, which joins through the agent at `join`. */
  start(join?: string): Promise<void>;
  /** Ends the agent with SIGKILL, so that it cannot announce its end. */
  kill(): Promise<void>;
  /** Ends the agent with SIGINT, so that it leaves the cluster first. */
  leave(): Promise<void>;
}

/** Three agents of Serf and three of weft on one network, which can be partitioned. */
export interface PeerCluster {
  readonly serf: readonly [Peer, Peer, Peer];
  readonly weft: readonly [Peer, Peer, Peer];
  readonly all: readonly Peer[];
  /** Separates one agent of Serf and two of weft from the others. */
  partition(): void;
  heal(): void;
}

const memberProgram = fileURLToPath(new URL("member-program.js", import.meta.url));
const sides = { left: ["serf1", "weft1", "weft2"], right: ["serf2", "serf3", "weft3"] } as const;
const names = ["hub", ...sides.left, ...sides.right] as const;

/** Prepares six network namespaces on two connected bridges, with agents that encrypt with `key`. */
export async function withPeers(key: string, work: (cluster: PeerCluster) => Promise<void>): Promise<void> {
  const dir = mkdtempSync(path.join(tmpdir(), "weft-peers-"));
  try {
    await withNetns(names, async (spaces) => {
      wire(spaces.hub, spaces);
      const init = (name: (typeof names)[number], index: number) => ({
        name,
        space: spaces[name],
        address: addressOf(index),
        dir,
        key,
      });
      const serf = [
        serfPeer(init("serf1", 1)),
        serfPeer(init("serf2", 4)),
        serfPeer(init("serf3", 5)),
      ] as const;
      const weft = [
        weftPeer(init("weft1", 2)),
        weftPeer(init("weft2", 3)),
        weftPeer(init("weft3", 6)),
      ] as const;
      const cable = (state: "up" | "down") => spaces.hub.exec("ip", "link", "set", "cable0", state);
      const all = [...serf, ...weft];
      try {
        await work({ serf, weft, all, partition: () => cable("down"), heal: () => cable("up") });
      } catch (error) {
        for (const peer of all)
          process.stderr.write(
            `--- ${peer.name}\n${peer.output().replaceAll(/.*Accepted client.*\n/g, "")}\n`,
          );
        throw error;
      } finally {
        for (const peer of all) await peer.kill();
      }
    });
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Waits until `isDone` resolves with true. After `timeout` ms throws an error with the result of `found`. */
export async function within(
  timeout: number,
  what: string,
  isDone: () => Promise<boolean>,
  found: () => Promise<string>,
) {
  const deadline = Date.now() + timeout;
  while (!(await isDone())) {
    if (Date.now() > deadline) throw new Error(`not reached within ${timeout} ms: ${what}: ${await found()}`);
    await delay(100);
  }
}

function addressOf(index: number): string {
  return `10.77.0.${index}`;
}

function wire(hub: TestNetns, spaces: Readonly<Record<string, TestNetns>>): void {
  hub.exec("ip", "link", "add", "left", "type", "bridge");
  hub.exec("ip", "link", "add", "right", "type", "bridge");
  hub.exec("ip", "link", "add", "cable0", "type", "veth", "peer", "name", "cable1");
  hub.exec("ip", "link", "set", "cable0", "master", "left", "up");
  hub.exec("ip", "link", "set", "cable1", "master", "right", "up");
  for (const bridge of ["left", "right"] as const) {
    hub.exec("ip", "link", "set", bridge, "up");
    for (const name of sides[bridge]) {
      const space = spaces[name];
      if (space === undefined) throw new Error(`no namespace ${name}`);
      const address = addressOf([...sides.left, ...sides.right].indexOf(name) + 1);
      hub.exec("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", space.path);
      hub.exec("ip", "link", "set", name, "master", bridge, "up");
      space.exec("ip", "address", "add", `${address}/24`, "dev", "eth0");
      space.exec("ip", "link", "set", "eth0", "up");
      space.exec("ip", "link", "set", "lo", "up");
    }
  }
}

interface PeerInit {
  readonly name: string;
  readonly space: TestNetns;
  readonly address: string;
  readonly dir: string;
  readonly key: string;
}

/** The process of an agent, which can be restarted. */
class Agent {
  readonly #init: PeerInit;
  #child: ChildProcess | undefined;
  #output = "";
  /** The last line of the running process's standard output. */
  lastLine = "";

  constructor(init: PeerInit) {
    this.#init = init;
  }

  output(): string {
    return this.#output;
  }

  start(command: string, args: readonly string[]): void {
    const child = this.#init.space.start(command, args, { stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [child.stdout, child.stderr])
      stream?.on("data", (text: Buffer) => {
        this.#output += text.toString();
      });
    this.lastLine = "";
    createInterface(child.stdout ?? assert.fail()).on("line", (line) => {
      this.lastLine = line;
    });
    this.#child = child;
  }

  get hasEnded(): boolean {
    return this.#child === undefined || this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  async end(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child;
    this.#child = undefined;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const closed = once(child, "close");
    child.kill(signal);
    await closed;
  }

  /** Waits until the agent answers. */
  async ready(answers: () => Promise<unknown>): Promise<void> {
    for (let tries = 0; ; tries++) {
      try {
        await answers();
        return;
      } catch (error) {
        if (tries > 200 || this.hasEnded)
          throw new Error(`${this.#init.name} did not start: ${error}: ${this.#output}`);
        await delay(100);
      }
    }
  }
}

function weftPeer(init: PeerInit): Peer {
  const { name, address, key } = init;
  const agent = new Agent(init);
  const view = async () => z.record(z.string(), z.string()).parse(JSON.parse(agent.lastLine));
  return {
    name,
    address,
    output: () => agent.output(),
    view,
    start: async (join) => {
      agent.start(process.execPath, [
        memberProgram,
        name,
        address,
        key,
        ...(join === undefined ? [] : [join]),
      ]);
      await agent.ready(view);
    },
    kill: () => agent.end("SIGKILL"),
    leave: () => agent.end("SIGINT"),
  };
}

function serfPeer(init: PeerInit): Peer {
  const { name, address, dir, key, space } = init;
  const agent = new Agent(init);
  const config = path.join(dir, `${name}.json`);
  const command = (...args: readonly string[]) => space.exec("serf", ...args);
  const view = async () => {
    const { members } = JSON.parse(command("members", "-format=json")) as {
      members: readonly { name: string; status: string }[];
    };
    return Object.fromEntries(members.map((one) => [one.name, one.status]));
  };
  return {
    name,
    address,
    output: () => agent.output(),
    view,
    start: async (join) => {
      writeFileSync(config, JSON.stringify({ reconnect_interval: `${reconnectSeconds}s` }));
      const args = [`-node=${name}`, `-bind=${address}:7946`, `-encrypt=${key}`, `-config-file=${config}`];
      agent.start("serf", [
        "agent",
        "-disable-compression",
        ...args,
        ...(join === undefined ? [] : [`-join=${join}:7946`]),
      ]);
      await agent.ready(view);
    },
    kill: () => agent.end("SIGKILL"),
    leave: () => agent.end("SIGINT"),
  };
}
