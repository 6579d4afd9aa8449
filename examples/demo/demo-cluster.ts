// The demo's cluster: a private `weft lab` with the demo's images, and a client on the lab's switch.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { diskOf } from "../../src/cli/lab/lab-node.ts";
import { readNodes } from "../../src/cli/lab/nodes-file.ts";
import { addressesOf, disconnectNode, netnsOf } from "../../src/cli/lab/switch.ts";
import { inNetnsAt } from "../../src/linux/kernel/netlink/index.ts";
import type { Order } from "./client.ts";
import { writeImages } from "./images.ts";
import { print, Shell } from "./shell.ts";

const clientProgram = fileURLToPath(new URL("./client.ts", import.meta.url));
/** Limits every wait. It is generous because the machine may be busy. */
const timeoutMs = 300_000;

export class DemoCluster {
  readonly #dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-demo-")));
  readonly #lab = join(this.#dir, "lab");
  readonly #shell = new Shell({ WEFT_LAB: this.#lab });
  readonly #signal: AbortSignal;

  /** `signal` interrupts commands and waits. */
  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Starts three nodes, and puts the Compose file and the images on node1, the manager. */
  async start(composeFile: string): Promise<void> {
    await this.#shell.capture(["lab", "up"]);
    writeFileSync(join(diskOf(this.#lab, "node1"), "compose.yaml"), composeFile);
    writeImages(join(diskOf(this.#lab, "node1"), "images.tar"), this.#dir);
    await this.run("weft image load -i images.tar");
  }

  /** Runs a shell command on node1 and returns its output. Throws on an unexpected exit code. */
  run(command: string, exitCodes = [0]): Promise<string> {
    const argv = ["lab", "exec", "--workdir", "/var/lib", "node1", "sh", "-c", command];
    return this.#shell.capture(argv, { exitCodes, signal: this.#signal });
  }

  /** Like {@link run}, but prints the command and its output. */
  async show(command: string, exitCodes = [0]): Promise<string> {
    print(`$ ${command}`, "  ");
    const output = await this.run(command, exitCodes);
    print(output);
    return output;
  }

  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    while (!(await condition())) {
      if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}`);
      await delay(250, undefined, { signal: this.#signal });
    }
  }

  /** Sends orders to node1 from before `work` starts until it ends. `work` can watch the results arrive. */
  async underLoad(
    orderTimeoutMs: number,
    work: (orders: readonly Order[]) => Promise<void>,
  ): Promise<readonly Order[]> {
    const args = [clientProgram, addressesOf(1).ipv4, String(orderTimeoutMs)];
    using client = inNetnsAt(netnsOf(join(this.#lab, "run"), "switch"), () =>
      spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] }),
    );
    const closed = once(client, "close");
    const orders: Order[] = [];
    createInterface(client.stdout).on("line", (line) => orders.push(JSON.parse(line)));
    await this.until("the client has started", () => orders.length > 0);
    await work(orders);
    client.stdin.end();
    const [code] = await closed; // after the orders in progress, which count too
    if (code !== 0) throw new Error("the client exited early");
    return orders;
  }

  /** Disconnects a node and then kills all of its processes, so that it can't notify anyone. */
  powerOff(name: string): void {
    const init = readNodes(this.#lab).find((node) => node.name === name)?.process;
    if (init === undefined) throw new Error(`${name} is not running`);
    disconnectNode(join(this.#lab, "run"), name);
    process.kill(init.pid, "SIGKILL");
  }

  async remove(): Promise<void> {
    if (existsSync(this.#lab)) await this.#shell.capture(["lab", "down"]);
    rmSync(this.#dir, { recursive: true });
  }
}
